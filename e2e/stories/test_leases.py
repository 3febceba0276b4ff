"""An operator watches a lease pass from a frozen worker to another one."""

import signal

import pytest
from playwright.sync_api import expect

from e2e.producing import enqueue, wait_for_state
from leaseforge.model.states import JobState

pytestmark = pytest.mark.slow

LEASE_S = 20
"""Its second half must outlast several updates of the page on a busy machine."""


def test_lease_of_a_frozen_worker_stands_out_expires_and_returns_with_a_higher_token(visit, product, queue):
    [job_id] = enqueue(product, queue, type="sleep", payload={"duration_ms": 300_000})
    frozen = product.start_worker(queues=queue, lease_s=LEASE_S)
    first = wait_for_state(product, job_id, JobState.RUNNING).lease.fence
    console = visit(f"/leases?queue={queue}")
    row = console.page.locator(f"#lease-{job_id}")
    state, holder, token = (
        row.locator(cell) for cell in (".state", "[data-label='Held by']", "[data-label='Fencing token']")
    )
    expect(state).to_have_text("Running")
    expect(holder).to_contain_text(f":{frozen.pid}")
    expect(token).to_have_text(str(first))

    frozen.signal(signal.SIGSTOP)
    try:
        expect(state).to_have_text("Not renewed")
        expect(console.page.locator("#abandoned")).to_contain_text(f":{frozen.pid} has stopped renewing leases")
        console.watch.check()
        expect(state).to_have_text("Lease expired")
        console.watch.check()

        other = product.start_worker(queues=queue, lease_s=LEASE_S)
        expect(holder).to_contain_text(f":{other.pid}")
    finally:
        frozen.signal(signal.SIGCONT)

    expect(state).to_have_text("Running")
    expect(row).to_contain_text("attempt 2")
    assert int(token.inner_text()) > first
    for worker in (frozen, other):
        worker.end()
        product.workers.remove(worker)
