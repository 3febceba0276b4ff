"""The tree of a job's relatives."""

import uuid
from dataclasses import replace
from typing import Any

import pytest

from leaseforge import Client, Context, Worker, task
from leaseforge.core.catalog.search_fields import list_search_fields
from leaseforge.core.transitions.actions.jobs import requeue_job
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.search.family import get_family
from leaseforge.model.job_request import NewJob, Parent
from leaseforge.model.validation import new_job
from tests.support.live_queue import LiveQueue

pytestmark = pytest.mark.slow


@task(queue="orders")
def checkout(ctx: Context) -> None:
    ctx.enqueue(charge)


@task(queue="payments")
def charge(ctx: Context) -> None:
    for queue in ("payments", "mail"):
        ctx.enqueue("notify", {"order": 7}, queue=queue)


@task(queue="mail", search=["order"])
def notify(ctx: Context, payload: dict[str, int]) -> None:
    pass


def job(job_type: str, parent: NewJob | None = None, **fields: Any) -> NewJob:
    if parent:
        fields |= {"parent": Parent(parent.id, parent.queue, parent.type), "root": parent.root or parent.id}
    return replace(new_job(job_type, queue="line"), **fields)


def outline(live_queue: LiveQueue, job_id: str) -> list[str]:
    members = live_queue.run(get_family(live_queue.job(job_id))).members
    return ["-" * member.depth + member.type + ("" if member.job else " removed") for member in members]


def test_each_job_of_a_run_over_three_queues_shows_the_same_tree(redis_url: str) -> None:
    with Client(redis_url) as client:
        first = client.enqueue(checkout)
        Worker([checkout, charge, notify], redis_url=redis_url).run_until_idle()

        family = client.family(first)

        tree = [(member.depth, member.type, member.missing_follow_ups) for member in family.members]
        assert tree == [(0, "checkout", 0), (1, "charge", 0), (2, "notify", 0), (2, "notify", 0)]
        assert all(client.family(member.id) == family for member in family.members)
        assert [client.job(member.id).search for member in family.members[2:]] == [("order:7",)] * 2
        assert [field.name for field in client.run(list_search_fields())] == ["order"]


def test_a_removed_parent_keeps_its_name_and_the_root_is_still_found(live_queue: LiveQueue) -> None:
    root = job("root", queue="elsewhere")
    leaf = job("leaf", job("middle", root))
    live_queue.run(enqueue_jobs([root, leaf]))

    assert outline(live_queue, leaf.id) == ["root", "middle removed", "-leaf"]


def test_follow_ups_of_all_runs_count_and_those_in_the_outbox_are_missing(live_queue: LiveQueue) -> None:
    root = job("root", priority=1)
    live_queue.run(enqueue_jobs([root]))
    live_queue.settle(
        live_queue.claim_one(), Outcome.COMPLETE, follow_ups=(job("a", root), job("b", root, queue="elsewhere"))
    )
    live_queue.run(requeue_job(root.id, action_id="op"))
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, follow_ups=(job("a", root),))

    assert live_queue.job(root.id).follow_ups == 3
    assert [member.missing_follow_ups for member in live_queue.run(get_family(live_queue.job(root.id))).members] == [
        1,
        0,
        0,
    ]


def test_members_of_a_batch_are_below_the_job_that_waits_for_them(live_queue: LiveQueue) -> None:
    last = job("report")
    members = [job("part", batch=last.id, queue=queue) for queue in ("line", "elsewhere")]
    live_queue.run(enqueue_jobs([last, *members]))

    assert outline(live_queue, last.id) == outline(live_queue, members[0].id) == ["report", "-part", "-part"]


def test_a_long_chain_is_truncated_but_keeps_the_job_its_parent_and_the_root(live_queue: LiveQueue) -> None:
    chain = [job("root")]
    for number in range(250):
        chain.append(job("step", chain[-1], id=str(uuid.UUID(int=number, version=4))))
    live_queue.run(enqueue_jobs(chain))

    family = live_queue.run(get_family(live_queue.job(chain[9].id)))

    assert family.is_truncated
    assert len(family.members) <= 204
    assert all(member.job for member in family.members)
    assert {chain[0].id, chain[8].id, chain[9].id} <= {member.id for member in family.members}


def test_a_reused_id_that_forms_a_cycle_shows_each_job_once(live_queue: LiveQueue) -> None:
    root = job("root")
    child = job("child", root)
    live_queue.run(enqueue_jobs([child, job("again", child, id=root.id)]))

    assert outline(live_queue, child.id) == ["again", "-child"]
