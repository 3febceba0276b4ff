"""The composition of a queue."""

import pytest

from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.features.search.composition import SAMPLE_SIZE, Share, get_composition
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from tests.support.live_queue import LiveQueue

pytestmark = pytest.mark.slow


def test_a_small_queue_is_counted_exactly_and_by_state(live_queue: LiveQueue) -> None:
    live_queue.add_many(3, tags=("vip",))
    live_queue.add("shop:mail", created_by="ci", priority=5)
    live_queue.add("later", delay_ms=60_000, tags=("night",))

    ready = live_queue.run(get_composition(live_queue.name))

    assert ready.types == (Share("work", 3, 0.75), Share("shop:mail", 1, 0.25))
    assert ready.tags == (Share("vip", 3, 0.75),)
    assert ready.creators == (Share("ci", 1, 0.25),)
    assert ready.priorities == (Share("0", 3, 0.75), Share("5", 1, 0.25))
    assert live_queue.run(get_composition(live_queue.name, JobState.SCHEDULED)).tags == (Share("night", 1, 1),)
    assert live_queue.run(get_composition(live_queue.name, JobState.DEAD)).types == ()


def test_a_large_queue_is_sampled_from_end_to_end_without_unique_tags(live_queue: LiveQueue) -> None:
    jobs = [new_job("work", queue=live_queue.name, tags=(f"order:{n}", f"half:{n // 400}")) for n in range(800)]
    live_queue.run(enqueue_jobs(jobs))

    composition = live_queue.run(get_composition(live_queue.name))

    assert (composition.sampled, composition.types) == (SAMPLE_SIZE, (Share("work", 800, 1),))
    assert {share.value for share in composition.tags} == {"half:0", "half:1"}
    assert all(280 < share.count < 520 for share in composition.tags)
