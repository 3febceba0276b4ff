"""The list of all pages, and data that fills them."""

from urllib.parse import quote, urlencode

from msgspec.structs import replace

from e2e.producing import dead_jobs, enqueue, pause, wait_for_state, worker_id
from e2e.product import ADMIN, VIEWER, Product
from leaseforge import Schedule
from leaseforge.features.bulk.actions import create_operation, get_operation
from leaseforge.features.bulk.model import BulkAction, BulkRequest, BulkState
from leaseforge.features.schedules.actions import run_schedule, save_schedule
from leaseforge.features.workers.crashes import record_crash
from leaseforge.features.workers.registration import register_worker
from leaseforge.model.query import JobQuery
from leaseforge.model.states import JobState
from leaseforge.model.steps import StepKind
from leaseforge.model.validation import new_job
from tests.api.support import worker_report
from tests.support import eventually_sync
from tests.support.invalid_data import store_unchecked_job
from tests.support.live_queue import LiveQueue
from tests.support.steps import start, suspend

HOSTILE = [
    '"><img src=x onerror=alert(1)><script>alert(1)</script>',
    "</pre></section><h1>taken over</h1>" + "W" * 90,
    "\u202egnp.exe\u2066" + "😀" * 20,
]
WORKER = '"><svg/onload=alert(1)>' + "W" * 30
OPERATION = "fedcba9876543210fedcba9876543210"


def add_data(product: Product, queue: str) -> list[str]:
    """Adds jobs, workers, a schedule, an operation and a workflow, all with hostile texts. Returns all pages."""
    for text in HOSTILE:
        fields = {"payload": {text: [text], "password": text}, "type": text, "tags": (text[:16],)}
        product.store.run(store_unchecked_job(queue="hostile", unique_key=text, **fields))
        product.store.run(store_unchecked_job(queue="hostile", delay_ms=3_600_000, **fields))
    pause(product, ["hostile"])
    everything = "".join(HOSTILE)
    [dead] = dead_jobs(product, queue, message=everything)
    [done] = enqueue(product, queue, type="generate_pdf", payload={"title": "Report"})
    [running] = enqueue(product, queue, type="sleep", payload={"duration_ms": 3_600_000})
    wait_for_state(product, done, JobState.COMPLETED)
    wait_for_state(product, running, JobState.RUNNING)
    report = replace(worker_report(WORKER), host=everything[:60], ttl_ms=3_600_000, types=tuple(HOSTILE))
    product.store.run(register_worker(report))
    group = JobQuery().narrow(queue=queue, state=JobState.DEAD)
    request = BulkRequest(BulkAction.RETRY, group, created_by=everything[:60], reason=everything)
    product.store.run(create_operation(OPERATION, request))
    eventually_sync(lambda: product.store.run(get_operation(OPERATION)).state is BulkState.READY, within_s=30.0)
    worker = worker_id(product, product.workers[0])
    job = new_job("echo", {everything: everything}, queue=queue)
    product.store.run(save_schedule("nightly", job, Schedule("0 3 * * *")))
    product.store.run(run_schedule("nightly"))
    product.store.run(register_worker(replace(report, id="crashed", pid=2)))
    product.store.run(record_crash(report.host, 2, 137, everything))
    with LiveQueue(product.redis_url, "returns") as returns:
        workflow = start(returns, type="return_parcel")
        suspend(returns, workflow, StepKind.APPROVAL, "inspect", question=HOSTILE[0])
    return [
        *(f"/workers/{quote(WORKER, safe='')}", "/workers", "/workers/crashed", f"/workers/{worker}"),
        *("", "/queues", "/queues/hostile", f"/queues/{queue}/settings", f"/queues/{queue}/pause"),
        *("/jobs?q=queue:hostile", "/jobs?q=queue:hostile+type:none", "/jobs/new", "/failed"),
        *(f"/jobs/{dead}", f"/jobs/{done}", f"/jobs/{running}", f"/jobs/{dead}/edit"),
        *("/schedules", "/schedules/nightly", "/schedules/nightly/edit"),
        *("/operations", f"/operations/{OPERATION}", "/metrics", "/system", "/views", "/audit"),
        *(f"/search?{urlencode({'q': HOSTILE[0]})}", "/account", "/account/tokens/new"),
        *("/users", f"/users/{ADMIN[0]}", f"/users/{VIEWER[0]}/delete", "/new-user", "/tokens"),
        *("/leases", "/delayed", "/waits", f"/jobs/{running}/restart", "/incidents", "/alerts", "/alerts/new"),
        *("/waits?queue=returns&kind=approval&type=return_parcel&step=inspect", f"/jobs/{workflow.id}"),
        *(f"/jobs/{workflow.id}/steps/1", "/account/password"),
    ]
