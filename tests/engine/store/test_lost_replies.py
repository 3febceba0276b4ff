"""Every call repeated because its reply was lost: nothing happens twice, and nothing is lost."""

from collections.abc import Awaitable, Callable

import pytest

from leaseforge.core.queries.error_groups import list_error_groups
from leaseforge.core.queries.queues import get_queue, list_queue_names
from leaseforge.core.transitions.actions.jobs import delete_job, retry_job
from leaseforge.core.transitions.actions.mark_error_known import mark_error_known
from leaseforge.core.transitions.actions.queues import pause_queue, purge_queue, resume_queue
from leaseforge.core.transitions.claim.exchange import exchange_call, put_wake_token_call, withdraw_claim_call
from leaseforge.core.transitions.claim.leases import renew_call
from leaseforge.core.transitions.enqueue.calls import enqueue_job, enqueue_jobs, preview_enqueue, read_receipts
from leaseforge.core.transitions.outbox.batch_reports import report_batches
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.core.transitions.sweep.calls import check_idle_call, sweep_call
from leaseforge.core.transitions.sweep.trimming import NOTHING_DROPPED, take_dropped_call
from leaseforge.features.batches.producer import create_batch
from leaseforge.features.schedules import actions as schedules
from leaseforge.features.workers.queries import list_workers
from leaseforge.features.workers.registration import deregister_worker, register_worker
from leaseforge.model.jobs import Members
from leaseforge.model.keys import LAYOUT_VERSION
from leaseforge.model.schedule import Schedule
from leaseforge.model.states import JobState, ResultCode
from leaseforge.model.validation import new_job
from leaseforge.store.call import take_wake_tokens_call
from leaseforge.store.server_check import layout_call
from tests.engine.store.any_store import AnyStore, open_store
from tests.engine.store.lost_reply_scenarios import SCENARIOS as LATER_SCENARIOS
from tests.support.live_queue import LEASE_MS, LiveQueue
from tests.support.proxy import Proxy, first_tries
from tests.support.sample_calls import PARTS, REPORT, sample_calls

Scenario = Callable[[AnyStore, LiveQueue], Awaitable[None]]


async def enqueue(door: AnyStore, live_queue: LiveQueue) -> None:
    jobs = [new_job("work", queue=live_queue.name, delay_ms=place % 2 * 60_000) for place in range(6)]

    stored = await door.run(enqueue_jobs(jobs))

    assert [one.id for one in stored] == [job.id for job in jobs]
    assert {one.answer for one in stored} == {ResultCode.DUPLICATE}
    assert live_queue.count("enqueued") == 6
    assert await door.run(list_queue_names()) == [live_queue.name]


async def preview(door: AnyStore, live_queue: LiveQueue) -> None:
    answer = await door.run(preview_enqueue([new_job("work", queue=live_queue.name, idempotency_key="once")]))

    assert (answer.answer, live_queue.ready()) == (ResultCode.CREATED, [])


async def receipt(door: AnyStore, live_queue: LiveQueue) -> None:
    job = new_job("work", queue=live_queue.name)
    job.receipt = "first"

    stored = await door.run(enqueue_job(job))
    answers = await door.run(read_receipts([job]))

    assert (stored.answer, answers["first"].enqueued, live_queue.ready()) == (ResultCode.CREATED, stored, [job.id])


async def enqueue_plain(door: AnyStore, live_queue: LiveQueue) -> None:
    first, jobs = live_queue.add(), [new_job("work", queue=live_queue.name) for _ in range(3)]

    stored = await door.run(enqueue_jobs(jobs))

    assert {one.answer for one in stored} == {ResultCode.DUPLICATE}
    assert live_queue.ready() == [first, *(job.id for job in jobs)]
    assert live_queue.count("enqueued") == 4


async def enqueue_by_key(door: AnyStore, live_queue: LiveQueue) -> None:
    job = new_job("work", queue=live_queue.name, idempotency_key="k")

    stored = await door.run(enqueue_job(job))

    assert (stored.id, stored.answer) == (job.id, ResultCode.DUPLICATE)
    assert live_queue.ready() == [job.id]


