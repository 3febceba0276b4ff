"""The console works with a mouse in Chromium, in Firefox, and in WebKit, which stands in for Safari."""

import re
from contextlib import nullcontext
from itertools import cycle
from pathlib import Path

import pytest

from e2e.devices import Devices
from e2e.producing import count, dead_jobs, enqueue
from e2e.product import ADMIN
from e2e.script_errors import TAKE_ERRORS, recording_errors
from e2e.webdriver import running_firefox, running_webkit
from leaseforge.core.queries.jobs import get_job
from leaseforge.core.queries.queues import get_queue
from leaseforge.core.transitions.actions.jobs import DeleteOptions, delete_job
from leaseforge.model.states import JobState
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
DELAY_NEXT_ANSWER = """() => {
  const send = window.fetch.bind(window);
  window.fetch = async (...request) => {
    window.fetch = send;
    const response = await send(...request);
    await new Promise((resolve) => (window.deliver = resolve));
    return response;
  };
}"""
DELIVER = """async () => {
  window.deliver?.();
  await new Promise((resolve) => setTimeout(resolve, 300));
}"""
COUNT_UPDATES = """() => {
  // Only the status event at the end of an update is parsed as JSON.
  const parse = window.JSON.parse;
  window.updates = 0;
  window.JSON.parse = (text) => ((window.updates += String(text).includes("age_ms")), parse(text));
}"""
RECORD_PREVIEWS = """() => {
  const send = window.fetch.bind(window);
  window.previews = [];
  window.fetch = (url, options) => {
    if (String(url).endsWith("/panel")) window.previews.push(options.headers?.["X-Background"] ? "reload" : "click");
    return send(url, options);
  };
}"""
BOX = "(selector) => document.querySelector(selector).getBoundingClientRect().toJSON()"
TICKED = "() => [...document.querySelectorAll('[data-select-row]:checked')].map((box) => box.value)"
ROWS = "() => document.querySelectorAll('#jobs tbody tr').length"
IN_ALL_BROWSERS = pytest.mark.parametrize("other_browser", [*OTHER_BROWSERS, CHROMIUM], indirect=True)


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


@pytest.fixture
def devices(window):
    """Mouse and keyboard of a window that is signed in."""
    window.evaluate(SIGN_IN, ADMIN)
    return Devices(window)


@pytest.mark.timeout(600)
@IN_ALL_BROWSERS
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


@IN_ALL_BROWSERS
def test_back_moves_no_tick_to_another_job(window, devices, console_url, product, queue):
    chosen = enqueue(product, queue, count=2, delay_ms=3_600_000)
    window.goto(f"{console_url}/delayed?q=queue:{queue}")
    for job_id in chosen:
        devices.click(f"#select-{job_id}")
    assert sorted(window.evaluate(TICKED)) == sorted(chosen)
    devices.click(f"#job-{chosen[0]} a.row")
    devices.find("#job-head")
    enqueue(product, queue, count=2, delay_ms=600_000)

    devices.go_back()

    devices.find("#jobs tbody tr")
    assert set(window.evaluate(TICKED)) <= set(chosen)


@IN_ALL_BROWSERS
def test_a_late_dialog_does_not_replace_the_last_one(window, devices, console_url, product, queue):
    first, last = f"{queue}-billing", f"{queue}-mail"
    for name in (first, last):
        enqueue(product, name)
    window.goto(f"{console_url}/queues?q={queue}-")
    devices.find(f"#queue-{first}")
    window.evaluate(DELAY_NEXT_ANSWER)
    devices.click(f"#queue-{first} .row-actions > a")
    eventually_sync(lambda: window.evaluate("() => 'deliver' in window"))
    devices.click(f"#queue-{last} .row-actions > a")
    devices.find("dialog:modal")

    window.evaluate(DELIVER)

    devices.click("dialog:modal [type=submit]")
    devices.find(".toast")
    assert [product.store.run(get_queue(name)).paused for name in (first, last)] == [False, True]


@IN_ALL_BROWSERS
def test_a_list_holds_still_under_a_moving_pointer_but_not_under_a_parked_one(
    window, devices, console_url, product, queue
):
    enqueue(product, queue)
    window.goto(f"{console_url}/jobs?q=queue:{queue}")
    x, y = devices.find("#jobs tbody tr")
    places = cycle([(x + 3, y), (x - 3, y)])
    devices.move(next(places))
    enqueue(product, queue, type="fail", delay_ms=60_000)
    window.evaluate(COUNT_UPDATES)

    def has_met_updates():
        devices.move(next(places))
        return window.evaluate("() => window.updates") > 2

    eventually_sync(has_met_updates, every_s=0.1)
    assert window.evaluate(ROWS) == 1
    assert devices.read("#live") == "Frozen"
    eventually_sync(lambda: window.evaluate(ROWS) == 2)
    devices.find("#live[data-state=live]")


@IN_ALL_BROWSERS
def test_repeated_clicks_open_a_job_and_close_toasts(window, devices, console_url, product, queue):
    [job_id] = enqueue(product, queue)
    window.goto(f"{console_url}/jobs?q=queue:{queue}")

    devices.click(f"#job-{job_id} a.row", times=2)

    devices.find("#job-head")
    for _ in range(3):
        window.evaluate(
            "() => { document.dispatchEvent(new CustomEvent('toast', { detail: { tone: 'bad', text: 'No' } })) }"
        )
    window.evaluate("() => document.getAnimations().forEach((animation) => animation.finish())")
    devices.click(".toast:last-child [data-dismiss]", times=3)
    eventually_sync(lambda: window.evaluate("() => !document.querySelector('.toast')"), within_s=5)


