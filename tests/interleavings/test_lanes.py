"""The two lanes of a worker: their claims may arrive in any order, and either reply may be lost."""

from leaseforge.core.transitions.claim.exchange import exchange_call
from tests.interleavings.explorer import Flow, Run, TurnStore
from tests.interleavings.races import Race, job_number
from tests.support.live_queue import LEASE_MS, LiveQueue

JOBS = [job_number(number) for number in range(1, 4)]


def claim_twice(queue: str, *, lane: int, number: int) -> Flow:
    """A flow that claims one job and repeats the call, as after a lost reply. It returns the ids of both replies."""

    async def flow(store: TurnStore) -> list[list[str]]:
        call = exchange_call(queue, run_id="flow", number=number, lane=lane, lease_ms=LEASE_MS, want=1)
        return [[job.id for job in (await store.run(call)).claimed] for _ in range(2)]

    return flow


def test_lanes_claim_each_job_once_and_in_the_order_of_their_numbers(live_queue: LiveQueue) -> None:
    def judge(run: Run) -> None:
        (first, first_again), (second, second_again) = run.answers["first"], run.answers["second"]
        assert (first_again, second_again) == (first, second)
        assert (first, second) in (([JOBS[0]], [JOBS[1]]), ([], [JOBS[0]]))
        assert live_queue.count("claimed") == len(first + second)

    flows = {
        "first": claim_twice(live_queue.name, lane=0, number=1),
        "second": claim_twice(live_queue.name, lane=1, number=2),
    }
    Race(live_queue, lambda: [live_queue.add(id=job_id) for job_id in JOBS], flows).check(judge)
