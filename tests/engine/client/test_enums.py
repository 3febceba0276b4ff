"""Enum members work wherever a name or a number does."""

from dataclasses import replace
from enum import Enum
from typing import Any

import pytest
from django.utils.safestring import SafeString

from leaseforge import Client, Schedule, Worker, named_job, task
from tests.support.live_queue import LiveQueue


def mixed(value: Any) -> Any:
    return Enum("Mixed", {"MEMBER": value}, type=type(value)).MEMBER


def plain(value: Any) -> Any:
    return Enum("Plain", {"MEMBER": value}).MEMBER


def subclass(value: Any) -> Any:
    return SafeString(value) if isinstance(value, str) else type("Number", (type(value),), {})(value)


kinds = pytest.mark.parametrize("of", [mixed, plain, subclass])


@kinds
def test_every_option_of_a_job_becomes_plain(of: Any) -> None:
    options = {"queue": "mail", "priority": 3, "delay": 1.5, "key": "k", "key_limit": 2, "unique": "u", "timeout": 5}
    options |= {"max_attempts": 2, "idempotency_key": "i", "durability": "replicated", "created_by": "me"}

    for name, value in options.items():
        expected = named_job("work", **{"key": "k", name: value}, tags=["a"])
        job = named_job(of("work"), **{"key": "k", name: of(value)}, tags=[of("a")], id=of(expected.id))
        assert repr(job) == repr(expected)
        assert type(job.queue) is type(job.type) is type(job.tags[0]) is str


@kinds
def test_worker_runs_a_task_that_is_declared_with_them(live_queue: LiveQueue, of: Any) -> None:
    declare = task(
        name=of("add"), queue=of(live_queue.name), priority=of(1), max_attempts=of(2), timeout=of(30), key=of("k")
    )

    @declare
    def add(_ctx, number: int):
        return number + 1

    with Client(live_queue.url) as client, Worker([add], redis_url=live_queue.url):
        jobs = [client.enqueue(add, of(1)), client.enqueue(of("add"), 2, queue=of(live_queue.name))]

        assert [client.result(job, timeout=30) for job in jobs] == [2, 3]


@kinds
def test_search_field_is_named_by_the_value(of: Any) -> None:
    ship = task(name="ship", search=[of("order")])(lambda _ctx, _payload: None)

    assert ship.job({"order": 7}).search == ("order:7",)


@kinds
async def test_client_finds_what_it_stored_under_the_value(client: Any, live_queue: LiveQueue, of: Any) -> None:
    queue = of(live_queue.name)
    await client.set_limits(queue, max_running=of(5))
    first = await client.enqueue("work", queue=queue, priority=of(2))
    [second] = await client.enqueue_many([replace(named_job("work"), queue=queue)])
    assert await client.reprioritise(of(second.id), of(7), action_id=of("raise"))
    await client.schedule(of("nightly"), named_job("work", queue=queue), Schedule(of("@daily"), overlap=of("allow")))
    await client.pause(queue)

    assert live_queue.ready() == [second.id, first.id]
    assert (await client.queue(queue)).name == live_queue.name
    assert (await client.pause_schedule(of("nightly"), queue=queue)).when == Schedule("@daily", overlap="allow")
    assert await client.held_keys(queue, limit=of(5)) == []
    assert await client.purge(queue) == 2
