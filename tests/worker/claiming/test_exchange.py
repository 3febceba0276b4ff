"""The claim loop of a queue: when it calls Redis, what a call carries, lost replies and faults."""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from typing import Any

import pytest

from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.core.transitions.sweep.calls import SweepResult, sweep_call
from leaseforge.model.errors import ScriptFault, StoreUnavailable
from leaseforge.model.job_request import NewJob
from leaseforge.model.retry_policy import Retry, revision_of
from leaseforge.model.states import JobState, ResultCode
from leaseforge.model.validation import new_job
from leaseforge.store.call import Call
from leaseforge_worker.claiming import loop as loop_module
from leaseforge_worker.claiming.loop import LANES, ClaimLoop, take_batch
from leaseforge_worker.claiming.poller import TokenPoller
from leaseforge_worker.claiming.recorder import JobRecorder
from leaseforge_worker.jobs.claimed_jobs import ClaimedJobs
from leaseforge_worker.jobs.job import ClaimedJob
from leaseforge_worker.jobs.settlements import SettlementQueues
from leaseforge_worker.monitoring.monitor import Monitor
from leaseforge_worker.queue_order import QueueSelection
from leaseforge_worker.running.slots import Slots
from leaseforge_worker.runtime.periodic import end_tasks
from tests.support.waiting import PATIENCE_S, eventually
from tests.worker.builders import Clock, ManualAttempts, ScriptedStore, claimed, claimed_job, exchanged

SWEPT = SweepResult(0, 0, 0, 0, None, False)
COMPLETED = [JobState.COMPLETED]
ARGUMENTS_PER_SETTLEMENT = 6
BACKLOG = 10_000


class ClaimHarness:
    """Claim loops over scripted stores, and slots whose attempts a test ends by hand."""

    def __init__(
        self,
        *answers: Any,
        slots: int = 2,
        queues: tuple[str, ...] = ("default",),
        weights: dict[str, int] | None = None,
        first_sweep: Call[SweepResult] | None = None,
    ) -> None:
        self.clock = Clock()
        self.store = ScriptedStore(*answers)
        self.jobs = ClaimedJobs()
        self.monitor = Monitor(self.clock)
        self.started: list[ClaimedJob] = []
        self.forwarded: list[str] = []
        self.slots = Slots(
            count=slots,
            batch_size=200,
            selection=QueueSelection(queues, weights),
            claimed_jobs=self.jobs,
            give_back=self._refuse,
            clock=self.clock,
        )
        self.attempts = ManualAttempts(self.slots, self.started.append)
        self.settlements = SettlementQueues(self.jobs)
        self.poller = TokenPoller(store=self.store, slots=self.slots, wake=lambda queue: None, clock=self.clock)
        self.loop = self.add_loop(queues[0], self.store, first_sweep)

    def add_loop(self, queue: str, store: ScriptedStore, first_sweep: Call[SweepResult] | None = None) -> ClaimLoop:
        return ClaimLoop(
            queue,
            run_id="run",
            lease_ms=10_000,
            store=store,
            slots=self.slots,
            poller=self.poller,
            claimed_jobs=self.jobs,
            attempts=self.attempts,
            settlements=self.settlements,
            recorder=JobRecorder(self.monitor),
            monitor=self.monitor,
            forward=self.forwarded.append,
            first_sweep=first_sweep,
        )

    def _refuse(self, jobs: Sequence[ClaimedJob]) -> None:
        raise AssertionError(f"{len(jobs)} jobs given back")

    def end(self, one: ClaimedJob, *, result: bytes = b"", follow_ups: tuple[NewJob, ...] = ()) -> None:
        """Completes the attempt."""
        one.ended = True
        one.settlement = Settlement(one.claim.id, one.claim.token, Outcome.COMPLETE, result, follow_ups=follow_ups)
        self.slots.free(one)
        self.attempts.start_waiting()
        self.settlements.add(one, self.slots.buffered)

    def settled_ids(self, index: int) -> list[Any]:
        return list(self.store.calls[index].rest[::ARGUMENTS_PER_SETTLEMENT])


