"""Every call repeated because its reply was lost: nothing happens twice, and nothing is lost."""

from collections.abc import Awaitable, Callable

import pytest

from leaseforge.batches.producer import create_batch
from leaseforge.batches.reports import report_batches
from leaseforge.jobs import JobState, Members, ResultCode
from leaseforge.queries.error_groups import list_error_groups
from leaseforge.queries.queues import get_queue, list_queue_names
from leaseforge.schedules import actions as schedules
from leaseforge.schedules.timing import Schedule
from leaseforge.store.keys import LAYOUT_VERSION
from leaseforge.store.server_check import layout_call
from leaseforge.transitions.enqueue import enqueue_job, enqueue_jobs
from leaseforge.transitions.mark_error_known import mark_error_known
from leaseforge.transitions.operator import delete_job, pause_queue, purge_queue, resume_queue, retry_job
from leaseforge.transitions.worker import Outcome, Settlement, check_idle_call, exchange_call, renew_call, sweep_call
from leaseforge.validation import new_job
from leaseforge.workers.queries import list_workers
from leaseforge.workers.registration import deregister_worker, register_worker
from tests.engine.store.any_store import AnyStore, open_store
from tests.engine.store.lost_reply_scenarios import SCENARIOS as LATER_SCENARIOS
from tests.support.live_queue import LEASE_MS, LiveQueue
from tests.support.proxy import Proxy, first_tries
from tests.support.sample_calls import PARTS, REPORT, sample_calls

Scenario = Callable[[AnyStore, LiveQueue], Awaitable[None]]


async def enqueue(door: AnyStore, line: LiveQueue) -> None:
    jobs = [new_job("work", queue=line.name, delay_ms=place % 2 * 60_000) for place in range(6)]

    stored = await door.run(enqueue_jobs(jobs))

    assert [one.id for one in stored] == [job.id for job in jobs]
    assert {one.answer for one in stored} == {ResultCode.DUPLICATE}
    assert line.count("enqueued") == 6
    assert await door.run(list_queue_names()) == [line.name]


async def enqueue_plain(door: AnyStore, line: LiveQueue) -> None:
    first, jobs = line.add(), [new_job("work", queue=line.name) for _ in range(3)]

    stored = await door.run(enqueue_jobs(jobs))

    assert {one.answer for one in stored} == {ResultCode.DUPLICATE}
    assert line.ready() == [first, *(job.id for job in jobs)]
    assert line.count("enqueued") == 4


async def enqueue_by_key(door: AnyStore, line: LiveQueue) -> None:
    job = new_job("work", queue=line.name, idempotency_key="k")

    stored = await door.run(enqueue_job(job))

    assert (stored.id, stored.answer) == (job.id, ResultCode.DUPLICATE)
    assert line.ready() == [job.id]


async def exchange(door: AnyStore, line: LiveQueue) -> None:
    ids = line.add_many(6)
    claimed = line.claim(4)
    outcomes = (Outcome.COMPLETE, Outcome.FAIL, Outcome.RELEASE, Outcome.CANCELLED)
    settlements = [
        Settlement(job.id, job.token, outcome, result=b"out", error_kind="Broken", delay_ms=60_000)
        for job, outcome in zip(claimed, outcomes, strict=True)
    ]

    answer = await door.run(
        exchange_call(line.name, run_id="w1", number=99, lease_ms=LEASE_MS, want=2, settlements=settlements)
    )

    assert answer.settled == (ResultCode.ALREADY_DONE,) * 4
    assert answer.status is ResultCode.ALREADY_DONE
    assert [job.id for job in answer.claimed] == [ids[2], ids[4]]
    assert [job.attempt for job in answer.claimed] == [2, 1]
    assert [line.job(job_id).failures for job_id in ids] == [0, 1, 0, 0, 0, 0]
    assert (line.count("claimed"), line.count("completed"), line.count("released")) == (6, 1, 1)


async def renew(door: AnyStore, line: LiveQueue) -> None:
    job_id = line.add()
    claimed = line.claim_one()
    line.expire(job_id)

    with line.unchanged(but_leases=True):
        held = [(job_id, claimed.token)]
        assert await door.run(renew_call(line.name, lease_ms=LEASE_MS, leases=held)) == (ResultCode.OK,)


