"""Workers against sweeps: leases end, replies are lost, zombies come back, and each job is still settled once."""

from typing import Any

import pytest

from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.core.transitions.sweep.calls import sweep_call
from leaseforge.model.states import ResultCode
from tests.interleavings.explorer import Run, TurnStore
from tests.interleavings.flow_worker import FlowWorker
from tests.interleavings.races import Race, job_number
from tests.support.live_queue import LEASE_MS, LiveQueue

JOB = job_number(1)
ENDS = {
    "complete": "completed",
    "fail": "retrying",
    "crash": "retrying",
    "snooze": "retrying",
    "release": "ready",
    "continue": "scheduled",
    "suspend": "scheduled",
    "cancelled": "cancelled",
}


def sweep(live_queue: LiveQueue, *, times: int = 1) -> Any:
    """A flow in which leases end and a tick comes by."""

    async def flow(store: TurnStore) -> list[int]:
        recovered = []
        for _ in range(times):
            await store.befall(lambda: live_queue.expire(JOB))
            recovered.append((await store.run(sweep_call(live_queue.name))).recovered)
        return recovered

    return flow


@pytest.mark.parametrize("outcome", list(Outcome))
def test_a_worker_and_a_tick_settle_or_recover_a_job_but_never_both(live_queue: LiveQueue, outcome: Outcome) -> None:
    async def worker(store: TurnStore) -> Any:
        hands = FlowWorker(store)
        claimed = await hands.claim()
        return [await hands.settle(job, outcome, max_attempts=3, delay_ms=60_000) for job in claimed]

    def judge(run: Run) -> None:
        [settled], recovered = run.answers["worker"], sum(run.answers["sweeper"])
        assert settled in (ENDS[outcome], "fenced")
        assert (settled == "fenced") == (recovered == 1)
        assert live_queue.count("fenced") == recovered

    Race(live_queue, lambda: live_queue.add(id=JOB), {"worker": worker, "sweeper": sweep(live_queue)}).check(judge)


def test_a_renewal_in_time_keeps_the_job_and_one_too_late_is_fenced(live_queue: LiveQueue) -> None:
    async def worker(store: TurnStore) -> Any:
        hands = FlowWorker(store)
        [job] = await hands.claim()
        return await hands.renew(job), await hands.settle(job)

    def judge(run: Run) -> None:
        [renewed], settled = run.answers["worker"]
        assert (renewed, settled) in (("ok", "completed"), ("ok", "fenced"), ("fenced", "fenced"))
        order = [name for _, name, _ in run.turns]
        if order.index("<lambda>") < order.index("renew") < order.index("sweep"):
            assert (renewed, settled, run.answers["sweeper"]) == ("ok", "completed", [0])

    Race(live_queue, lambda: live_queue.add(id=JOB), {"worker": worker, "sweeper": sweep(live_queue)}).check(judge)


def test_two_sweepers_handle_each_expiry_once(live_queue: LiveQueue) -> None:
    def arrange() -> None:
        for number in (1, 2):
            live_queue.add(id=job_number(number))
        live_queue.claim(2)
        live_queue.expire(job_number(1), job_number(2))

    async def sweeper(store: TurnStore) -> int:
        recovered = 0
        for _ in range(3):
            recovered += (await store.run(sweep_call(live_queue.name, limit=1))).recovered
        return recovered

    def judge(run: Run) -> None:
        assert run.answers["one"] + run.answers["other"] == 2 == live_queue.count("recovered")

    Race(live_queue, arrange, {"one": sweeper, "other": sweeper}, compare="state").check(judge, outcomes=1)


def test_a_zombie_and_the_new_owner_never_both_complete(live_queue: LiveQueue) -> None:
    """The first worker falls silent with the job, a second one gets it, the first comes back."""

    async def zombie(store: TurnStore) -> Any:
        hands = FlowWorker(store, run_id="zombie")
        claimed = await hands.claim()
        return [(await hands.renew(job), await hands.settle(job)) for job in claimed]

    async def heir(store: TurnStore) -> Any:
        hands = FlowWorker(store, run_id="heir")
        await store.befall(lambda: live_queue.expire(JOB))
        await store.run(sweep_call(live_queue.name))
        return [await hands.settle(job) for job in await hands.claim()]

    def judge(run: Run) -> None:
        accepted = [ended for _, ended in run.answers["zombie"]] + run.answers["heir"]
        assert accepted.count("completed") <= 1
        assert live_queue.count("completed") == accepted.count("completed")
        if "completed" in run.answers["heir"]:
            assert all(ended == "fenced" for _, ended in run.answers["zombie"])

    Race(live_queue, lambda: live_queue.add(id=JOB), {"zombie": zombie, "heir": heir}).check(judge, outcomes=3)