@pytest.fixture
async def make_harness() -> AsyncIterator[Callable[..., ClaimHarness]]:
    harnesses: list[ClaimHarness] = []
    tasks: list[asyncio.Task[None]] = []

    def make(*answers: Any, running: bool = True, **options: Any) -> ClaimHarness:
        harnesses.append(ClaimHarness(*answers, **options))
        if running:
            tasks.append(asyncio.create_task(harnesses[-1].loop.run()))
        return harnesses[-1]

    yield make
    for task in tasks:
        task.cancel()
    ends = await asyncio.gather(*tasks, return_exceptions=True)
    for one in harnesses:
        one.slots.close()
    assert [end for end in ends if isinstance(end, Exception)] == []


async def test_a_new_queue_is_claimed_from_at_once_for_the_free_slots(
    make_harness: Callable[..., ClaimHarness],
) -> None:
    job = claimed()
    harness = make_harness(exchanged(job))

    await eventually(lambda: harness.started)

    assert harness.store.arguments(0) == {"run_id": "run", "number": 1, "lease_ms": 10_000, "want": 2, "needs_token": 0}
    assert harness.started[0].claim is job
    assert harness.monitor.metrics.claimed == 1


async def test_a_queue_is_swept_once_before_the_first_claim_from_it(make_harness: Callable[..., ClaimHarness]) -> None:
    harness = make_harness(StoreUnavailable("away"), SWEPT, exchanged(claimed()), first_sweep=sweep_call("default"))
    await eventually(lambda: harness.started)

    assert [call.script.name for call in harness.store.calls] == ["sweep", "sweep", "exchange"]


async def test_a_failed_first_sweep_does_not_prevent_claims(make_harness: Callable[..., ClaimHarness]) -> None:
    harness = make_harness(ScriptFault("WRONGTYPE"), exchanged(claimed()), first_sweep=sweep_call("default"))
    await eventually(lambda: harness.started)

    assert [call.script.name for call in harness.store.calls] == ["sweep", "exchange"]


async def test_an_empty_claim_lets_the_worker_wait_and_asks_no_more(make_harness: Callable[..., ClaimHarness]) -> None:
    harness = make_harness(exchanged())

    await asyncio.wait_for(harness.slots.idle.wait(), PATIENCE_S)

    assert len(harness.store.calls) == 1


async def test_a_single_job_is_settled_at_once_by_a_call_that_also_claims(
    make_harness: Callable[..., ClaimHarness],
) -> None:
    harness = make_harness(exchanged(claimed()), exchanged(states=COMPLETED))
    await eventually(lambda: harness.started)

    harness.end(harness.started[0])
    await eventually(lambda: len(harness.store.calls) == 2 and not len(harness.jobs))

    assert harness.store.arguments(1)["want"] == 2
    assert harness.store.arguments(1)["number"] == 2
    assert harness.settled_ids(1) == [harness.started[0].claim.id]
    assert harness.monitor.metrics.settled == {"completed": 1}


async def test_attempts_that_end_during_a_call_are_settled_by_the_next(
    make_harness: Callable[..., ClaimHarness],
) -> None:
    harness = make_harness(
        exchanged(*[claimed() for _ in range(4)]), exchanged(states=COMPLETED), exchanged(states=COMPLETED * 3), slots=4
    )
    await eventually(lambda: len(harness.started) == 4)

    harness.store.gate.clear()
    harness.end(harness.started[0])
    await eventually(lambda: len(harness.store.calls) == 2)
    for one in harness.started[1:]:
        harness.end(one)
    harness.store.gate.set()
    await eventually(lambda: not len(harness.jobs))

    assert harness.settled_ids(2) == [one.claim.id for one in harness.started[1:]]
    assert harness.loop.unsettled == 0


async def turn_event_loop() -> None:
    for _ in range(20):
        await asyncio.sleep(0)


@pytest.mark.parametrize("jobs", [3, 100])
async def test_during_a_backlog_one_call_settles_attempts_that_end_apart(make_harness, monkeypatch, jobs):
    monkeypatch.setattr(loop_module, "SETTLEMENT_DELAY_S", 3600)
    harness = make_harness(
        exchanged(*[claimed() for _ in range(jobs + 1)]), exchanged(states=COMPLETED * jobs), slots=1
    )
    await eventually(lambda: harness.started)

    for number in range(jobs):
        assert len(harness.store.calls) == 1
        harness.end(harness.started[number])
        await turn_event_loop()

    assert harness.settled_ids(1) == [one.claim.id for one in harness.started[:jobs]]