async def check_idle(door: AnyStore, line: LiveQueue) -> None:
    line.raw.hset(line.key("meta"), "rolled", line.now_ms() // 10_000)
    assert await door.run(check_idle_call(line.name))


async def tick(door: AnyStore, line: LiveQueue) -> None:
    lost, completed = line.add_many(2)
    claimed = line.claim(2)
    line.settle(claimed[1], Outcome.COMPLETE)
    line.age("completed", [completed], 10 * 86_400_000)
    scheduled = line.add(delay_ms=60_000)
    line.make_due(scheduled)
    line.expire(lost)

    await door.run(sweep_call(line.name))

    assert line.job(lost).recoveries == 1
    assert line.ready() == [lost, scheduled]
    assert (line.count("recovered"), line.count("promoted"), line.count("trimmed")) == (1, 1, 1)


async def batch(door: AnyStore, line: LiveQueue) -> None:
    members = [new_job("work", queue=queue) for queue in (line.name, "other")]

    then = await door.run(create_batch(members, new_job("then", queue=line.name)))
    await door.run(report_batches("other"))

    assert line.job(then.id).members == Members(open=2)


async def schedule(door: AnyStore, line: LiveQueue) -> None:
    when = Schedule("0 3 1 1 *", overlap="allow")
    await door.run(schedules.save_schedule("yearly", new_job("work", queue=line.name), when))

    run = await door.run(schedules.run_schedule("yearly"))
    skipped = await door.run(schedules.skip_next_run("yearly"))
    await door.run(schedules.delete_schedule("yearly"))

    assert line.ready() == [run.job_id]
    assert skipped.next_run_at == when.next_runs()[1]
    assert line.run(schedules.list_schedules()).total == 0


async def mark_known(door: AnyStore, line: LiveQueue) -> None:
    line.kill(line.add())
    [group] = line.run(list_error_groups(line.name)).items

    await door.run(mark_error_known(line.name, group.key))

    assert not line.run(list_error_groups(line.name)).items[0].is_new


async def pause_and_resume(door: AnyStore, line: LiveQueue) -> None:
    line.add()

    assert await door.run(pause_queue(line.name)) is ResultCode.ALREADY_DONE
    assert line.claim(1) == ()
    assert await door.run(resume_queue(line.name)) is ResultCode.ALREADY_DONE
    assert len(line.claim(1)) == 1


async def purge(door: AnyStore, line: LiveQueue) -> None:
    line.add_many(250)
    info = await door.run(get_queue(line.name))
    later = line.add()

    await door.run(purge_queue(line.name, sequence=info.sequence, as_of_ms=info.as_of_ms))

    assert line.ready() == [later]
    assert line.count("purged") == 250


async def retry(door: AnyStore, line: LiveQueue) -> None:
    job_id = line.add()
    line.kill(job_id)

    assert await door.run(retry_job(job_id, action_id="op", payload=b"new")) is ResultCode.ALREADY_DONE

    job = line.job(job_id)
    assert (job.state, job.replays, job.payload) == (JobState.READY, 1, b"new")


async def delete(door: AnyStore, line: LiveQueue) -> None:
    job_id = line.add()

    assert await door.run(delete_job(job_id)) is ResultCode.ALREADY_DONE

    assert line.count("deleted") == 1


async def register_and_leave(door: AnyStore, line: LiveQueue) -> None:
    assert (await door.run(register_worker(REPORT))).consumers == {"line": 1, "other": 1}
    assert [worker.id for worker in (await door.run(list_workers())).items] == ["w1"]
    await door.run(deregister_worker("w1", REPORT.queues))
    assert (await door.run(list_workers())).items == ()


async def check(door: AnyStore, line: LiveQueue) -> None:
    await door.run(layout_call())
    assert line.raw.get("lf:{sys}:schema") == b"%d" % LAYOUT_VERSION


SCENARIOS: dict[Scenario, set[str]] = {
    enqueue: {"register_queue", "enqueue"},
    enqueue_plain: {"enqueue_plain"},
    enqueue_by_key: {"register_queue", "enqueue"},
    exchange: {"exchange"},
    renew: {"renew"},
    check_idle: {"check_idle"},
    tick: {"sweep"},
    batch: {"start_batch", "add_members", "set_batch_producer", "receive_reports", "mark_reported"},
    schedule: {"write_schedule", "fire_schedule", "delete_schedule"},
    mark_known: {"mark_error_known"},
    pause_and_resume: {"pause", "resume"},
    purge: {"purge"},
    retry: {"retry"},
    delete: {"delete"},
    register_and_leave: {"register_worker", "deregister_worker"},
    check: {"layout_version"},
    **LATER_SCENARIOS,
}


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario.__name__)
async def test_a_call_whose_reply_was_lost_is_safe_to_repeat(
    kind: str, scenario: Scenario, line: LiveQueue, proxy: Proxy
) -> None:
    for call in sample_calls().values():  # a lost NOSCRIPT would be no lost reply
        line.raw.script_load(call.script.text)
    door = open_store(kind, proxy.url(line.url))
    proxy.loses = first_tries()

    await scenario(door, line)

    assert proxy.lost >= len(SCENARIOS[scenario])
    await door.aclose()


def test_every_script_that_writes_loses_its_reply_here() -> None:
    writing = {name for name, call in sample_calls().items() if call.script.header.flags != "no-writes"}

    assert set().union(*SCENARIOS.values()) == writing - PARTS


async def test_calls_sent_together_survive_the_loss_of_all_their_replies(
    kind: str, line: LiveQueue, proxy: Proxy
) -> None:
    line.add()
    claimed = line.claim_one()
    door = open_store(kind, proxy.url(line.url))
    proxy.loses = first_tries()
    call = exchange_call(
        line.name,
        run_id="w1",
        number=99,
        lease_ms=LEASE_MS,
        want=0,
        settlements=[Settlement(claimed.id, claimed.token, Outcome.FAIL, error_kind="Broken", delay_ms=60_000)],
    )

    await door.run_many([call, call, call])

    assert line.job(claimed.id).failures == 1
    assert proxy.lost >= 2
    await door.aclose()
