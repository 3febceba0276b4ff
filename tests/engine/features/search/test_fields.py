"""Search fields: from the option of a task to the tags of its jobs."""

from dataclasses import dataclass
from typing import Any

import pytest

from leaseforge import Client, Context, task
from leaseforge.core.catalog.search_fields import list_search_fields, publish_search_fields, search_tags
from leaseforge.core.transitions.actions.jobs import retry_job
from leaseforge.core.transitions.outbox.follow_ups import forward_follow_ups
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.search.find import find_jobs
from leaseforge.model import limits
from leaseforge.model.query import parse_query
from leaseforge.model.validation import new_job
from leaseforge.tasks.errors import TaskError
from tests.support.live_queue import LiveQueue


@dataclass
class Order:
    order: int
    customer: str


def charge(ctx: Context, order: Order) -> None:
    pass


def found(live_queue: LiveQueue, query: str) -> list[str]:
    return [job.id for job in live_queue.run(find_jobs(parse_query(query))).items]


@pytest.mark.parametrize(
    ("payload", "tags"),
    [
        (b'{"a": 4711, "b": "Acme \\"EU\\"", "c": 1}', ("a:4711", 'b:Acme "EU"')),
        (b'{"a": true, "b": 12.0}', ("a:true", "b:12")),
        (b'{"a": 0, "b": [0.5, 0.5, null]}', ("a:0", "b:0.5")),
        (b'{"a": [1,2,3,4,5,6,7,8,9], "b": 1}', ("a:1", "b:1", "a:2", "a:3", "a:4", "a:5", "a:6", "a:7")),
        (b'{"a": null, "b": ""}', ()),
        (b'{"a": {"b": 1}, "b": "two\\nlines"}', ()),
        (b'{"a": "' + b"x" * 63 + b'", "b": 1}', ("b:1",)),
        (b'{"a": 1e999, "b": 1}', ("b:1",)),
        (b'["a"]', ()),
        (b"\xff", ()),
    ],
)
def test_only_short_plain_values_become_tags(payload: bytes, tags: tuple[str, ...]) -> None:
    assert search_tags(payload, ["a", "b"]) == tags


@pytest.mark.parametrize(
    ("search", "advice"),
    [
        ("order", "needs a list"),
        (list("abcdefghi"), "up to 8"),
        (["order.id"], "top-level field"),
        (["state"], "reserve"),
        (["password"], "secret"),
        (["oder"], "which has order, customer"),
    ],
)
def test_a_task_refuses_unusable_search_fields(search: Any, advice: str) -> None:
    with pytest.raises(TaskError, match=advice):
        task(search=search)(charge).prepare()


def test_a_job_of_a_task_is_found_before_any_worker_has_started(live_queue: LiveQueue, redis_url: str) -> None:
    with Client(redis_url) as client:
        job = client.enqueue(task(search=["order"])(charge), Order(4711, "acme"))

    assert found(live_queue, "order:4711") == [job.id]
    assert found(live_queue, "customer:acme") == []


def test_jobs_by_name_and_forwarded_follow_ups_use_the_published_fields(live_queue: LiveQueue) -> None:
    live_queue.run(publish_search_fields({"charge": ["order"]}))
    ids = [live_queue.add("charge", {"order": 1}) for _ in range(2)]
    live_queue.add("other", {"order": 1})
    follow_up = new_job("charge", {"order": 1}, queue="elsewhere")
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, follow_ups=(follow_up,))
    live_queue.run(forward_follow_ups(live_queue.name))

    assert set(found(live_queue, "order:1")) == {*ids, follow_up.id}


def test_tags_are_in_the_order_of_the_latest_declaration(live_queue: LiveQueue) -> None:
    live_queue.raw.zadd("lf:{sys}:search-fields", {"customer charge": 1000, "damaged other": float("inf")})
    live_queue.run(publish_search_fields({"charge": ["order", "customer"]}))
    job_id = live_queue.add("charge", {"customer": "acme", "order": 1})
    assert live_queue.job(job_id).search == ("order:1", "customer:acme")

    live_queue.kill(job_id)
    live_queue.run(retry_job(job_id, action_id="op", payload=b'{"customer": "acme", "order": 2}'))

    assert live_queue.job(job_id).search == ("order:2", "customer:acme")


def test_a_retry_with_a_new_payload_replaces_the_search_tags_only(live_queue: LiveQueue) -> None:
    live_queue.run(publish_search_fields({"charge": ["order", "customer"]}))
    job_id = live_queue.add("charge", {"order": 1, "customer": "acme"}, tags=("customer:acme",))
    live_queue.kill(job_id)

    live_queue.run(retry_job(job_id, action_id="op", payload=b'{"order": 2}'))

    assert live_queue.job(job_id).search == ("order:2",)
    assert [found(live_queue, query) for query in ("order:1", "order:2", "customer:acme")] == [[], [job_id], [job_id]]


def test_publishing_replaces_the_fields_of_its_types_and_keeps_their_times(live_queue: LiveQueue) -> None:
    live_queue.raw.zadd("lf:{sys}:search-fields", dict.fromkeys(["old a", "order a", "order b", "order c"], 1000))

    live_queue.run(publish_search_fields({"a": ["order", "new"], "b": []}))

    fields = [(field.name, field.type, field.since.year == 1970) for field in live_queue.run(list_search_fields())]
    assert fields == [("new", "a", False), ("order", "a", True), ("order", "c", True)]


def test_the_number_of_published_fields_is_bounded(live_queue: LiveQueue) -> None:
    limit = limits.MAX_PUBLISHED_SEARCH_FIELDS
    assert live_queue.run(publish_search_fields({f"type{n}": ["order"] for n in range(limit + 1)})) == limit


def test_a_damaged_list_of_fields_does_not_stop_an_enqueue(live_queue: LiveQueue) -> None:
    live_queue.raw.set("lf:{sys}:search-fields", "damaged")

    assert live_queue.state(live_queue.add()) == "ready"
