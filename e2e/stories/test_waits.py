"""An operator finds out what workflows wait for, and gets them going again."""

import sys
from pathlib import Path

import pytest
from playwright.sync_api import expect

from e2e import workflows
from e2e.producing import wait_for_state
from e2e.product import OPERATOR, running
from leaseforge import Client
from leaseforge.model.states import JobState
from leaseforge.model.steps import StepKind
from tests.support import Process, eventually_sync
from tests.support.live_queue import LiveQueue
from tests.support.steps import start, steps_of, suspend

WORKER = (Path(sys.executable).with_name("leaseforge"), "worker", workflows.__name__, "--drain", "1")


@pytest.mark.slow
@pytest.mark.main_story
def test_forty_approvals_take_five_clicks(visit, product, queue):
    with LiveQueue(product.redis_url, queue) as refunds:
        jobs = [start(refunds, type="refund") for _ in range(40)]
        for job in jobs:
            suspend(refunds, job, StepKind.APPROVAL, "ask finance", question="Refund 20 EUR?")
        console = visit(login=OPERATOR)
        page = console.page

        console.go_to("Workflows")
        page.get_by_role("link", name="ask finance").click()
        page.get_by_label("Select all on this page").click()
        page.get_by_role("button", name="Approve…").click()
        expect(console.dialog).to_contain_text("Approve 40 requests?")
        console.dialog.get_by_role("button", name="Approve").click()

        console.expect_message("Approved 40 jobs.")
        expect(page.locator("#waits")).to_contain_text("No job waits at this step")
        assert {steps_of(refunds, job.id)["ask finance"].approval.by for job in jobs} == {OPERATOR[0]}


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """A separate installation, whose worker runs the workflows."""
    with running(tmp_path_factory.mktemp("workflows")) as product, Client(product.redis_url) as client:
        env = {"LEASEFORGE_REDIS_URL": product.redis_url, "LEASEFORGE_METRICS_ADDR": "127.0.0.1:0"}
        root = Path(workflows.__file__).parents[1]
        product.workers.append(Process(WORKER, output_file=product.folder / "worker.log", env=env, cwd=root))
        yield product, client


@pytest.mark.slow
def test_workflows_whose_signal_never_comes_are_found_among_sleeping_ones(visit, site):
    product, client = site
    parcels = [workflows.ship.job(4700 + number) for number in range(60)]
    client.enqueue_many([*(workflows.trial.job(number) for number in range(70)), *parcels])
    console = visit(login=OPERATOR, at=product)
    page = console.page

    console.go_to("Workflows")
    expect(page.locator("#waits .stop.scheduled > b")).to_have_text(["60", "70"])
    expect(page.locator("#waits tbody tr").first).to_contain_text("picked up")
    console.watch.check_widths()
    page.get_by_role("link", name="picked up").click()
    expect(page.locator("#waits")).to_contain_text("order 4711")
    page.get_by_label("Select all on this page").click()
    console.watch.check_widths()
    page.get_by_role("button", name="Send signal…").click()
    console.dialog.get_by_label("Value").fill("unknown")
    console.watch.check()
    console.dialog.get_by_role("button", name="Send signal").click()

    console.expect_message("Signalled 60 jobs.")
    assert wait_for_state(product, parcels[11].id, JobState.COMPLETED).result == b'"4711: unknown"'

    plain = visit("/waits?q=user:7", login=OPERATOR, at=product, scripted=False, width=360).page
    plain.get_by_label("Select user 7").check()
    plain.get_by_role("button", name="Skip…").click()
    plain.get_by_role("button", name="Skip", exact=True).click()
    expect(plain.locator("#waits .stop.scheduled > b")).to_have_text(["69"])


@pytest.mark.slow
def test_a_child_that_died_has_one_incident_and_one_retry(visit, site):
    product, client = site
    [parent] = client.enqueue_many([workflows.pack.job(4800)])
    wait_for_state(product, parent.id, JobState.DEAD)
    console = visit(f"/jobs/{parent.id}", login=OPERATOR, at=product)
    page = console.page
    expect(page.locator("#timeline .child").first).to_contain_text("pallet 2")
    console.watch.check_widths()
    console.go_to("Overview")

    incident = page.locator(".incident").filter(has_text="no paper")
    expect(incident.filter(has_text="It comes from child jobs (print_label)")).to_be_visible()
    expect(incident).to_have_count(1)
    incident.get_by_role("button", name="Retry…").click()
    console.dialog.get_by_role("button", name="Retry").click()

    page.wait_for_url("**/console/operations/*")  # the story must not end while this page loads
    assert wait_for_state(product, parent.id, JobState.COMPLETED).result == b"[1,2,3]"


@pytest.mark.slow
def test_a_signal_of_the_wrong_type_is_corrected(visit, site):
    product, client = site
    [job] = client.enqueue_many([workflows.ship.job(4900)])
    eventually_sync(lambda: client.job(job).waits_for == "signal", within_s=60)
    client.signal(job, "picked up", 12345)
    wait_for_state(product, job.id, JobState.DEAD)
    console = visit(f"/jobs/{job.id}", login=OPERATOR, at=product)
    page = console.page

    expect(page.locator("#step-1 .state.failed")).to_be_visible()
    expect(page.locator("#step-1")).to_contain_text("The signal does not fit str")
    page.get_by_role("link", name="Correct the signal…").click()
    expect(console.dialog).to_contain_text("The task expects str.")
    console.watch.check()
    console.dialog.get_by_label("Value").fill("DHL-1")
    console.dialog.get_by_role("button", name="Send signal").click()
    page.get_by_role("button", name="Retry", exact=True).click()

    assert wait_for_state(product, job.id, JobState.COMPLETED).result == b'"4900: DHL-1"'


@pytest.mark.slow
def test_a_signal_to_many_jobs_offers_only_the_values_that_their_task_takes(visit, site):
    product, client = site
    jobs = client.enqueue_many([workflows.offer.job(number) for number in range(20)])
    eventually_sync(lambda: all(client.job(job).waits_for == "signal" for job in jobs), within_s=60)
    console = visit(login=OPERATOR, at=product)
    page, value = console.page, console.dialog.get_by_label("Value")

    console.go_to("Workflows")
    page.get_by_role("link", name="answer").click()
    expect(page.locator("#waits")).to_contain_text("customer 19")
    page.get_by_label("Select all on this page").click()
    page.get_by_role("button", name="Send signal…").click()
    expect(value.locator("option:not([value=''])")).to_have_text(["no", "yes"])
    console.watch.check()
    value.select_option(label="yes")
    console.dialog.get_by_role("button", name="Send signal").click()

    console.expect_message("Signalled 20 jobs.")
    assert {wait_for_state(product, job.id, JobState.COMPLETED, JobState.DEAD).result for job in jobs} == {b'"yes"'}
