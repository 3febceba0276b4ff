"""An operator rejects an order of the demo shop, retries it from its approval, and approves it."""

import sys
from pathlib import Path

import pytest
from playwright.sync_api import expect

from e2e.producing import wait_for_state
from e2e.product import OPERATOR
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.model.states import JobState
from leaseforge_cli.dev import shop
from tests.support import Process

pytestmark = pytest.mark.slow

WORKER = (Path(sys.executable).with_name("leaseforge"), "worker", shop.__name__, "--drain", "1")


def test_an_order_is_rejected_retried_from_its_approval_and_approved(visit, product, request):
    env = {"LEASEFORGE_REDIS_URL": product.redis_url, "LEASEFORGE_METRICS_ADDR": "127.0.0.1:0"}
    worker = Process([*WORKER, "--queues", "shop-wholesale"], output_file=product.folder / "steps.log", env=env)
    request.addfinalizer(worker.end)
    order = shop.Order(4700, "<b>globex</b>", "12400.00", "southbank", card_token="tok_1")
    job = product.store.run(enqueue_job(shop.fulfil_large_order.job(order)))
    console = visit(login=OPERATOR)
    page, dialog, steps = console.page, console.dialog, console.page.get_by_role("region", name="Timeline")

    console.go_to("Workflows")
    page.get_by_role("link", name="ask a manager").click()
    expect(page.locator(f"#job-{job.id}")).to_contain_text("Ship order 4700 to <b>globex</b>")
    console.watch.check_widths()
    page.locator(f"#job-{job.id} a.row").click()
    expect(steps.get_by_role("link", name="reserve item 5")).to_be_hidden()
    expect(steps).to_contain_text("failed in “check credit”")
    steps.get_by_text("8 finished steps").click()
    page.locator("#open-wait").get_by_role("link", name="Reject…").click()
    dialog.get_by_label("Reason").fill("over the credit limit")
    dialog.get_by_role("button", name="Reject").click()
    expect(steps).to_contain_text("Rejected by anna: over the credit limit")
    expect(page.locator("#result")).to_contain_text("declined")
    expect(steps.get_by_role("link", name="reserve item 5")).to_be_visible()  # updates leave it open

    steps.get_by_label("Actions for ask a manager").click()
    steps.get_by_role("link", name="Retry from here…").click()
    expect(dialog.get_by_role("rowheader")).to_have_text(["ask a manager", "release stock"])
    dialog.get_by_role("button", name="Retry").click()
    expect(console.heading()).to_contain_text("Waits for approval")
    expect(steps).not_to_contain_text("release stock")
    console.watch.check_widths()

    plain = visit(f"/jobs/{job.id}", login=OPERATOR, scripted=False, width=360).page
    expect(plain.get_by_role("link", name="Approve…")).to_be_in_viewport(ratio=1)
    plain.get_by_role("link", name="Approve…").click()
    plain.get_by_role("button", name="Approve").click()
    expect(steps).to_contain_text("3 of 3 jobs completed")
    expect(console.heading()).to_contain_text("Sleeps until")
    steps.get_by_role("link", name="charge card").click()
    expect(dialog).to_contain_text('"card_token": "[masked]"')
    console.watch.check()
    dialog.get_by_role("link", name="Close").click()
    steps.get_by_role("link", name="Skip…").click()
    dialog.get_by_role("button", name="Skip").click()
    assert wait_for_state(product, job.id, JobState.COMPLETED).result == b'"shipped"'