async def test_a_settlement_does_not_wait_for_the_end_of_a_slow_job_behind_it(make_harness):
    harness = make_harness(exchanged(*[claimed() for _ in range(100)]), exchanged(states=COMPLETED), slots=1)
    await eventually(lambda: harness.started)

    harness.end(harness.started[0])

    await eventually(lambda: harness.monitor.metrics.settled == {"completed": 1})


async def test_a_settlement_does_not_wait_for_the_backlog_of_another_queue(make_harness, monkeypatch):
    monkeypatch.setattr(loop_module, "SETTLEMENT_DELAY_S", 3600)
    harness = make_harness(exchanged(claimed()), exchanged(states=COMPLETED), slots=1, queues=("default", "other"))
    await eventually(lambda: harness.started)
    other = harness.add_loop("other", ScriptedStore(exchanged(*[claimed(queue="other") for _ in range(100)])))
    other.wake()
    await other.run_once()
    assert harness.slots.buffered == 100

    harness.end(harness.started[0])
    await turn_event_loop()

    assert harness.settled_ids(1) == [harness.started[0].claim.id]


async def test_a_wake_token_leads_to_a_claim(make_harness: Callable[..., ClaimHarness]) -> None:
    harness = make_harness(exchanged(), exchanged(claimed()))
    await asyncio.wait_for(harness.slots.idle.wait(), PATIENCE_S)

    harness.loop.wake()
    await eventually(lambda: harness.started)

    assert harness.store.arguments(1)["want"] == 2


async def test_a_wake_token_without_a_free_slot_is_passed_on_by_claiming_nothing(
    make_harness: Callable[..., ClaimHarness],
) -> None:
    harness = make_harness(exchanged(claimed(), claimed()), exchanged(more=BACKLOG))
    await eventually(lambda: len(harness.started) == 2)

    harness.loop.wake()
    await eventually(lambda: len(harness.store.calls) == 2 and not harness.loop.owes_wakeup)

    assert harness.store.arguments(1)["want"] == 0


async def test_a_paused_queue_is_not_asked_again_until_it_wakes(make_harness: Callable[..., ClaimHarness]) -> None:
    harness = make_harness(exchanged(status=ResultCode.PAUSED))

    await asyncio.wait_for(harness.slots.idle.wait(), PATIENCE_S)

    assert len(harness.store.calls) == 1


async def test_a_rate_limited_queue_is_asked_again_after_its_wait(make_harness: Callable[..., ClaimHarness]) -> None:
    harness = make_harness(exchanged(wait_ms=5), exchanged(claimed()))

    await eventually(lambda: harness.started)

    assert len(harness.store.calls) == 2


async def test_a_full_worker_wakes_the_others_when_the_rate_allows_the_next_job(make_harness) -> None:
    harness = make_harness(exchanged(claimed(), claimed(), wait_ms=5), exchanged(more=BACKLOG))

    await eventually(lambda: len(harness.store.calls) == 2)

    assert harness.store.arguments(1)["want"] == 0  # Redis then puts a wake token


async def test_a_second_rate_limit_reply_replaces_the_timer(make_harness: Callable[..., ClaimHarness]) -> None:
    harness = make_harness(exchanged(claimed(), wait_ms=60_000), exchanged(states=COMPLETED, wait_ms=5), exchanged())
    await eventually(lambda: harness.started)

    harness.end(harness.started[0])
    await eventually(lambda: len(harness.store.calls) == 3)
    await asyncio.wait_for(harness.slots.idle.wait(), PATIENCE_S)

    assert harness.loop._rate_timer is None


async def test_an_unanswered_exchange_is_sent_again_with_its_number_and_its_claim_adopted(
    make_harness: Callable[..., ClaimHarness],
) -> None:
    job = claimed()
    harness = make_harness(
        exchanged(claimed()),
        StoreUnavailable("reply lost"),
        exchanged(job, states=COMPLETED, status=ResultCode.ALREADY_DONE),
    )
    await eventually(lambda: harness.started)

    harness.end(harness.started[0])
    await eventually(lambda: len(harness.started) == 2)

    assert harness.store.calls[1] is harness.store.calls[2]
    assert harness.store.arguments(2)["number"] == 2
    assert harness.started[1].claim is job
    assert not harness.monitor.redis_status.degraded


