"""Scripts are sent when the server does not know them, whatever made it forget."""

import threading

import pytest

from leaseforge.core.queries.jobs import job_call
from leaseforge.core.transitions.actions.queues import pause_queue
from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge.core.transitions.enqueue.calls import enqueue_job, enqueue_jobs
from leaseforge.model.validation import new_job
from tests.engine.store.any_store import AnyStore
from tests.support.live_queue import LEASE_MS, LiveQueue

pytestmark = pytest.mark.slow


async def test_a_flush_between_calls_is_not_noticed(door: AnyStore, live_queue: LiveQueue) -> None:
    for number in range(3):
        live_queue.raw.script_flush()
        await door.run(enqueue_job(new_job("work", queue=live_queue.name)))
        live_queue.raw.script_flush()
        answer = await door.run(exchange_call(live_queue.name, run_id="w1", number=number, lease_ms=LEASE_MS, want=1))
        assert len(answer.claimed) == 1


async def test_calls_sent_together_may_all_be_unknown_or_some(door: AnyStore, live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(3)
    look_ups = [job_call(live_queue.name, job_id) for job_id in ids]
    live_queue.raw.script_flush()

    assert [job and job.id for job in await door.run_many(look_ups)] == ids

    live_queue.raw.script_flush()
    live_queue.raw.script_load(look_ups[0].script.text)
    mixed = [look_ups[0], next(pause_queue(live_queue.name)), look_ups[1]]
    answers = await door.run_many(mixed)  # type: ignore[arg-type]  # calls of two kinds on purpose
    assert [getattr(answers[0], "id", None), str(answers[1]), getattr(answers[2], "id", None)] == [ids[0], "ok", ids[1]]


@pytest.mark.one_server
async def test_a_pipeline_of_an_unknown_script_stays_a_pipeline(door: AnyStore, live_queue: LiveQueue) -> None:
    look_ups = [job_call(live_queue.name, job_id) for job_id in live_queue.add_many(100)]
    live_queue.raw.script_flush()
    live_queue.raw.config_resetstat()

    assert [bool(job) for job in await door.run_many(look_ups)] == [True] * 100
    assert live_queue.raw.info("stats")["total_reads_processed"] < len(look_ups) / 2


async def test_flushes_in_the_middle_of_everything_lose_and_double_nothing(
    door: AnyStore, live_queue: LiveQueue
) -> None:
    stop = threading.Event()

    def flush() -> None:
        with LiveQueue(live_queue.url) as other:
            while not stop.wait(0.002):
                other.raw.script_flush()

    flushing = threading.Thread(target=flush)
    flushing.start()
    try:
        calls = [next(enqueue_job(new_job("work", queue=live_queue.name))) for _ in range(20)]
        await door.run_many(calls)  # type: ignore[arg-type]
        for number in range(20):
            await door.run(enqueue_jobs([new_job("work", queue=live_queue.name) for _ in range(5)]))
            await door.run(exchange_call(live_queue.name, run_id="w1", number=number, lease_ms=LEASE_MS, want=4))
    finally:
        stop.set()
        flushing.join()

    assert live_queue.count("enqueued") == 100
    assert live_queue.count("claimed") == 80
    assert len(live_queue.ready()) == 20


async def test_more_calls_than_one_pipeline_takes_answer_in_order(door: AnyStore, live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(520)

    found = await door.run_many([job_call(live_queue.name, job_id) for job_id in ids])

    assert [job and job.id for job in found] == ids
    assert await door.run_many([]) == []
