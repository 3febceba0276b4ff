"""`state:waiting` finds ready and held jobs, without reading the jobs that are scheduled for later."""

import pytest

from leaseforge.core.transitions.actions.queues import pause_queue
from leaseforge.features.search.counts import count_jobs
from leaseforge.features.search.find import find_jobs
from leaseforge.model import limits
from leaseforge.model.errors import BadInput
from leaseforge.model.query import JobQuery, parse_query

QUERIES = [parse_query("state:waiting"), parse_query("State:Waiting type:work"), JobQuery().narrow(state="waiting")]


@pytest.mark.parametrize("query", QUERIES, ids=str)
@pytest.mark.parametrize("held", [0, 6])
def test_waiting_jobs_are_found_and_counted_beside_later_ones(live_queue, monkeypatch, query, held):
    monkeypatch.setattr(limits, "MAX_SEARCHED", 20)
    waiting = live_queue.add_many(30) + [live_queue.add(key="acme") for _ in range(held)]
    live_queue.add_many(100, delay_ms=86_400_000)
    live_queue.run(pause_queue(live_queue.name, key="acme"))

    first = live_queue.run(find_jobs(query, limit=30))
    rest = live_queue.run(find_jobs(query, cursor=first.next)).items if first.next else ()

    assert sorted(job.id for job in (*first.items, *rest)) == sorted(waiting)
    assert first.candidates == live_queue.run(count_jobs(query)).total == len(waiting)


def test_total_stays_exact_with_more_held_jobs_than_a_search_reads(live_queue, monkeypatch):
    monkeypatch.setattr(limits, "MAX_SEARCHED", 20)
    live_queue.add_many(30, key="acme")
    live_queue.add()
    live_queue.run(pause_queue(live_queue.name, key="acme"))

    assert live_queue.run(count_jobs(parse_query("state:waiting"))).total == 31


def test_scheduled_and_waiting_have_the_held_jobs_in_common():
    assert str(parse_query("state:scheduled state:dead").narrow(state="waiting")) == "state:held"
    with pytest.raises(BadInput, match="leave out the"):
        parse_query("+state:waiting")
