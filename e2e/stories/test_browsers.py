"""The console works with a mouse in Chromium, in Firefox, and in WebKit, which stands in for Safari."""

from contextlib import nullcontext
from pathlib import Path

import pytest

from e2e.producing import count, dead_jobs, enqueue
from e2e.product import ADMIN
from e2e.script_errors import TAKE_ERRORS, recording_errors
from e2e.webdriver import running_firefox, running_webkit
from leaseforge.core.queries.jobs import get_job
from leaseforge.core.queries.queues import get_queue
from leaseforge.model.jobs import JobState
from tests.support import eventually_sync

OTHER_BROWSERS = [pytest.param(name, marks=pytest.mark.system) for name in ("webkit", "firefox")]
CHROMIUM = pytest.param("chromium", marks=pytest.mark.slow)
LAPTOP, PHONE = {"width": 1280, "height": 900}, {"width": 360, "height": 740}
FIND_COVERED = "() => (\n" + (Path(__file__).parents[1] / "covered_controls.js").read_text() + ")()"
CLICK = """(selector) => {
  const link = document.querySelector(selector);
  link?.dispatchEvent(new MouseEvent("click", { bubbles: true, cancelable: true, detail: 1 }));
  return link !== null;
}"""
SIGN_IN = """async ([username, password]) => {
  const form = document.querySelector("form");
  const body = new URLSearchParams({ ...Object.fromEntries(new FormData(form)), username, password });
  await fetch(form.action, { method: "POST", body, redirect: "manual" });
}"""


@pytest.fixture(scope="module")
def console_url(product):
    with recording_errors(product.url) as url:
        yield f"{url}/console"


@pytest.fixture(scope="module")
def other_browser(request, tmp_path_factory):
    """The window of WebKit or Firefox, as the parameter says. None stands for Chromium."""
    start = {"webkit": running_webkit, "firefox": running_firefox}.get(request.param)
    with start(tmp_path_factory.mktemp(request.param)) if start else nullcontext() as window:
        yield window


@pytest.fixture
def window(request, other_browser, console_url):
    """A window on the sign-in page. A script error fails the test."""
    window = other_browser or request.getfixturevalue("browser").new_page()
    window.set_viewport_size(LAPTOP)
    window.goto(f"{console_url}/login")
    yield window
    errors = window.evaluate(TAKE_ERRORS)
    if other_browser:
        window.call("/cookie", "DELETE")
    else:
        window.close()
    assert not errors, errors


@pytest.mark.timeout(600)
@pytest.mark.parametrize("other_browser", [*OTHER_BROWSERS, CHROMIUM], indirect=True)
def test_a_click_reaches_every_control_of_every_page(window, console_url, pages):
    covered = []

    def check(name, *sizes):
        for size in sizes:
            window.set_viewport_size(size)
            covered.extend(f"{name} at {size['width']} px: {text}" for text in window.evaluate(FIND_COVERED))

    def wait_for(selector):
        eventually_sync(lambda: window.evaluate("(selector) => !!document.querySelector(selector)", selector))

    check("/login", LAPTOP, PHONE)
    window.evaluate(SIGN_IN, ADMIN)
    for path, loaded in (dict.fromkeys(pages, "#sidebar") | {"/jobs/not-an-id": "h1", "/api": ".opblock-tag"}).items():
        window.goto(console_url + path)
        wait_for(loaded)
        # Resizing is slow, so each page starts with the last size.
        sizes = (PHONE, LAPTOP) if window.evaluate("() => innerWidth") == PHONE["width"] else (LAPTOP, PHONE)
        check(path or "/", *sizes)
        if window.evaluate(CLICK, "#main a[hx-target='#dialog']:not(dialog a)"):
            wait_for("dialog:modal")
            check(f"the dialog of {path or '/'}", *reversed(sizes))

    window.set_viewport_size(LAPTOP)
    window.goto(f"{console_url}/jobs?q=state:dead")
    window.evaluate(CLICK, "#jobs a.row")
    wait_for(".peek")
    check("the preview of a job", LAPTOP)

    assert not covered, "\n".join(covered)


@pytest.mark.parametrize("other_browser", OTHER_BROWSERS, indirect=True)
def test_a_queue_is_paused_and_purged_and_a_dead_job_is_retried(window, console_url, product, queue, served_queue):
    enqueue(product, queue, count=3)
    [dead] = dead_jobs(product, served_queue, message=f"no answer in {served_queue}")
    row = f"//tr[@id='queue-{queue}']"

    def press(label, within="//dialog[@open]"):
        window.click(f"{within}//*[self::a or self::button][starts-with(normalize-space(), '{label}')]")

    def expect_message(text):
        window.find(f"//*[@id='toasts']//span[contains(., '{text}')]")

    window.type("//input[@name='username']", ADMIN[0])
    window.type("//input[@name='password']", ADMIN[1])
    press("Sign in", "//form")
    press("Queues", "//*[@id='sidebar']")
    window.find("//h1[.='Queues']")
    window.goto(f"{console_url}/queues?q={queue}")  # other rows could push this one away from the pointer
    press("Pause…", row)
    window.find("//dialog//input[@name='until'][@data-empty]/following::p[starts-with(., 'Empty means no end')]")
    window.type("//dialog//input[@name='reason']", "the provider is down")
    press("Pause")
    expect_message(f"Paused {queue}")
    assert product.store.run(get_queue(queue)).pause_reason == "the provider is down"

    press("Resume…", row)
    press("Resume")
    expect_message(f"Resumed {queue}")
    assert not product.store.run(get_queue(queue)).paused

    window.click(f"{row}//summary")
    press("Purge", row)
    press("Purge")
    expect_message("Purged 3 waiting jobs")
    assert count(product, queue, JobState.READY) == 0
    press("Undo", "//*[@id='toasts']")
    press("Restore")
    window.find("//h1[contains(., 'Done')]")
    assert count(product, queue, JobState.READY) == 3

    window.goto(f"{console_url}/failed?q=queue:{served_queue}")
    window.click("//*[@id='errors']//tbody//td[contains(@class, 'num')]")  # the whole row is the link
    window.click("//*[@id='jobs']//a[@class='row']")
    press("Retry", "//*[@id='job-panel']")
    expect_message("Job retried")
    assert product.store.run(get_job(dead)).replays == 1

    window.goto(f"{console_url}/queues?q={queue}")
    window.click("//*[@id='live']", held_ms=1100)  # its label is set every second
    window.find("//*[@id='live'][normalize-space()='Paused']")
