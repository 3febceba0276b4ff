"""The held jobs of a limited key take turns with other keys, and keep their order."""

import random

import pytest

from leaseforge.core.queries.queues import get_queue
from leaseforge.core.transitions.actions.jobs import cancel_job, reprioritise_job
from leaseforge.core.transitions.actions.queues import configure_queue, purge_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from tests.support.audit import audit_all

pytestmark = pytest.mark.slow


def held_flood(queue, jobs=30, limit=1):
    """Returns the jobs of a flood, and the claims of those that run. The others are held."""
    queue.run(configure_queue(queue.name, {"key_limit": limit}))
    flood = queue.add_many(jobs, key="flood")
    return flood, queue.claim(jobs)


def complete(queue, claims):
    for claim in claims:
        queue.settle(claim, Outcome.COMPLETE)


def run_all(queue, slots=1):
    """Returns the ids in the order claimed."""
    order = []
    while claims := queue.claim(slots):
        order += [claim.id for claim in claims]
        complete(queue, claims)
    audit_all(queue.raw, queue.name)
    assert not queue.raw.keys(queue.key("slots:*"))
    return order


@pytest.mark.parametrize("key", ["ada", None])
@pytest.mark.parametrize(("limit", "new_limit"), [(1, 1), (4, 4), (1, 20), (1, None)])
def test_new_customer_takes_turns_with_a_held_flood(live_queue, key, limit, new_limit):
    flood, running = held_flood(live_queue, limit=limit)
    others = live_queue.add_many(3, key=key)
    live_queue.run(configure_queue(live_queue.name, {"key_limit": new_limit}))
    complete(live_queue, running)

    order = run_all(live_queue, limit)

    assert order.index(others[-1]) < 7
    assert [job for job in order if job in flood] == flood[limit:]


def test_key_with_many_past_turns_does_not_wait_for_a_flood_that_returned_to_an_empty_queue(live_queue):
    _, running = held_flood(live_queue)
    live_queue.add_many(20, key="ada")
    while claims := live_queue.claim(1):
        complete(live_queue, claims)
    complete(live_queue, running)

    job = live_queue.add(key="ada")

    assert run_all(live_queue).index(job) < 4


def test_job_that_is_held_behind_a_returned_one_starts_while_its_key_has_room(live_queue):
    flood, running = held_flood(live_queue, jobs=5, limit=3)
    newer = live_queue.add(key="flood")
    live_queue.add_many(2, key="ada")
    live_queue.raw.zadd(live_queue.key("turns"), {"0:flood\n": 6})  # its next turn is behind the newer job
    complete(live_queue, running)

    claimed = []
    while (answer := live_queue.exchange(10)).more:
        claimed += answer.claimed

    assert [claim.id for claim in (*claimed, *answer.claimed) if claim.has_key_limit][-1] == newer
    assert {live_queue.state(job) for job in flood[3:]} == {"running"}


def test_returned_job_does_not_delay_a_higher_priority_of_its_key(live_queue):
    _, running = held_flood(live_queue)
    live_queue.add_many(5, key="ada")
    complete(live_queue, running)
    urgent = live_queue.add_many(3, key="flood", priority=1)
    running = live_queue.claim(1)
    live_queue.add_many(3, key="bob", priority=1)
    complete(live_queue, [*running, *live_queue.claim(1)])

    assert run_all(live_queue).index(urgent[-1]) < 4


def test_retry_joins_the_end_of_its_key_although_it_had_a_turn(live_queue):
    flood, running = held_flood(live_queue, jobs=6)
    live_queue.add_many(20, key="ada")
    complete(live_queue, running)
    while (claim := live_queue.claim_one()).id != flood[1]:
        complete(live_queue, [claim])
    live_queue.settle(claim, Outcome.FAIL, delay_ms=60_000)
    live_queue.make_due(claim.id)

    assert [job for job in run_all(live_queue, 4) if job in flood] == [*flood[2:], flood[1]]


def test_purge_deletes_the_returned_jobs_that_it_counted(live_queue):
    _, running = held_flood(live_queue, limit=4)
    live_queue.add_many(3, key="ada")
    shown = live_queue.run(get_queue(live_queue.name))
    newer = live_queue.add(key="flood")
    complete(live_queue, running)
    assert live_queue.raw.zcard(live_queue.key("slots:flood\nreturned")) == 4

    live_queue.run(purge_queue(live_queue.name, sequence=shown.sequence, as_of_ms=shown.as_of_ms))

    assert run_all(live_queue) == [newer]


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 200))])
def test_jobs_of_a_key_start_in_order_and_none_is_left(live_queue, seed):
    chance, running, started = random.Random(seed), [], []
    jobs = {key: [] for key in "abc"}
    changed = set()
    for _ in range(250):
        key = chance.choice("abc")
        match chance.choices(["enqueue", "claim", "end", "limit", "operate"], [3, 6, 8, 1, 1])[0]:
            case "enqueue":
                jobs[key] += live_queue.add_many(chance.randint(1, 5), key=key, key_limit=1 if key == "a" else 2)
            case "claim":
                running += (claims := live_queue.claim(chance.randint(1, 4)))
                started += [claim.id for claim in claims]
            case "end" if running:
                claim = running.pop(chance.randrange(len(running)))
                live_queue.settle(claim, chance.choice([Outcome.COMPLETE] * 5 + [Outcome.RELEASE]))
            case "limit":
                live_queue.run(configure_queue(live_queue.name, {"key_limit": chance.choice([None, 1, 4])}))
            case "operate" if waiting := live_queue.ready():
                changed.add(job := chance.choice(waiting))
                plans = [cancel_job(job, action_id=job), reprioritise_job(job, -1, action_id=str(chance.random()))]
                live_queue.run(chance.choice(plans))
    complete(live_queue, running)
    first_starts = list(dict.fromkeys(started + run_all(live_queue, 3)))

    for ids in jobs.values():
        assert [job for job in first_starts if job in ids and job not in changed] == [
            job for job in ids if job not in changed
        ]
