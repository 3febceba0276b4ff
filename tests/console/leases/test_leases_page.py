import re

import pytest
from msgspec.structs import replace

from leaseforge.core.queries.jobs import get_job
from leaseforge.core.transitions.job_actions import cancel_job
from leaseforge.core.transitions.worker import Outcome
from leaseforge.features.workers.model import ReportedJob
from leaseforge.features.workers.registration import register_worker
from leaseforge.model.keys import queue_key
from tests.api.support import RUN_ID, claim_job, claim_next, settle, worker_report
from tests.console.browsing import hidden_fields, live_regions, words
from tests.support.raw_client import raw_client

LEASES = "/console/leases"


async def report(store, **fields):
    await store.run(register_worker(replace(worker_report(RUN_ID), can_inspect=True, **fields)))


async def test_stuck_job_is_first_and_only_operators_get_actions(operator, viewer, store, redis_url):
    assert "No job is running" in await operator.text(LEASES)
    await report(store)
    await claim_job(store, "mail")
    stuck = await claim_job(store)
    with raw_client(redis_url) as raw:
        raw.hincrby(queue_key("default", f"job:{stuck.id}"), "started_at", -22 * 60_000)

    rows = live_regions((await operator.get(LEASES)).text)["leases"]

    assert re.search("default · here:1 Stuck 22 min.* Show stack Restart job… Cancel… .* mail · here:1 Running", rows)
    assert "Restart" not in await viewer.text(LEASES)
    assert "1 running job" in await viewer.text(f"{LEASES}?queue=mail&worker={RUN_ID}&offset=-1")
    assert "No running job matches" in await viewer.text(f"{LEASES}?type=%3Cimg%3E")
    assert (await viewer.post(f"/console/jobs/{stuck.id}/stack")).status_code == 403


async def test_restart_acts_once_and_only_on_the_attempt_that_was_shown(operator, admin, store):
    job = await claim_job(store)
    path = f"/console/jobs/{job.id}/restart"
    form = hidden_fields((await operator.get(path)).text, path)

    assert "Restarted after" in words((await operator.submit(path)).text)
    await claim_next(store, "default")
    await operator.post(path, form)
    assert (await store.run(get_job(job.id))).state == "running"

    await operator.submit(path)
    await claim_next(store, "default")
    assert (await operator.post(path, form)).status_code == 409
    assert "operator restarted job" in await admin.text("/console/audit")


@pytest.mark.parametrize("is_abandoned", [True, False])
async def test_cancelled_job_is_called_stopped_only_when_its_code_has_stopped(operator, store, is_abandoned):
    job = await claim_job(store)
    page, pages = f"/console/jobs/{job.id}", (f"/console/jobs/{job.id}", "/console/jobs", LEASES)
    await report(store)
    await store.run(cancel_job(job.id, action_id="one"))
    assert all(["Stopping" in await operator.text(path) for path in pages])

    await settle(store, job, Outcome.CANCELLED, abandoned=is_abandoned)
    abandoned = (ReportedJob(job.id, job.queue, job.type, job.fence, 0),) * is_abandoned
    await report(store, abandoned=abandoned, abandoned_count=len(abandoned))

    assert ["May still be running" in await operator.text(path) for path in pages] == [is_abandoned] * 3
    assert ("Stopped after" in await operator.text(page)) is not is_abandoned
    assert ("second copy" in await operator.text(f"{page}/requeue")) is is_abandoned
