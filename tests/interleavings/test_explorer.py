"""The explorer itself: it tries every order once, and finds a race that is there."""

from math import comb
from typing import Any

import pytest

from leaseforge.core.transitions.actions.jobs import delete_job
from leaseforge.core.transitions.actions.queues import pause_call, resume_call
from tests.interleavings.explorer import TurnStore, explore
from tests.interleavings.races import Race, job_number
from tests.support.live_queue import LiveQueue


@pytest.mark.parametrize(("first", "second"), [(1, 1), (3, 2), (4, 4)])
def test_every_order_of_two_flows_is_tried_once(live_queue: LiveQueue, first: int, second: int) -> None:
    live_queue.add()

    async def pauser(store: TurnStore) -> None:
        for _ in range(first):
            await store.run(pause_call(live_queue.name))

    async def resumer(store: TurnStore) -> None:
        for _ in range(second):
            await store.run(resume_call(live_queue.name))

    runs = list(explore({"a": pauser, "b": resumer}, live_queue.store, reset=lambda: None))
    orders = ["".join(flow for flow, _, _ in run.turns) for run in runs]

    assert len(orders) == len(set(orders)) == comb(first + second, first)


def test_whole_operations_are_not_torn_apart(live_queue: LiveQueue) -> None:
    ids = [live_queue.add(), live_queue.add()]

    def deleter(job_id: str) -> Any:
        async def flow(store: TurnStore) -> Any:
            return await store.attempt(delete_job(job_id))

        return flow

    flows = {"a": deleter(ids[0]), "b": deleter(ids[1])}
    orders = {
        "".join(flow for flow, _, _ in run.turns)
        for run in explore(flows, live_queue.store, reset=lambda: None, whole_operations=True)
    }

    # Reading the queues' names, looking for the job, deleting it; the second order finds nothing to delete any more.
    assert orders == {"aaabbb", "bbaa"}


def test_each_new_state_is_seen_once(live_queue: LiveQueue) -> None:
    live_queue.add()
    seen: list[None] = []

    async def pauser(store: TurnStore) -> None:
        await store.run(pause_call(live_queue.name))
        await store.run(pause_call(live_queue.name))

    runs = list(
        explore({"a": pauser, "b": pauser}, live_queue.store, reset=lambda: None, after_turn=lambda: seen.append(None))
    )

    # The tree of the six schedules has 2 + 4 + 6 + 6 states below its root.
    assert (len(runs), len(seen)) == (6, 18)


def test_a_change_made_of_two_calls_is_caught(live_queue: LiveQueue) -> None:
    """An operation that looks first and writes later is what the explorer is for."""
    job_id = job_number(1)

    async def careless_delete(store: TurnStore) -> str:
        state = await store.befall(lambda: live_queue.field(job_id, "state"))
        if state != "ready":
            return "conflict"
        entry = f"{int(live_queue.field(job_id, 'seq') or 0):016d}{job_id}"

        def remove() -> None:
            live_queue.raw.zrem(live_queue.key("ready"), entry)
            live_queue.raw.delete(live_queue.record_key(job_id), live_queue.record_key(job_id, ":in"))
            live_queue.raw.hincrby(live_queue.key("counts"), "deleted", 1)

        await store.befall(remove)
        return "deleted"

    async def careful_delete(store: TurnStore) -> Any:
        return await store.attempt(delete_job(job_id))

    race = Race(live_queue, lambda: live_queue.add(id=job_id), {"careless": careless_delete, "careful": careful_delete})

    with pytest.raises(AssertionError, match=r"enqueued|no serial order"):
        race.check()
