"""Both bounds of a purge hold, each where the other cannot tell."""

from leaseforge.core.queries.queues import get_queue
from leaseforge.core.transitions.actions.queues import purge_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from tests.support.live_queue import LiveQueue


def test_the_sequence_identifies_later_jobs_within_one_millisecond(live_queue: LiveQueue) -> None:
    shown = live_queue.add_many(2)
    sequence = live_queue.run(get_queue(live_queue.name)).sequence
    later = live_queue.add_many(2)
    urgent = live_queue.add(priority=5)

    purged = live_queue.run(purge_queue(live_queue.name, sequence=sequence, as_of_ms=live_queue.now_ms() + 1000))

    assert purged.removed == len(shown)
    assert live_queue.ready() == [urgent, *later]


def test_the_time_identifies_jobs_that_returned_with_their_old_sequence(live_queue: LiveQueue) -> None:
    live_queue.add_many(2)
    claimed = live_queue.claim_one()
    seen = live_queue.run(get_queue(live_queue.name))
    live_queue.settle(claimed, Outcome.RELEASE)

    purged = live_queue.run(purge_queue(live_queue.name, sequence=seen.sequence, as_of_ms=seen.as_of_ms - 1000))

    assert purged.removed == 0
    assert live_queue.ready()[0] == claimed.id
