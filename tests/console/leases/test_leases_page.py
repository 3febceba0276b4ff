import html
import re
from datetime import UTC, datetime

import pytest
from msgspec.structs import replace

from leaseforge.core.queries.jobs import get_job
from leaseforge.core.transitions.actions.jobs import cancel_job, restart_job
from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge.core.transitions.claim.leases import progress_call
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.statistics.history import get_type_statistics
from leaseforge.features.workers.model import ReportedJob
from leaseforge.features.workers.registration import register_worker
from leaseforge.features.workers.stacks import JobStack, StackStatus
from leaseforge.model.keys import SYSTEM, queue_key
from leaseforge.model.retry_policy import Continue, revision_of
from leaseforge_control.actions import leases
from tests.api.support import RUN_ID, claim_job, claim_next, roll_up_now, settle, worker_report
from tests.console.browsing import hidden_fields, live_regions, words
from tests.support.raw_client import raw_client
from tests.support.waiting import eventually

LEASES = "/console/leases"


async def report(store, **fields):
    await store.run(register_worker(replace(worker_report(RUN_ID), **fields)))


async def test_stuck_job_is_first_and_only_operators_get_actions(operator, viewer, store, redis_url):
    assert "No job is running" in await operator.text(LEASES)
    await report(store)
    await claim_job(store, "mail")
    stuck = await claim_job(store)
    with raw_client(redis_url) as raw:
        raw.hincrby(queue_key("default", f"job:{stuck.id}"), "started_at", -22 * 60_000)

    rows = live_regions((await operator.get(LEASES)).text)["leases"]

    assert re.search("default Stuck 22 min.* here:1 .* Show stack Restart job… Cancel… .* mail Running", rows)
    assert "Restart" not in await viewer.text(LEASES)
    assert "1 running job" in await viewer.text(f"{LEASES}?queue=mail&worker={RUN_ID}&offset=-1")
    assert "No running job matches" in await viewer.text(f"{LEASES}?type=%3Cimg%3E")
    assert (await viewer.post(f"/console/jobs/{stuck.id}/stack")).status_code == 403


@pytest.mark.slow
@pytest.mark.parametrize(
    ("silent_s", "left_s", "state"),
    [(19, 41, "Running"), (35, 25, "Not renewed"), (35, 59, "Running"), (1, 2, "Running"), (65, -5, "Lease expired")],
)
async def test_lease_stands_out_once_its_worker_has_missed_a_renewal(viewer, store, redis_url, silent_s, left_s, state):
    await report(store, ttl_ms=60_000)
    older, job = await claim_job(store, "mail"), await claim_job(store)
    with raw_client(redis_url) as raw:
        raw.hset(queue_key("mail", f"job:{older.id}"), mapping={"worker": "another", "started_at": 1})
        raw.zincrby(queue_key("default", "running"), (left_s - 60) * 1000, job.id)
        raw.zincrby(queue_key(SYSTEM, "workers"), -silent_s * 1000, RUN_ID)

    regions = live_regions((await viewer.get(LEASES)).text)

    assert re.search(rf"default {state} .* here:1 {job.fence} (in .*|.* ago) at [\d:]{{8}}", regions["leases"])
    assert ("here:1 has stopped renewing leases" in regions["abandoned"]) is (state != "Running")
    assert (regions["leases"].index(" default ") < regions["leases"].index(" mail ")) is (silent_s > 30)
    assert state in await viewer.text("/console/jobs?q=queue:default")


async def test_job_in_parts_shows_its_part_and_the_time_of_all_parts(viewer, store, redis_url):
    job = await claim_job(store)
    for _ in range(2):
        with raw_client(redis_url) as raw:
            raw.hincrby(queue_key("default", f"job:{job.id}"), "started_at", -3_600_000)
        await settle(store, job, Outcome.CONTINUE, revision=revision_of(Continue()))
        job = await claim_next(store, "default")
    await report(store, running=(ReportedJob(job.id, job.queue, job.type, job.fence, 0),))
    assert "default · part 3 Running" in await viewer.text(LEASES)
    assert "part 3" in await viewer.text(f"/console/workers/{RUN_ID}")

    await settle(store, job, Outcome.FAIL, error_kind="OSError", max_attempts=2, delay_ms=0)
    job = await claim_next(store, "default")
    assert "part 3, attempt 2 Running" in await viewer.text(LEASES)

    await settle(store, job, Outcome.COMPLETE)
    assert "2 h 3 parts" in await viewer.text("/console/jobs")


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