async def test_the_worker_is_degraded_while_nothing_is_answered_and_pauses_between_tries(
    make_harness: Callable[..., ClaimHarness], monkeypatch: pytest.MonkeyPatch
) -> None:
    pauses: list[float] = []
    degraded: list[bool] = []
    real_sleep = asyncio.sleep

    async def sleep(seconds: float) -> None:
        pauses.append(seconds)
        degraded.append(harness.monitor.redis_status.degraded)
        await real_sleep(0)

    harness = make_harness(*[StoreUnavailable("away")] * 8, exchanged(), running=False)
    monkeypatch.setattr(asyncio, "sleep", sleep)
    task = asyncio.create_task(harness.loop.run())
    while harness.store.answers:
        await real_sleep(0)
    monkeypatch.undo()
    await eventually(lambda: not harness.monitor.redis_status.degraded)
    task.cancel()

    assert degraded == [True] * 8
    assert len(pauses) == 8
    assert 0.02 < pauses[0] < pauses[-1] <= loop_module.LONGEST_PAUSE_S
    assert harness.slots.reserved == 0


async def test_a_job_that_redis_returns_twice_starts_once(make_harness: Callable[..., ClaimHarness]) -> None:
    job = claimed()
    harness = make_harness(exchanged(job), exchanged(job, status=ResultCode.ALREADY_DONE), running=False)

    await harness.loop.run_once()
    harness.loop.wake()
    await harness.loop.run_once()

    assert [one.claim for one in harness.started] == [job]
    assert harness.slots.reserved == 0


async def test_each_settlement_has_its_own_answer(make_harness: Callable[..., ClaimHarness]) -> None:
    jobs = [claimed() for _ in range(3)]
    answer = exchanged(
        states=[JobState.COMPLETED, None, None],  # type: ignore[list-item] # refused ones have no state
        settled=[ResultCode.OK, ResultCode.FENCED, ResultCode.ALREADY_DONE],
    )
    harness = make_harness(exchanged(*jobs), answer, slots=3)
    await eventually(lambda: len(harness.started) == 3)

    for one in harness.started:
        harness.end(one)
    await eventually(lambda: not len(harness.jobs))

    assert harness.monitor.metrics.settled == {"completed": 1}
    assert harness.monitor.metrics.fenced == 1


