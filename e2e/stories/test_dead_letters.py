"""An operator retries dead jobs in a queue that no worker serves, and ends up at the remaining errors."""

import pytest
from playwright.sync_api import expect

from e2e.producing import count, dead_jobs, enqueue
from leaseforge.model.states import JobState
from tests.support import eventually_sync

pytestmark = pytest.mark.slow


def test_dead_jobs_move_together_and_the_last_one_leaves_no_filter_behind(visit, product, served_queue, queue):
    dead_jobs(product, served_queue, 3)
    enqueue(product, queue)
    console = visit()
    page = console.page

    def move(jobs, *, of):
        console.open(f"/failed?q=queue:{served_queue}")
        page.locator("#errors a.row").click()
        expect(page.locator("#jobs tbody tr")).to_have_count(of)
        page.wait_for_load_state()
        for box in page.locator("#jobs tbody").get_by_role("checkbox").all()[:jobs]:
            box.check()
        page.get_by_role("button", name="Move and retry…").click()
        console.dialog.get_by_label("Move to").fill(queue)
        page.keyboard.press("Enter")

    move(2, of=3)
    console.dialog.get_by_role("button", name="Move 2 jobs").click()
    expect(console.heading()).to_contain_text("Done")
    move(1, of=1)

    expect(console.heading()).to_have_text("Dead letters")
    console.expect_message(f"Job moved to {queue}")
    expect(page.get_by_label("Search errors")).to_have_value("")
    eventually_sync(lambda: count(product, queue, JobState.READY) == 4, within_s=30.0)