def test_two_workers_share_the_jobs_without_a_double(live_queue: LiveQueue) -> None:
    def arrange() -> None:
        for number in (1, 2, 3):
            live_queue.add(id=job_number(number))

    def worker(run_id: str) -> Any:
        async def flow(store: TurnStore) -> list[str]:
            hands = FlowWorker(store, run_id=run_id)
            held = [*await hands.claim(), *await hands.claim(2)]
            assert all([await hands.settle(job) == "completed" for job in held])
            return [job.id for job in held]

        return flow

    def judge(run: Run) -> None:
        assert sorted(run.answers["a"] + run.answers["b"]) == [job_number(n) for n in (1, 2, 3)]

    Race(live_queue, arrange, {"a": worker("a"), "b": worker("b")}).check(judge)


@pytest.mark.parametrize("want_more", [False, True])
def test_a_lost_reply_is_asked_for_again_while_the_lease_ends(live_queue: LiveQueue, want_more: bool) -> None:
    """The claim's answer never arrives; the same number is sent again, before or after the job was taken back."""

    def arrange() -> None:
        live_queue.add(id=JOB)
        if want_more:
            live_queue.add(id=job_number(2))

    async def worker(store: TurnStore) -> Any:
        hands = FlowWorker(store)
        await hands.exchange(1)
        answer = await hands.exchange(1, again=True)
        ended = [await hands.settle(job) for job in answer.claimed]
        return answer.status, ended

    def judge(run: Run) -> None:
        status, ended = run.answers["worker"]
        # The number was used, so nothing new is claimed under it, whatever became of the first claim.
        assert status is ResultCode.ALREADY_DONE
        assert len(ended) <= 1
        assert live_queue.count("claimed") == 1
        if sum(run.answers["sweeper"]) == 0:
            assert ended == ["completed"]

    Race(live_queue, arrange, {"worker": worker, "sweeper": sweep(live_queue)}).check(judge)


def test_a_lost_reply_to_a_settlement_is_asked_for_again_while_another_worker_works(live_queue: LiveQueue) -> None:
    async def worker(store: TurnStore) -> Any:
        hands = FlowWorker(store)
        ended = []
        for job in await hands.claim():
            ended.append(await hands.settle(job, Outcome.FAIL, max_attempts=3, delay_ms=0))
            hands.number -= 1
            ended.append(await hands.settle(job, Outcome.FAIL, max_attempts=3, delay_ms=0))
        return ended

    async def other(store: TurnStore) -> Any:
        hands = FlowWorker(store, run_id="w2")
        return [await hands.settle(job) for _ in range(2) for job in await hands.claim()]

    def judge(run: Run) -> None:
        # The second failure of the same attempt is never charged, even when the job has moved on meanwhile.
        assert run.answers["worker"] in ([], ["retrying", "already_done"], ["retrying", "fenced"])
        assert live_queue.count("failed") == len(run.answers["worker"]) // 2

    Race(live_queue, lambda: live_queue.add(id=JOB), {"worker": worker, "other": other}).check(judge)


def test_a_copy_of_an_exchange_that_arrives_late_claims_nothing_that_nobody_holds(live_queue: LiveQueue) -> None:
    """The connection timed out, but what was sent on it is carried out in the end, whenever that is."""

    def arrange() -> None:
        for number in (1, 2, 3):
            live_queue.add(id=job_number(number))

    async def worker(store: TurnStore) -> int:
        hands = FlowWorker(store)
        await hands.exchange(1)
        held = [*(await hands.exchange(1, again=True)).claimed, *await hands.claim()]
        assert all([await hands.settle(job) == "completed" for job in held])
        return len(held)

    async def network(store: TurnStore) -> Any:
        copy = exchange_call(live_queue.name, run_id="flow", number=1, lease_ms=LEASE_MS, want=1)
        return len((await store.run(copy)).claimed)

    def judge(run: Run) -> None:
        assert run.answers["worker"] == 2
        assert not live_queue.snapshot().sets["running"]

    Race(live_queue, arrange, {"worker": worker, "network": network}).check(judge)


@pytest.mark.soak
@pytest.mark.timeout(600)
def test_a_whole_life_of_a_job_against_sweeps_at_every_moment(live_queue: LiveQueue) -> None:
    """Two workers claim, renew and fail or complete what they get while its lease ends again and again."""

    async def workers(store: TurnStore) -> list[Any]:
        ended: list[Any] = []
        for run_id, outcome in (("one", Outcome.FAIL), ("two", Outcome.COMPLETE)):
            hands = FlowWorker(store, run_id=run_id)
            for job in await hands.claim():
                ended += [await hands.renew(job), await hands.settle(job, outcome, max_attempts=2, delay_ms=0)]
        return ended

    def judge(run: Run) -> None:
        settled = [answer for answer in run.answers["workers"] if isinstance(answer, str)]
        assert settled.count("completed") == live_queue.count("completed") <= 1
        assert settled.count("retrying") == live_queue.count("failed") <= 1
        assert settled.count("fenced") + sum(
            renewed == ("fenced",) for renewed in run.answers["workers"]
        ) == live_queue.count("fenced")
        assert sum(run.answers["sweeper"]) == live_queue.count("recovered")

    flows = {"workers": workers, "sweeper": sweep(live_queue, times=3)}
    race = Race(live_queue, lambda: live_queue.add(id=JOB), flows)
    race.check(judge, outcomes=5)

    assert race.schedules > 400
