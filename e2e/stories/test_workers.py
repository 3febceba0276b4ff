"""An operator controls a worker, sees another one die, and sees its job run again."""

import signal
from collections.abc import Callable

import pytest
from playwright.sync_api import expect

from e2e.console import Console
from e2e.producing import enqueue, wait_for_state, worker_id
from e2e.product import Product
from leaseforge.model.states import JobState

pytestmark = pytest.mark.slow


def test_a_worker_is_quieted_and_killed_and_the_next_one_is_stopped(
    visit: Callable[..., Console], product: Product, queue: str
) -> None:
    first = product.start_worker(queues=queue)
    [job_id] = enqueue(product, queue, type="sleep", payload={"duration_ms": 600_000})
    wait_for_state(product, job_id, JobState.RUNNING)
    console = visit("/workers")
    page = console.page

    first_id = worker_id(product, first)
    page.locator(f"[id='worker-{first_id}'] a.row").click()
    page.get_by_role("button", name="Quiet").click()
    expect(console.heading()).to_contain_text("Quiet")
    page.get_by_role("button", name="Resume").click()
    expect(console.heading()).to_contain_text("Active")

    first.signal(signal.SIGKILL)
    first.wait()
    product.workers.remove(first)
    second = product.start_worker(queues=queue)
    expect(console.heading()).to_contain_text("Crashed")
    expect(page.locator(f"a.row[href$='{job_id}']")).to_be_visible()
    page.get_by_role("button", name="Dismiss", exact=True).first.click()
    expect(console.heading()).to_have_text("Workers")

    console.open(f"/workers/{worker_id(product, second)}")
    expect(page.locator(f"#lease-{job_id}")).to_be_visible()
    page.get_by_role("link", name="Stop…").click()
    expect(console.dialog).to_contain_text("It runs 1 job now.")
    console.dialog.get_by_role("button", name="Stop worker").click()
    expect(console.heading()).to_have_text("Workers")
    wait_for_state(product, job_id, JobState.READY)
    second.wait()
    product.workers.remove(second)
