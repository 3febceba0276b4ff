import re
from collections.abc import Callable
from datetime import timedelta
from typing import Any

import msgspec
import pytest

from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.core.transitions.sweep.calls import sweep_call
from leaseforge.features.statistics.releases import Release
from leaseforge.features.workers.crashes import record_crash
from leaseforge.features.workers.leases import Lease, ReportedJobLease
from leaseforge.features.workers.model import Command, ReportedJob, WorkerState
from leaseforge.features.workers.queries import get_worker
from leaseforge.features.workers.registration import register_worker
from leaseforge.model.jobs import Progress
from leaseforge.model.keys import queue_key, system_key
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge_auth.access.permissions import Role
from leaseforge_console.formatting.tables import TableQuery
from leaseforge_console.workers import views
from tests.api.support import RUN_ID, claim_job, report_worker, worker_report
from tests.console import sample
from tests.console.browsing import Visitor, words
from tests.support.live_queue import LiveQueue
from tests.support.raw_client import raw_client


def lease(left_s: float, **fields: Any) -> Lease:
    values: dict[str, Any] = {
        "fence": 1,
        "expires_at": sample.NOW + timedelta(seconds=left_s),
        "left": timedelta(seconds=left_s),
        "attempts": 2,
        "progress": None,
        "cancel_requested": False,
    }
    return Lease(**(values | fields))


def page_of(*held: ReportedJobLease, info: Any = None, others: tuple[Any, ...] = ()) -> views.Worker:
    info = info or sample.worker(running=tuple(one.job for one in held))
    return views.worker_details(info, sample.snapshot(sample.queue("mail"), sample.queue("media"), info, *others), held)


def test_a_lease_that_is_over_comes_first_then_what_runs_longest() -> None:
    page = page_of(
        ReportedJobLease(sample.run("short", 2), lease(6)),
        ReportedJobLease(sample.run("long", 90), lease(8, progress=Progress(40, "pages"))),
        ReportedJobLease(sample.run("over", 1), lease(-3)),
        ReportedJobLease(sample.run("gone", 5), None),
    )

    assert [entry.job.id for entry in page.leases] == ["over", "long", "gone", "short"]


@pytest.mark.parametrize(
    ("state", "wanted", "offered"),
    [
        (WorkerState.RUNNING, None, "quiet stop"),
        (WorkerState.RUNNING, Command.QUIET, "resume stop"),
        (WorkerState.RUNNING, Command.STOP, ""),
        (WorkerState.QUIET, None, "resume stop"),
        (WorkerState.QUIET, Command.RESUME, "quiet stop"),
        (WorkerState.STOPPING, None, ""),
        (WorkerState.LOST, None, ""),
    ],
)
def test_only_what_makes_sense_is_offered(state: WorkerState, wanted: Command | None, offered: str) -> None:
    page = page_of(info=sample.worker(state=state, wanted=wanted))

    assert list(page.commands) == offered.split()


def test_queues_that_would_be_left_alone_are_named() -> None:
    info = sample.worker(id="w1")

    assert page_of(info=info).sole_queues == [("mail", 0), ("media", 0)]
    assert page_of(info=info, others=(sample.worker("mail", id="w2"),)).sole_queues == [("media", 0)]


def test_a_kill_by_the_parent_does_not_blame_memory() -> None:
    info = sample.worker("mail", exit_status=137, last_log="process_killed: no heartbeat for 40 s")

    assert page_of(info=info).cause == "Killed by its parent process, because it stopped responding."


@pytest.mark.parametrize(("status", "cause"), [(3, "Exited with status 3"), (137, "out of memory"), (139, "SIGSEGV")])
async def test_crash_shows_cause_and_jobs_until_dismissed(
    operator: Visitor, store: Store, status: int, cause: str
) -> None:
    job_id = await running_worker(store)
    await operator.get("/console/workers")
    await operator.post("/console/workers/tester/dismiss")  # refused: it still runs
    await store.run(record_crash("here", 1, status, "<b>last words password=hunter2"))

    listed = (await operator.get("/console/workers")).text
    page = (await operator.get("/console/workers/tester")).text
    job_page = await operator.text(f"/console/jobs/{job_id}")
    await operator.post("/console/workers/tester/dismiss")

    assert cause in listed
    assert cause in job_page
    assert job_id in listed
    assert "0 of 0 slots busy 1 crashed" in words(listed)
    assert "&lt;b&gt;last words" in page
    assert "hunter2" not in page
    assert (await operator.get("/console/workers/tester")).status_code == 404