# WebKit's driver does not repeat a key.
@pytest.mark.parametrize("other_browser", [pytest.param("firefox", marks=pytest.mark.system), CHROMIUM], indirect=True)
def test_a_held_key_opens_a_dialog_but_does_not_confirm_it(window, devices, console_url, product, queue):
    enqueue(product, queue)
    window.goto(f"{console_url}/queues?q={queue}")
    link = f"#queue-{queue} .row-actions > a"
    devices.find(link)
    window.evaluate("(link) => document.querySelector(link).focus()", link)
    window.evaluate("() => { window.submits = 0; addEventListener('submit', () => window.submits++, true) }")

    devices.hold_enter()
    devices.find("dialog:modal")
    devices.hold_enter()
    devices.release_enter()

    assert window.evaluate("() => window.submits") == 0
    devices.hold_enter()
    devices.release_enter()
    eventually_sync(lambda: product.store.run(get_queue(queue)).paused)


@IN_ALL_BROWSERS
def test_offers_and_selects_filter_the_jobs(window, devices, console_url, product, queue):
    for name in ("charge", "refund", "ship"):
        enqueue(product, queue, type=name)
    chip = "[aria-label='Remove filter: {}']".format

    def is_offered():
        window.goto(f"{console_url}/jobs?q={queue}")
        return f"queue: {queue}" in devices.read(".empty")

    eventually_sync(is_offered, every_s=0.5)  # the names are cached
    devices.click(".empty .primary")
    devices.find(chip("queue"))
    devices.click("#q")
    devices.type("ref")
    devices.choose("type:refund")
    devices.find(chip("type"))
    assert re.fullmatch(r"refund .* Created .*\d\d:\d\d:\d\d", devices.read("#jobs tbody"))

    devices.go_back()
    devices.find(".query select")
    assert window.evaluate("() => document.querySelector('.query select').value") == ""

    window.evaluate("() => { window.submits = 0; addEventListener('submit', () => window.submits++, true) }")
    window.evaluate("() => document.querySelector('.query select').focus()")
    devices.type("sh")
    assert window.evaluate("() => window.submits") == 0
    devices.hold_enter()
    devices.release_enter()
    devices.find(chip("type"))
    assert devices.read("#jobs tbody").startswith("ship")

    window.goto(f"{console_url}/jobs?q=queue:{queue}")
    window.evaluate("() => document.querySelector('.query select').focus()")
    devices.type("r")
    devices.click("h1")
    assert window.evaluate("() => document.querySelector('.query select').value") == ""


@IN_ALL_BROWSERS
def test_a_preview_runs_a_debounced_job_and_stays_when_the_job_is_gone(window, devices, console_url, product, queue):
    debounced = {"unique_key": "shop", "debounce_ms": 600_000}
    [job_id] = enqueue(product, queue, **debounced)
    window.goto(f"{console_url}/jobs?q=queue:{queue}")
    devices.click("#live")  # the preview must not learn of the second request
    devices.click("#jobs a.row")
    devices.find(".peek")
    assert "Created" not in devices.read("#jobs tbody")
    enqueue(product, queue, **debounced)
    devices.click(".peek .primary")
    assert "The job is due now" in devices.read(".toast")

    window.goto(f"{console_url}/jobs?q=queue:{queue}")
    window.evaluate(RECORD_PREVIEWS)
    devices.click("#jobs a.row")
    devices.move(devices.find(".peek h2"))
    product.store.run(delete_job(job_id, options=DeleteOptions(erase=True)))
    eventually_sync(lambda: devices.read(".peek .body > .actions") == "This job no longer exists.")
    enqueue(product, queue)
    devices.find("#jobs a.row")
    assert window.evaluate("() => window.previews") == ["click", "reload"]


@IN_ALL_BROWSERS
def test_the_palette_opens_a_dialog_although_a_field_had_the_focus(window, devices, console_url, product, queue):
    enqueue(product, queue)
    window.goto(f"{console_url}/queues?q={queue}")
    devices.find(f"#queue-{queue}")
    devices.click("#q")
    window.evaluate(CLICK, "[data-palette]")

    devices.type(f"pause {queue}")
    devices.hold_enter()
    devices.release_enter()

    assert devices.read("#dialog:modal h1") == f"Pause {queue}?"


@IN_ALL_BROWSERS
def test_a_phone_shows_the_wait_and_whole_rows_and_keeps_the_selection(window, devices, console_url, product, queue):
    enqueue(product, queue, count=20, payload={"url": "x" * 200})
    window.set_viewport_size(PHONE)
    window.goto(f"{console_url}/queues?q={queue}")
    assert devices.read(f"#queue-{queue} [data-label=Oldest]")[0].isdigit()
    window.goto(f"{console_url}/jobs?q=queue:{queue}")
    devices.click("[data-select-row]")
    name, arguments, state = (window.evaluate(BOX, f"#jobs tbody {part}") for part in ("th", ".args", ".state"))
    assert state["top"] >= name["bottom"]
    assert arguments["right"] <= name["right"] + 1

    window.set_viewport_size({"width": 844, "height": 390})
    window.evaluate("() => scrollTo(0, 300)")

    assert window.evaluate(BOX, "header.top")["bottom"] <= 0
    assert 0 < window.evaluate(BOX, "#selection")["bottom"] <= window.evaluate("() => innerHeight")
