"""An operator finds the release that broke a job type, sees that it was rolled back, and retries its jobs."""

import pytest
from playwright.sync_api import expect

from e2e.producing import wait_for_state
from e2e.product import running
from leaseforge import Client
from leaseforge.features.statistics.releases import list_deploys
from leaseforge.features.statistics.trends import record_history
from leaseforge.model.states import JobState
from tests.support import eventually_sync

pytestmark = pytest.mark.slow


def deploy(product, release):
    """Replaces the worker, and records its release as the server does every 30 s."""
    product.stop_workers()
    product.start_worker(queues="billing", release=release)

    def is_recorded():
        product.store.run(record_history())
        return [each.name for each in product.store.run(list_deploys())][-1:] == [release]

    eventually_sync(is_recorded)


def test_rollback_is_named_in_the_incident_and_marked_on_the_charts(visit, tmp_path):
    with running(tmp_path) as product, Client(product.redis_url) as client:
        deploy(product, "v41")
        wait_for_state(product, client.enqueue("echo", queue="billing").id, JobState.COMPLETED)
        deploy(product, "v42")
        for _ in range(3):
            wait_for_state(product, client.enqueue("fail", queue="billing", max_attempts=1).id, JobState.DEAD)
        deploy(product, "v41")
        console = visit(at=product)
        page = console.page

        incident = page.locator(".incident").filter(has_text="fail failed in release v42")
        expect(incident).to_contain_text("Rolled back to v41.", timeout=60_000)
        expect(page.locator(".chart")).to_contain_text("back to v41")

        incident.get_by_role("button", name="Retry…").click()
        expect(console.dialog).to_contain_text("v41, where this error has not been seen")
        console.dialog.get_by_role("button", name="Retry 3 jobs").click()
        expect(console.heading()).to_contain_text("Done")

        console.go_to("Metrics")
        expect(page.get_by_role("region", name="Failures", exact=True)).to_contain_text("back to v41")
        console.watch.check()
        page.goto("about:blank")