async def exchange(door: AnyStore, live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(6)
    claimed = live_queue.claim(4)
    outcomes = (Outcome.COMPLETE, Outcome.FAIL, Outcome.RELEASE, Outcome.CANCELLED)
    settlements = [
        Settlement(job.id, job.token, outcome, result=b"out", error_kind="Broken", delay_ms=60_000)
        for job, outcome in zip(claimed, outcomes, strict=True)
    ]

    answer = await door.run(
        exchange_call(live_queue.name, run_id="w1", number=99, lease_ms=LEASE_MS, want=2, settlements=settlements)
    )

    assert answer.settled == (ResultCode.ALREADY_DONE,) * 4
    assert answer.status is ResultCode.ALREADY_DONE
    assert [job.id for job in answer.claimed] == [ids[2], ids[4]]
    assert [job.attempt for job in answer.claimed] == [2, 1]
    assert [live_queue.job(job_id).failures for job_id in ids] == [0, 1, 0, 0, 0, 0]
    assert (live_queue.count("claimed"), live_queue.count("completed"), live_queue.count("released")) == (6, 1, 1)


async def renew(door: AnyStore, live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.expire(job_id)

    with live_queue.unchanged(but_leases=True):
        held = [(job_id, claimed.token)]
        assert await door.run(renew_call(live_queue.name, lease_ms=LEASE_MS, leases=held)) == (ResultCode.OK,)


async def check_idle(door: AnyStore, live_queue: LiveQueue) -> None:
    live_queue.raw.hset(live_queue.key("meta"), "rolled", live_queue.now_ms() // 10_000)
    live_queue.raw.hset(live_queue.key("meta"), "full_sweep_at", live_queue.now_ms())
    assert await door.run(check_idle_call(live_queue.name))


async def withdraw_claim(door: AnyStore, live_queue: LiveQueue) -> None:
    live_queue.add()
    assert await door.run(withdraw_claim_call(live_queue.name, run_id="w1", number=1, lease_ms=LEASE_MS, lane=2))
    assert live_queue.claim(number=1, lane=2) == ()


async def put_wake_token(door: AnyStore, live_queue: LiveQueue) -> None:
    await door.run(put_wake_token_call(live_queue.name))
    assert [live_queue.take_wake_token() for _ in range(2)] == [True, False]


async def take_wake_tokens(door: AnyStore, live_queue: LiveQueue) -> None:
    live_queue.add()
    assert await door.run(take_wake_tokens_call([live_queue.name])) == {}  # so a worker asks the queue after an error
    live_queue.sweep()
    assert live_queue.take_wake_token()


async def take_dropped(door: AnyStore, live_queue: LiveQueue) -> None:
    live_queue.raw.hset(live_queue.key("meta"), "details_dropped", 3)
    assert await door.run(take_dropped_call(live_queue.name)) == NOTHING_DROPPED, "no report is logged twice"


async def tick(door: AnyStore, live_queue: LiveQueue) -> None:
    lost, completed = live_queue.add_many(2)
    claimed = live_queue.claim(2)
    live_queue.settle(claimed[1], Outcome.COMPLETE)
    live_queue.age("completed", [completed], 10 * 86_400_000)
    scheduled = live_queue.add(delay_ms=60_000)
    live_queue.make_due(scheduled)
    live_queue.expire(lost)

    await door.run(sweep_call(live_queue.name))

    assert live_queue.job(lost).recoveries == 1
    assert live_queue.ready() == [lost, scheduled]
    assert (live_queue.count("recovered"), live_queue.count("promoted"), live_queue.count("trimmed")) == (1, 1, 1)


async def batch(door: AnyStore, live_queue: LiveQueue) -> None:
    members = [new_job("work", queue=queue) for queue in (live_queue.name, "other")]

    then = await door.run(create_batch(members, new_job("then", queue=live_queue.name)))
    await door.run(report_batches("other"))

    assert live_queue.job(then.id).members == Members(open=2)


async def schedule(door: AnyStore, live_queue: LiveQueue) -> None:
    when = Schedule("0 3 1 1 *", overlap="allow")
    await door.run(schedules.save_schedule("yearly", new_job("work", queue=live_queue.name), when))

    run = await door.run(schedules.run_schedule("yearly"))
    skipped = await door.run(schedules.skip_next_run("yearly"))
    await door.run(schedules.delete_schedule("yearly"))

    assert live_queue.ready() == [run.job_id]
    assert skipped.next_run_at == when.next_runs()[1]
    assert live_queue.run(schedules.list_schedules()).total == 0


async def mark_known(door: AnyStore, live_queue: LiveQueue) -> None:
    live_queue.kill(live_queue.add())
    [group] = live_queue.run(list_error_groups(live_queue.name)).items

    await door.run(mark_error_known(live_queue.name, group.key))

    assert not live_queue.run(list_error_groups(live_queue.name)).items[0].is_new


async def pause_and_resume(door: AnyStore, live_queue: LiveQueue) -> None:
    live_queue.add()

    assert await door.run(pause_queue(live_queue.name)) is ResultCode.ALREADY_DONE
    assert live_queue.claim(1) == ()
    assert await door.run(resume_queue(live_queue.name)) is ResultCode.ALREADY_DONE
    assert len(live_queue.claim(1)) == 1


async def purge(door: AnyStore, live_queue: LiveQueue) -> None:
    live_queue.add_many(250)
    info = await door.run(get_queue(live_queue.name))
    later = live_queue.add()

    await door.run(purge_queue(live_queue.name, sequence=info.sequence, as_of_ms=info.as_of_ms))

    assert live_queue.ready() == [later]
    assert live_queue.count("purged") == 250


async def retry(door: AnyStore, live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    live_queue.kill(job_id)

    assert await door.run(retry_job(job_id, action_id="op", payload=b"new")) is ResultCode.ALREADY_DONE

    job = live_queue.job(job_id)
    assert (job.state, job.replays, job.payload) == (JobState.READY, 1, b"new")


async def delete(door: AnyStore, live_queue: LiveQueue) -> None:
    job_id = live_queue.add()

    assert await door.run(delete_job(job_id)) is ResultCode.ALREADY_DONE

    assert live_queue.count("deleted") == 1


async def register_and_leave(door: AnyStore, live_queue: LiveQueue) -> None:
    assert (await door.run(register_worker(REPORT))).consumers == {"line": 1, "other": 1}
    assert [worker.id for worker in (await door.run(list_workers())).items] == ["w1"]
    await door.run(deregister_worker("w1", REPORT.queues))
    assert (await door.run(list_workers())).items == ()


async def check(door: AnyStore, live_queue: LiveQueue) -> None:
    await door.run(layout_call())
    assert live_queue.raw.get("lf:{sys}:schema") == b"%d" % LAYOUT_VERSION


SCENARIOS: dict[Scenario, set[str]] = {
    enqueue: {"register_queue", "enqueue"},
    enqueue_plain: {"enqueue_plain"},
    preview: {"preview_enqueue"},
    receipt: {"enqueue"},
    enqueue_by_key: {"register_queue", "enqueue"},
    exchange: {"exchange"},
    renew: {"renew"},
    withdraw_claim: {"withdraw_claim"},
    put_wake_token: {"put_wake_token"},
    check_idle: {"check_idle"},
    take_wake_tokens: {"take_wake_tokens"},
    take_dropped: {"take_dropped"},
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


@pytest.mark.slow
@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario.__name__)
async def test_a_call_whose_reply_was_lost_is_safe_to_repeat(
    kind: str, scenario: Scenario, live_queue: LiveQueue, proxy: Proxy
) -> None:
    for call in sample_calls().values():  # a lost NOSCRIPT would be no lost reply
        live_queue.raw.script_load(call.script.text)
    door = open_store(kind, proxy.url(live_queue.url))
    proxy.loses = first_tries()

    await scenario(door, live_queue)

    assert proxy.lost >= len(SCENARIOS[scenario])
    await door.aclose()


def test_every_script_that_writes_loses_its_reply_here() -> None:
    writing = {name for name, call in sample_calls().items() if "no-writes" not in call.script.header.flags}

    assert set().union(*SCENARIOS.values()) == writing - PARTS


async def test_calls_sent_together_survive_the_loss_of_all_their_replies(
    kind: str, live_queue: LiveQueue, proxy: Proxy
) -> None:
    live_queue.add()
    claimed = live_queue.claim_one()
    door = open_store(kind, proxy.url(live_queue.url))
    proxy.loses = first_tries()
    call = exchange_call(
        live_queue.name,
        run_id="w1",
        number=99,
        lease_ms=LEASE_MS,
        want=0,
        settlements=[Settlement(claimed.id, claimed.token, Outcome.FAIL, error_kind="Broken", delay_ms=60_000)],
    )

    await door.run_many([call, call, call])

    assert live_queue.job(claimed.id).failures == 1
    assert proxy.lost >= 2
    await door.aclose()
