"""Rates count the costs of jobs. A job starts with one unit, and later jobs wait out its debt."""

import pytest

from leaseforge.core.queries.held_keys import list_held_keys
from leaseforge.core.queries.queues import DebtJob, get_queue
from leaseforge.core.transitions.actions.queues import configure_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.schedules.actions import run_schedule, save_schedule
from leaseforge.model.limits import MAX_COST
from leaseforge.model.schedule import Schedule
from leaseforge.model.validation import new_job

UNIT_S = 100
both_rates = pytest.mark.parametrize("limit", ["rate", "key_rate"])


def set_rate(live_queue, limit, **others):
    live_queue.run(configure_queue(live_queue.name, {limit: 1 / UNIT_S, **others}))


def units_to_wait(live_queue):
    """Checks that workers and operators get the same time."""
    reply = live_queue.exchange(5)
    keys = live_queue.run(list_held_keys(live_queue.name)).items
    shown_s = keys[0].rate_wait_seconds if keys else live_queue.run(get_queue(live_queue.name)).rate_wait_s
    assert (reply.claimed, reply.more) == ((), False)
    assert round(shown_s / UNIT_S) == round(reply.wait_ms / 1000 / UNIT_S)
    return round(shown_s / UNIT_S)


@both_rates
@pytest.mark.parametrize(("cost", "units"), [(1.2, 2), (20, 20), (MAX_COST, MAX_COST)])
def test_next_job_waits_out_the_whole_cost(live_queue, limit, cost, units):
    set_rate(live_queue, limit)
    live_queue.add_many(2, key="a", cost=cost)

    assert len(live_queue.claim(5)) == 1
    assert units_to_wait(live_queue) == units


def test_queue_names_the_job_that_caused_its_debt_until_the_bucket_changes(live_queue):
    set_rate(live_queue, "rate", burst=10)
    _, large, _ = (live_queue.add("ask a model", cost=cost) for cost in (4, 50, 2))
    live_queue.claim(5)

    assert live_queue.run(get_queue(live_queue.name)).debt_job == DebtJob(large, "ask a model", 50)

    live_queue.raw.hincrby(live_queue.key("meta"), "tokens_at", -1)  # as after a claim of an older worker
    assert live_queue.run(get_queue(live_queue.name)).debt_job is None


def test_claim_ends_with_the_job_that_empties_the_bucket(live_queue):
    set_rate(live_queue, "rate", burst=10)
    ids = [live_queue.add(cost=cost) for cost in (4, None, 0, 3, 8, 1)]

    reply = live_queue.exchange(10)

    assert ([job.id for job in reply.claimed], reply.more) == (ids[:5], False)
    assert units_to_wait(live_queue) == 8


def test_each_attempt_pays_and_the_worker_learns_the_debt_of_an_empty_queue(live_queue):
    set_rate(live_queue, "rate", burst=10)
    live_queue.add(cost=8)

    live_queue.settle(live_queue.claim_one(), Outcome.FAIL)
    live_queue.claim_one()

    assert units_to_wait(live_queue) == 7


def test_key_pays_only_for_its_own_last_start(live_queue):
    set_rate(live_queue, "key_rate")
    _, cheap, _ = (live_queue.add(key="a", cost=cost) for cost in (20, None, None))
    live_queue.claim(5)
    assert live_queue.add(key="b") == live_queue.claim_one().id

    live_queue.age_key_rates(20 * UNIT_S * 1000)

    assert live_queue.claim_one().id == cheap
    assert units_to_wait(live_queue) == 1


def test_debounce_replaces_the_cost(live_queue):
    costs = [live_queue.job(live_queue.add(unique_key="u", debounce_ms=60_000, cost=n)).cost for n in (None, 9, None)]

    assert costs == [1, 9, 1]
    assert live_queue.run(get_queue(live_queue.name)).has_costs


def test_run_of_a_schedule_has_its_cost(live_queue):
    live_queue.run(save_schedule("nightly", new_job("work", queue=live_queue.name, cost=30), Schedule("0 3 * * *")))

    live_queue.run(run_schedule("nightly"))

    assert live_queue.job(live_queue.claim_one().id).cost == 30
