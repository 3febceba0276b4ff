"""The composition of a queue."""

from leaseforge.jobs import JobState
from leaseforge.search.composition import SAMPLE_SIZE, Share, get_composition
from leaseforge.transitions.enqueue import enqueue_jobs
from leaseforge.validation import new_job
from tests.support.live_queue import LiveQueue


def test_a_small_queue_is_counted_exactly_and_by_state(line: LiveQueue) -> None:
    line.add_many(3, tags=("vip",))
    line.add("shop:mail", created_by="ci", priority=5)
    line.add("later", delay_ms=60_000, tags=("night",))

    ready = line.run(get_composition(line.name))

    assert ready.types == (Share("work", 3, 0.75), Share("shop:mail", 1, 0.25))
    assert ready.tags == (Share("vip", 3, 0.75),)
    assert ready.creators == (Share("ci", 1, 0.25),)
    assert ready.priorities == (Share("0", 3, 0.75), Share("5", 1, 0.25))
    assert line.run(get_composition(line.name, JobState.SCHEDULED)).tags == (Share("night", 1, 1),)
    assert line.run(get_composition(line.name, JobState.DEAD)).types == ()


def test_a_large_queue_is_sampled_from_end_to_end_without_unique_tags(line: LiveQueue) -> None:
    jobs = [new_job("work", queue=line.name, tags=(f"order:{n}", f"half:{n // 400}")) for n in range(800)]
    line.run(enqueue_jobs(jobs))

    composition = line.run(get_composition(line.name))

    assert (composition.sampled, composition.types) == (SAMPLE_SIZE, (Share("work", 800, 1),))
    assert {share.value for share in composition.tags} == {"half:0", "half:1"}
    assert all(280 < share.count < 520 for share in composition.tags)