@pytest.mark.parametrize(
    ("query", "ids"),
    [
        (TableQuery(), "b a"),
        (TableQuery(sort="worker"), "a b"),
        (TableQuery(only="lost"), "a"),
        (TableQuery("mail"), "b"),
    ],
)
def test_workers_are_filtered_and_sorted(query: TableQuery, ids: str) -> None:
    workers = [sample.worker("pdf", id="a", host="a", state=WorkerState.LOST), sample.worker("mail", id="b", host="b")]

    assert [row.id for row in views.TABLE.page(workers, query).rows] == ids.split()


async def running_worker(store: Store, worker_id: str = "tester") -> str:
    """A worker that holds one job; the job's id."""
    claimed = await claim_job(store)
    job = ReportedJob(claimed.id, claimed.queue, claimed.type, claimed.fence, 1_700_000_000_000)
    report = msgspec.structs.replace(worker_report(worker_id), running=(job,), running_count=1)
    await store.run(register_worker(report))
    return claimed.id


async def test_the_page_shows_leases_and_facts(operator: Visitor, store: Store) -> None:
    job_id = await running_worker(store)

    page = (await operator.get("/console/workers/tester")).text

    assert f'href="/console/jobs/{job_id}"' in page
    assert "here:1 Active 1 of 4 slots busy" in words(page)
    assert 'href="/console/workers/tester"' in (await operator.get("/console/workers")).text
    assert "echo" in words(page)


async def test_a_lost_worker_names_the_jobs_it_died_with(operator: Visitor, store: Store, redis_url: str) -> None:
    await report_worker(store, RUN_ID)
    with raw_client(redis_url) as raw:
        raw.zadd(system_key("workers"), {RUN_ID: 1})
        before = words((await operator.get(f"/console/workers/{RUN_ID}")).text)
        claimed = await claim_job(store)
        raw.zadd(queue_key("default", "running"), {claimed.id: 1})
    await store.run(sweep_call("default"))

    after = await operator.get(f"/console/workers/{RUN_ID}")

    assert "Cause unknown" in before
    assert "Held when it crashed" in words(after.text)
    assert f'href="/console/jobs/{claimed.id}"' in after.text
    assert "No running jobs" not in before + words(after.text)


async def test_command_is_pending_until_the_next_heartbeat(operator: Visitor, store: Store) -> None:
    await report_worker(store, "w1")
    await operator.get("/console/workers/w1")

    answer = await operator.post("/console/workers/w1/quiet")

    assert answer.headers["location"] == "/console/workers/w1"
    page = words((await operator.get("/console/workers/w1")).text)
    assert "Asked here:1 to stop taking jobs." in page
    assert "Quiet requested" in page
    assert (await store.run(get_worker("w1"))).wanted is Command.QUIET
    await operator.post("/console/workers/w1/resume")
    assert (await store.run(get_worker("w1"))).wanted is Command.RESUME


async def test_a_stop_is_confirmed_first(operator: Visitor, store: Store) -> None:
    await running_worker(store)

    asked = words((await operator.get("/console/workers/tester/stop")).text)
    assert "It runs 1 job now" in asked
    assert "No other worker serves default" in asked
    assert (await store.run(get_worker("tester"))).wanted is None

    await operator.post("/console/workers/tester/stop", reason="an old version")
    assert (await store.run(get_worker("tester"))).wanted is Command.STOP
    again = words((await operator.get("/console/workers/tester/stop")).text)
    assert "already stopping" in again


@pytest.mark.parametrize("word", ["quiet", "resume", "stop", "dismiss"])
async def test_viewer_cannot_send_commands(visit: Callable[[Role], Any], store: Store, word: str) -> None:
    await report_worker(store, "w1")
    viewer: Visitor = await visit(Role.VIEWER)

    page = (await viewer.get("/console/workers/w1")).text
    answer = await viewer.post(f"/console/workers/w1/{word}")

    assert "/quiet" not in page
    assert "/stop" not in page
    assert answer.status_code == 403
    assert (await store.run(get_worker("w1"))).wanted is None


@pytest.mark.parametrize("worker_id", ["nobody", "w%201", "%F0%9F%90%9D", "x" * 300])
async def test_a_worker_that_is_not_there_is_a_page(operator: Visitor, worker_id: str) -> None:
    await operator.get("/console/workers")

    page = await operator.get(f"/console/workers/{worker_id}")
    told = await operator.post(f"/console/workers/{worker_id}/quiet")

    assert (page.status_code, told.status_code) == (404, 404)
    assert "No such worker" in words(page.text)