async def test_more_than_a_call_can_carry_is_settled_in_several(make_harness: Callable[..., ClaimHarness]) -> None:
    jobs = [claimed() for _ in range(450)]
    harness = make_harness(
        exchanged(*jobs[:200], more=BACKLOG),
        exchanged(*jobs[200:400], more=BACKLOG),
        exchanged(*jobs[400:]),
        exchanged(states=COMPLETED * 200),
        exchanged(states=COMPLETED * 200),
        exchanged(states=COMPLETED * 50),
        slots=450,
    )
    await eventually(lambda: len(harness.started) == 450)

    for one in list(harness.started):
        harness.end(one)
    await eventually(lambda: harness.loop.unsettled == 0)

    assert [len(call.rest) // ARGUMENTS_PER_SETTLEMENT for call in harness.store.calls[3:]] == [200, 200, 50]


async def test_large_results_are_spread_over_several_exchanges(make_harness: Callable[..., ClaimHarness]) -> None:
    harness = make_harness(
        exchanged(*[claimed() for _ in range(40)]),
        *[lambda call: exchanged(states=COMPLETED * (len(call.rest) // ARGUMENTS_PER_SETTLEMENT))] * 3,
        slots=40,
    )
    await eventually(lambda: len(harness.started) == 40)

    harness.store.gate.clear()
    for one in list(harness.started):
        harness.end(one, result=b"x" * 256 * 1024)
    harness.store.gate.set()
    await eventually(lambda: not len(harness.jobs))

    assert [len(call.rest) // ARGUMENTS_PER_SETTLEMENT for call in harness.store.calls[1:]] == [16, 16, 8]


@pytest.mark.parametrize(("count", "size"), [(80, 1), (5, 1024 * 256)])
async def test_follow_ups_are_spread_over_several_exchanges(
    make_harness: Callable[..., ClaimHarness], count: int, size: int
) -> None:
    harness = make_harness(
        exchanged(*[claimed() for _ in range(6)]),
        *[lambda call: exchanged(states=COMPLETED * (len(call.rest) // ARGUMENTS_PER_SETTLEMENT))] * 4,
        slots=6,
    )
    await eventually(lambda: len(harness.started) == 6)

    harness.store.gate.clear()
    for one in list(harness.started):
        harness.end(one, follow_ups=tuple(new_job("next", b"x" * size) for _ in range(count)))
    harness.store.gate.set()
    await eventually(lambda: not len(harness.jobs))

    carried = [len(call.rest) // ARGUMENTS_PER_SETTLEMENT for call in harness.store.calls[1:]]
    assert sum(carried) == 6
    assert max(carried) * count <= 200
    assert max(carried) * count * size <= 4 * 1024 * 1024
    assert len(carried) <= 3
    assert harness.forwarded == []


@pytest.mark.parametrize("answer", [ResultCode.OK, ResultCode.ALREADY_DONE, ResultCode.FENCED])
async def test_follow_ups_for_another_queue_are_forwarded_once_their_parent_is_settled(
    make_harness: Callable[..., ClaimHarness], answer: ResultCode
) -> None:
    state = JobState.COMPLETED if answer is ResultCode.OK else None
    harness = make_harness(exchanged(claimed()), exchanged(states=[state], settled=[answer]))  # type: ignore[list-item]
    await eventually(lambda: harness.started)

    harness.end(harness.started[0], follow_ups=(new_job("next"), new_job("next", queue="other")))
    await eventually(lambda: not len(harness.jobs))

    assert harness.forwarded == ([] if answer is ResultCode.FENCED else ["default"])


async def test_a_settlement_that_breaks_the_script_is_found_and_dropped_and_the_others_settle(
    make_harness: Callable[..., ClaimHarness], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(loop_module, "LONGEST_PAUSE_S", 0.001)
    jobs = [claimed() for _ in range(3)]

    def answer(call: Any) -> Any:
        ids = call.rest[::ARGUMENTS_PER_SETTLEMENT]
        if jobs[1].id in ids:
            raise ScriptFault("settle failed")
        return exchanged(states=COMPLETED * len(ids))

    harness = make_harness(exchanged(*jobs), *[answer] * 40, slots=3)
    harness.loop._delays._longest_s = 0.001
    await eventually(lambda: len(harness.started) == 3)

    for one in list(harness.started):
        harness.end(one)
    await eventually(lambda: not len(harness.jobs))

    assert harness.monitor.metrics.settled == {"completed": 2}
    assert harness.loop.unsettled == 0
    assert harness.slots.reserved == 0


async def test_a_queue_that_gets_no_answer_does_not_hold_up_the_others(
    make_harness: Callable[..., ClaimHarness],
) -> None:
    first = make_harness(
        StoreUnavailable("shard away"), exchanged(claimed(queue="a")), running=False, queues=("a", "b")
    )
    second = first.add_loop("b", ScriptedStore(exchanged(claimed(queue="b"))))

    with pytest.raises(StoreUnavailable):
        await first.loop.run_once()
    await second.run_once()
    await first.loop.run_once()

    assert [one.claim.queue for one in first.started] == ["b", "a"]
    assert first.store.calls[0] is first.store.calls[1]
    assert first.slots.reserved == 0


async def test_strict_order_claims_from_a_later_queue_only_when_the_earlier_is_known_empty(
    make_harness: Callable[..., ClaimHarness],
) -> None:
    first = make_harness(exchanged(), running=False, queues=("a", "b"))
    second_store = ScriptedStore(exchanged(claimed(queue="b")))
    second = first.add_loop("b", second_store)
    task = asyncio.create_task(second.run())
    for _ in range(5):
        await asyncio.sleep(0)
    assert second_store.calls == []

    await first.loop.run_once()
    await eventually(lambda: first.started)

    assert dict(second_store.calls[0].args)["want"] == 2
    task.cancel()


async def start_with_full_claim(harness: ClaimHarness) -> None:
    """Answers the first claim. Later calls stay under way until the store's gate opens."""
    harness.slots.batch_size = 1
    await harness.loop.run_once()
    harness.store.gate.clear()
    harness.end(harness.started[0])


@asynccontextmanager
async def both_lanes(harness: ClaimHarness) -> AsyncIterator[None]:
    lanes = [asyncio.create_task(harness.loop.run(lane)) for lane in LANES]
    try:
        for _ in range(10):
            await asyncio.sleep(0)
        yield
    finally:
        await end_tasks(lanes)


@pytest.mark.parametrize(
    ("slots", "more", "weights", "under_way"),
    [(4, BACKLOG, None, 2), (4, 0, None, 1), (1, BACKLOG, None, 1), (4, BACKLOG, {"default": 10**9, "other": 1}, 1)],
    ids=["backlog", "no backlog", "one slot", "another queue waits for its share"],
)
async def test_a_second_claim_joins_the_first_only_for_a_backlog(
    make_harness: Callable[..., ClaimHarness], slots: int, more: int, weights: dict[str, int] | None, under_way: int
) -> None:
    harness = make_harness(exchanged(claimed(), more=more), slots=slots, weights=weights, running=False)
    if weights:
        harness.add_loop("other", ScriptedStore())
    await start_with_full_claim(harness)
    harness.loop.wake()

    async with both_lanes(harness):
        claim_keys = [dict(call.keys)["claim"] for call in harness.store.calls[1:]]

    assert len(claim_keys) == len(set(claim_keys)) == under_way


@pytest.mark.parametrize("lost", LANES)
async def test_each_lane_repeats_its_own_lost_call(make_harness: Callable[..., ClaimHarness], lost: int) -> None:
    replies: list[Any] = [exchanged(claimed(), states=COMPLETED), exchanged(claimed())]
    replies.append(replies[lost])
    replies[lost] = StoreUnavailable("reply lost")
    harness = make_harness(
        exchanged(claimed(), more=BACKLOG), *replies, exchanged(states=COMPLETED), slots=4, running=False
    )
    await start_with_full_claim(harness)

    async with both_lanes(harness):
        harness.store.gate.set()
        while len(harness.started) < 2:  # this job must end before the call is repeated
            await asyncio.sleep(0)
        harness.end(harness.started[1])
        await eventually(lambda: harness.monitor.metrics.settled == {"completed": 2})

    assert harness.store.calls[3] is harness.store.calls[1 + lost]
    assert (len(harness.started), harness.slots.reserved, harness.loop.unsettled) == (3, 0, 0)


async def test_jobs_start_in_the_order_claimed_if_the_later_reply_comes_first(
    make_harness: Callable[..., ClaimHarness],
) -> None:
    earlier, later = claimed(), claimed()
    harness = make_harness(exchanged(later), exchanged(earlier), running=False)
    harness.slots.batch_size = 1
    gates = [asyncio.Event() for _ in LANES]

    async with asyncio.TaskGroup() as calls:
        for lane in LANES:
            harness.store.gate = gates[lane]
            calls.create_task(harness.loop.run_once(lane))
            await asyncio.sleep(0)
        for gate in reversed(gates):
            gate.set()

    assert [job.claim for job in harness.started] == [earlier, later]


@pytest.mark.parametrize("outcome", [Outcome.FAIL, Outcome.CONTINUE])
def test_new_payloads_count_towards_the_size_of_a_call(outcome):
    revision = revision_of(Retry(payload=b"x" * 1_000_000))
    ended = deque(claimed_job(Clock(), claimed("work")) for _ in range(6))
    for job in ended:
        job.settlement = Settlement(job.claim.id, job.claim.token, outcome, revision=revision)

    assert [len(take_batch(ended, 200)[0]) for _ in range(2)] == [4, 2]


@pytest.mark.parametrize(("on_failure", "sizes"), [("", [6, 0]), ('["clean_up","default"]', [4, 2])])
def test_payloads_that_a_hook_may_copy_count_towards_the_size_of_a_call(on_failure, sizes):
    ended = deque(claimed_job(Clock(), claimed("work", payload=b"x" * 1_000_000)) for _ in range(6))
    for job in ended:
        job.settlement = Settlement(job.claim.id, job.claim.token, Outcome.FAIL, on_failure=on_failure)

    assert [len(take_batch(ended, 200)[0]) for _ in range(2)] == sizes
