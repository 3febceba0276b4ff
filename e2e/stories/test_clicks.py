"""A double click acts once, a drag closes no dialog, and a click shows that it is being answered."""

import pytest
from playwright.sync_api import Locator, expect

from e2e.producing import count, enqueue
from leaseforge import Schedule
from leaseforge.features.schedules.actions import save_schedule
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job


def middle(element: Locator) -> tuple[float, float]:
    box = element.bounding_box()
    return box["x"] + box["width"] / 2, box["y"] + box["height"] / 2


def click_again(page, point=None):
    """The second click of a double click. At another `point`, it stands for a control that took the first's place."""
    if point:
        page.mouse.move(*point)
    page.mouse.down(click_count=2)
    page.mouse.up(click_count=2)


@pytest.mark.slow
@pytest.mark.main_story
def test_a_double_click_acts_once_if_the_server_answers_in_between(visit, product, queue):
    product.store.run(save_schedule(queue, new_job("echo", queue=queue), Schedule("0 3 1 1 *")))
    console = visit(f"/schedules/{queue}")
    page, posts = console.page, []
    page.on("request", lambda request: request.method == "POST" and posts.append(request.url))

    page.get_by_role("button", name="Run now").click()
    expect(page.locator("#schedule tbody")).to_contain_text("manual")
    click_again(page, middle(page.get_by_role("button", name="Run now")))

    console.open(f"/queues?q={queue}")
    assert len(posts) == count(product, queue, JobState.READY) == 1
    held = []
    page.route("**/purge*", lambda route: held.append(route), times=1)
    with page.expect_request("**/purge*"):
        console.purge(queue)
    click_again(page, middle(console.queue_row(queue).locator("a.row")))
    held[0].continue_()
    expect(console.dialog).to_be_visible()
    click_again(page)
    expect(console.dialog.get_by_role("link", name="Cancel")).to_be_focused()

    console.dialog.get_by_role("button", name="Purge").click()
    console.expect_message("Purged 1 waiting job")
    click_again(page, middle(console.queue_row(queue).locator("a.row")))
    page.get_by_role("button", name="Undo").click()
    expect(console.dialog).to_contain_text("Restore")
    expect(console.heading()).to_have_text("Queues")


@pytest.mark.slow
def test_a_double_click_turns_two_pages_toggles_a_checkbox_selects_a_word_and_opens_a_job(visit, product, queue):
    enqueue(product, queue, count=120)
    console = visit(f"/jobs?q=queue:{queue}")
    page = console.page
    following = page.get_by_role("link", name="Next", exact=True)

    page.locator("#jobs tbody .pick-area").first.dblclick(position={"x": 2, "y": 2})
    expect(page.locator("#jobs tbody").get_by_role("checkbox").first).not_to_be_checked()
    console.heading().dblclick(position={"x": 10, "y": 10})
    assert page.evaluate("getSelection().toString().trim()") == "Jobs"

    with page.expect_navigation():
        following.click()
    following.scroll_into_view_if_needed()
    click_again(page, middle(following))
    expect(page.locator("#jobs tbody tr")).to_have_count(20)

    # The second click opens the job, also if it hits the preview that the first one opened.
    link = page.locator("#jobs a.row").first
    address = link.evaluate("(link) => link.href")
    link.click()
    click_again(page, middle(page.get_by_role("region", name="Job preview").get_by_role("heading").first))
    expect(page).to_have_url(address)


@pytest.mark.slow
@pytest.mark.main_story
def test_only_a_click_beside_a_dialog_closes_it(visit, product, queue):
    enqueue(product, queue)
    console = visit(f"/queues/{queue}")
    page = console.page
    page.get_by_role("link", name="Pause…").click()
    reason = console.dialog.get_by_label("Reason")
    reason.fill("the provider is down")
    inside, outside = middle(reason), (5, 5)

    for start, end in ((inside, outside), (outside, inside)):
        page.mouse.move(*start)
        page.mouse.down()
        page.mouse.move(*end, steps=2)
        page.mouse.up()
        expect(reason).to_have_value("the provider is down")

    page.mouse.click(*outside)
    expect(console.dialog).to_have_count(0)


@pytest.mark.slow
def test_a_control_is_dimmed_until_the_server_answers(visit, product, queue):
    enqueue(product, queue)
    console = visit(f"/queues?q={queue}")
    page, row = console.page, console.queue_row(queue)

    def answer_late(url, click, control, meanwhile=lambda: None):
        held = []
        page.route(url, lambda route: held.append(route), times=1)
        with page.expect_request(url):
            click()
        meanwhile()
        expect(control).to_have_css("opacity", "0.55")
        expect(console.heading()).to_have_css("cursor", "progress")
        held[0].continue_()
        expect(console.heading()).to_have_css("cursor", "auto")

    def update_row():
        enqueue(product, queue)
        expect(console.cell(queue, "Waiting")).to_have_text("2")

    answer_late("**/purge*", lambda: console.purge(queue), row.locator("summary"), update_row)
    purge = console.dialog.get_by_role("button", name="Purge")
    answer_late("**/purge*", purge.click, purge)
    enqueue(product, queue)
    console.open(f"/jobs?q=queue:{queue}")
    job = page.locator("#jobs a.row")
    answer_late("**/panel", job.click, job)