async def test_an_unusual_id_keeps_its_address(operator: Visitor, store: Store) -> None:
    await report_worker(store, "w 1&x=<b>é")

    page = (await operator.get("/console/workers/w%201%26x%3D%3Cb%3E%C3%A9")).text

    assert 'action="/console/workers/w%201%26x%3D%3Cb%3E%C3%A9/quiet"' in page
    assert "w 1&amp;x=&lt;b&gt;é" in page


async def test_a_slash_is_part_of_an_id(operator: Visitor, store: Store) -> None:
    await report_worker(store, "rack 1/node%2F2")
    address = "/console/workers/rack%201%2Fnode%252F2"

    assert f'href="{address}"' in (await operator.get("/console/workers")).text
    page = (await operator.get(address)).text
    answer = await operator.post(f"{address}/quiet")

    assert f'action="{address}/quiet"' in page
    assert answer.headers["location"] == address
    assert (await store.run(get_worker("rack 1/node%2F2"))).wanted is Command.QUIET


def test_restart_of_an_old_worker_does_not_make_its_release_the_newest() -> None:
    workers = [
        sample.worker("mail", id=name, release=name, started_ms=int(sample.ago(age).timestamp() * 1000))
        for name, age in (("new", 60), ("old", 1))
    ]

    page = views.worker_list(sample.snapshot(*workers), ([], [Release(sample.ago(900), "old")]), TableQuery())

    assert page.release == "new"


async def test_list_names_the_queues_without_a_worker(viewer: Visitor, store: Store) -> None:
    await store.run(enqueue_job(new_job("echo", queue="invoices")))

    text = await viewer.text("/console/workers")

    assert "No worker runs invoices. 1 job is waiting. Start a worker with --queues invoices" in text


async def test_advice_for_several_queues_gives_them_equal_weights(viewer: Visitor, store: Store) -> None:
    for queue in ("invoices", "invoices", "mail"):
        await store.run(enqueue_job(new_job("echo", queue=queue)))

    assert "Start a worker with --queues invoices=1,mail=1" in await viewer.text("/console/workers")


async def test_job_that_ended_since_the_last_heartbeat_is_not_listed(viewer: Visitor, store: Store) -> None:
    await store.run(
        register_worker(
            msgspec.structs.replace(worker_report("one"), running=(sample.run(RUN_ID, 1),), running_count=1)
        )
    )

    text = await viewer.text("/console/workers/one")

    assert "reported 1 job. Since then, 1 has ended." in text
    assert "Attempt" not in text


async def test_workers_of_an_older_leaseforge_are_marked(viewer, store):
    await report_worker(store, "new")
    assert "an older Leaseforge" not in await viewer.text("/console/workers")
    await store.run(register_worker(msgspec.structs.replace(worker_report("old"), version="1.0.0rc1", host="past")))

    text = await viewer.text("/console/workers?only=older")

    assert "1 worker runs an older Leaseforge. Version 1.0.0rc1 lacks later fixes" in text
    assert ("past:1 Older Leaseforge 1.0.0rc1" in text, "here:1" in text) == (True, False)


async def test_worker_of_all_queues_also_serves_one_that_it_has_not_found_yet(viewer, store):
    await store.run(register_worker(msgspec.structs.replace(worker_report("all"), has_all_queues=True)))
    await store.run(enqueue_job(new_job("echo", queue="brand-new")))

    for path in ("", "/queues", "/queues/brand-new", "/workers"):
        assert "No worker" not in await viewer.text(f"/console{path}")


async def test_jobs_show_their_arguments_and_the_worker_that_took_over(
    operator: Visitor, viewer: Visitor, store: Store, redis_url: str
) -> None:
    job_id = await running_worker(store)
    assert "echo a 1" in await operator.text("/console/workers/tester")
    assert f"echo {job_id[:8]}" in await viewer.text("/console/workers/tester")
    await store.run(record_crash("here", 1, 137, ""))
    with LiveQueue(redis_url, "default") as queue:
        queue.expire(job_id)
        queue.sweep()
        queue.claim(1, run_id="there-7-0123456789")

        assert re.search("echo a 1 .* Running on there:7", await operator.text("/console/workers"))
        assert f"echo {job_id[:8]}" in await viewer.text("/console/workers")