async def test_stuck_jobs_are_marked_in_the_list_of_jobs_and_restarted_together(operator, viewer, store, redis_url):
    healthy, *stuck = [await claim_job(store) for _ in range(3)]
    with raw_client(redis_url) as raw:
        for job in stuck:
            raw.hincrby(queue_key("default", f"job:{job.id}"), "started_at", -22 * 60_000)
    await store.run(progress_call(stuck[0].queue, stuck[0].id, stuck[0].token, percent=30))
    jobs = live_regions((await operator.get("/console/jobs")).text)["jobs"]
    assert (jobs.count("Stuck at 30%"), jobs.count("Stuck"), jobs.count("Running")) == (1, 2, 1)
    assert "Restart" not in await viewer.text(LEASES)

    form = hidden_fields((await operator.get(LEASES)).text, "/console/operations")
    confirmation = (await operator.post("/console/operations", form)).headers["location"]
    dialog = await operator.text(confirmation)
    await operator.submit(confirmation)

    async def are_ready():
        return all([(await store.run(get_job(job.id))).state == "ready" for job in stuck])

    await eventually(are_ready)
    assert "Restart 2 running jobs?" in dialog
    assert "Matching" not in dialog
    assert (await store.run(get_job(healthy.id))).state == "running"


async def test_list_of_jobs_leaves_out_the_progress_of_an_earlier_attempt(operator, store):
    job = await claim_job(store)
    await store.run(progress_call(job.queue, job.id, job.token, percent=30))
    assert "Running, 30%" in await operator.text("/console/jobs")

    await operator.submit(f"/console/jobs/{job.id}/restart")
    await claim_next(store, "default")

    assert "30%" not in await operator.text("/console/jobs")


async def test_stack_shows_and_copies_control_characters_as_escapes(operator, store, monkeypatch):
    async def fetch_stack(*_):
        return JobStack(StackStatus.OK, 'in "load"\n  \x1b[2J\u202e<b>', datetime.now(UTC))

    monkeypatch.setattr(leases, "fetch_stack", fetch_stack)
    job = await claim_job(store)
    await operator.get(LEASES)

    page = (await operator.post(f"/console/jobs/{job.id}/stack")).text

    [copied] = re.findall(r'data-copy="([^"]*)"\s+aria-label="Copy stack"', page)
    assert html.unescape(copied) == 'in "load"\n  \\u001b[2J\\u202e<b>'
    assert r"\u001b[2J\u202e<b>" in words(page)
    assert not re.search("[\x1b\u202e]", page)


async def test_stack_of_an_ended_attempt_comes_from_its_own_worker(operator, store, monkeypatch):
    async def fetch_stack(_store, worker_id, _job_id):
        return JobStack(StackStatus.OK, f"stack from {worker_id}", datetime.now(UTC))

    monkeypatch.setattr(leases, "fetch_stack", fetch_stack)
    job = await claim_job(store)
    path = f"/console/jobs/{job.id}/stack"
    await store.run(restart_job(job.id, action_id="one"))
    await report(store, abandoned=(ReportedJob(job.id, job.queue, job.type, job.fence, 0),), abandoned_count=1)
    [again] = (await store.run(exchange_call("default", run_id="next", number=1, lease_ms=60_000, want=1))).claimed

    dialog = (await operator.submit(LEASES, path)).text

    assert f"stack from {RUN_ID}" in dialog
    assert "Restart job" not in dialog
    assert f"stack from {RUN_ID}" in (await operator.post(path, hidden_fields(dialog, path))).text
    assert "stack from next" in (await operator.submit(f"/console/jobs/{job.id}", path)).text
    await settle(store, again, Outcome.COMPLETE)
    assert f"stack from {RUN_ID}" in (await operator.submit(f"/console/jobs/{job.id}", path)).text


@pytest.mark.parametrize("outcome", [Outcome.CANCELLED, Outcome.FAIL, Outcome.SNOOZE, Outcome.COMPLETE])
async def test_usual_time_comes_only_from_successful_attempts(viewer, store, redis_url, outcome):
    ended, _ = await claim_job(store), await claim_job(store)
    with raw_client(redis_url) as raw:
        raw.hincrby(queue_key("default", f"job:{ended.id}"), "started_at", -72_000)
        await settle(store, ended, outcome, delay_ms=60_000)
        await roll_up_now(store, raw, "default")
    [statistics] = await store.run(get_type_statistics("default", seconds=3600))

    assert ("usually 1 min" in await viewer.text(LEASES)) is (outcome is Outcome.COMPLETE)
    assert sum(statistics.run) == 1


async def test_restart_dialogs_show_arguments_and_worker(operator, store):
    job = await claim_job(store)

    assert f"Job echo, a 1 Id {job.id}" in (text := await operator.text(f"/console/jobs/{job.id}/restart"))
    assert f"Worker {RUN_ID}" in text
    answer = await operator.post("/console/operations", action="restart", q="state:running", all="1")
    assert "Examples echo a 1" in await operator.text(answer.headers["location"])
