"""The end of a job reaches its waiters without polling, and polling covers every lost notification."""

import asyncio
import os
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest.mock import Mock

import pytest

from leaseforge import AsyncClient, Client, JobNotFound, JobRef
from leaseforge.client.operations import Operations
from leaseforge.client.results import wait_for_end
from leaseforge.core.queries.watch import watch_call
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.model.keys import waiter_channel
from leaseforge.store.sync_store import connect_sync
from leaseforge_cli.commands.acl import user_rules
from tests.engine.client.conftest import Either
from tests.support import eventually
from tests.support.live_queue import LiveQueue
from tests.support.waiting import eventually_sync

pytestmark = pytest.mark.slow

WITHIN_S = 30


def stop_polling(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("leaseforge.client.results.FIRST_PAUSE_S", 2 * WITHIN_S)
    monkeypatch.setattr("leaseforge.client.results.LONGEST_PAUSE_S", 2 * WITHIN_S)


@pytest.fixture
def no_polling(monkeypatch: pytest.MonkeyPatch) -> None:
    stop_polling(monkeypatch)


async def start_waiting(client: Any, queue: LiveQueue, job_id: str) -> asyncio.Future[Any]:
    waiting = asyncio.ensure_future(asyncio.wait_for(client.wait(job_id), WITHIN_S))
    await eventually(lambda: queue.field(job_id, "waiters"), within_s=WITHIN_S)
    return waiting


def lose_payload(queue: LiveQueue, job_id: str) -> None:
    queue.remove_payload(job_id)
    queue.claim()


ENDINGS = {
    "complete": ("completed", lambda queue, _: queue.settle(queue.claim_one(), Outcome.COMPLETE)),
    "fail": ("dead", LiveQueue.kill),
    "stop": ("cancelled", lambda queue, _: queue.settle(queue.claim_one(), Outcome.CANCELLED)),
    "cancel": ("cancelled", lambda queue, job_id: queue.run(Operations().cancel(job_id))),
    "quarantine": ("dead", lose_payload),
    "delete": (None, lambda queue, job_id: queue.run(Operations().delete(job_id))),
    "erase": (None, lambda queue, job_id: queue.run(Operations().delete(job_id, erase=True))),
    "purge": (None, lambda queue, _: queue.run(Operations().purge(queue.name))),
}


@pytest.mark.usefixtures("no_polling")
async def test_each_end_is_notified(client: Any, live_queue: LiveQueue, subtests: pytest.Subtests) -> None:
    for name, (state, end) in ENDINGS.items():
        with subtests.test(name):
            job_id = live_queue.add()
            waiting = await start_waiting(client, live_queue, job_id)

            end(live_queue, job_id)

            if state is None:
                with pytest.raises(JobNotFound):
                    await waiting
            else:
                assert (await waiting).state == state
            assert live_queue.field(job_id, "waiters") is None


@pytest.mark.usefixtures("no_polling")
async def test_a_waiter_stays_listed_through_a_retry(client: Any, live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    waiting = await start_waiting(client, live_queue, job_id)

    live_queue.settle(live_queue.claim_one(), Outcome.FAIL, error_kind="Broken", delay_ms=0)
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, result=b"7")

    assert (await waiting).result == b"7"


async def start_waiting_for_result(client: Any, queue: LiveQueue, job_id: str) -> asyncio.Future[Any]:
    waiting = asyncio.ensure_future(asyncio.wait_for(client.result(job_id), WITHIN_S))
    await eventually(lambda: "=" in (queue.field(job_id, "waiters") or ""), within_s=WITHIN_S)
    return waiting


@pytest.mark.usefixtures("no_polling")
@pytest.mark.parametrize(
    ("result", "value", "reads"),
    [(b"", None, 0), (b"[1,\n2]", [1, 2], 0), (b'"%s"' % (b"x" * 1022), "x" * 1022, 0), (b" " * 1024 + b"7", 7, 1)],
    ids=["empty", "with a line end", "1 KiB", "larger"],
)
async def test_a_small_result_comes_with_the_notification(client, live_queue, monkeypatch, result, value, reads):
    job_id = live_queue.add()
    waiting = await start_waiting_for_result(client, live_queue, job_id)
    monkeypatch.setattr("leaseforge.core.queries.watch.watch_call", read := Mock(wraps=watch_call))

    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, result=result)

    assert (await waiting, read.call_count) == (value, reads)


@pytest.mark.usefixtures("no_polling")
async def test_one_client_can_wait_for_the_result_and_for_the_whole_job(client, live_queue):
    job_id = live_queue.add()
    for_job = await start_waiting(client, live_queue, job_id)
    for_result = await start_waiting_for_result(client, live_queue, job_id)

    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, result=b"7")

    assert (await for_result, (await for_job).result) == (7, b"7")
    assert (await for_job).finished_at is not None


@pytest.mark.usefixtures("no_polling")
@pytest.mark.parametrize("changed", ["rev", "created_at"])
async def test_the_notification_of_an_earlier_run_or_job_is_not_the_result(client, live_queue, changed):
    job_id = live_queue.add()
    waiting = await start_waiting_for_result(client, live_queue, job_id)
    rev, created_at = (int(live_queue.field(job_id, name)) for name in ("rev", "created_at"))
    stale = f"{rev}\n{created_at}" if changed == "rev" else f"{rev + 2}\n{created_at - 1}"
    subscriber = live_queue.field(job_id, "waiters").removesuffix("=")

    live_queue.raw.publish(waiter_channel(subscriber), f"{job_id}\n{stale}\n1")
    await asyncio.wait([waiting], timeout=0.1)
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, result=b"2")

    assert await waiting == 2


def test_a_job_with_a_waiter_still_frees_its_unique_key(live_queue):
    job_id = live_queue.add(unique_key="report")
    live_queue.run(watch_call(live_queue.name, job_id, "0123456789ab"))

    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)

    assert live_queue.raw.keys(live_queue.key("unique:*")) == []


def complete_when_all_wait(queue: LiveQueue, ids: list[str]) -> set[str | None]:
    """Completes the jobs in two calls, and returns the values of their field `waiters`."""
    eventually_sync(lambda: all(queue.field(job_id, "waiters") for job_id in ids), within_s=WITHIN_S)
    waiters = {queue.field(job_id, "waiters") for job_id in ids}
    for _ in range(2):
        claimed = queue.claim(len(ids) // 2)
        queue.exchange(0, [Settlement(job.id, job.token, Outcome.COMPLETE) for job in claimed])
    return waiters


@pytest.mark.usefixtures("no_polling")
def test_threads_share_one_subscription_and_take_turns_to_read_it(live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(40)

    with Client(live_queue.url) as client, ThreadPoolExecutor(len(ids)) as threads:
        ended = threads.map(client.wait, ids, timeout=WITHIN_S)

        assert len(complete_when_all_wait(live_queue, ids)) == 1
        assert [job.id for job in ended] == ids


@pytest.mark.usefixtures("no_polling")
def test_more_waiting_threads_than_connections_need_no_retry(live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(60)

    with connect_sync(live_queue.url, retry_s=0, timeout_s=WITHIN_S, connections=10) as store:
        waits = [wait_for_end(JobRef(job_id, live_queue.name, created=True), None) for job_id in ids]
        with ThreadPoolExecutor(len(ids)) as threads:
            ended = [threads.submit(store.run, plan) for plan in waits]
            complete_when_all_wait(live_queue, ids)

            assert [future.result(WITHIN_S).id for future in ended] == ids


@pytest.mark.one_server
@pytest.mark.usefixtures("no_polling")
async def test_many_tasks_open_few_connections(live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(100)
    database, last_id = live_queue.raw.client_info()["db"], live_queue.raw.client_id()

    def count_connections() -> int:
        return sum(int(each["db"]) == database and int(each["id"]) > last_id for each in live_queue.raw.client_list())

    async with AsyncClient(live_queue.url, timeout=WITHIN_S) as client, asyncio.timeout(WITHIN_S):
        ended = asyncio.gather(*(client.wait(JobRef(job_id, live_queue.name, created=True)) for job_id in ids))
        await asyncio.to_thread(complete_when_all_wait, live_queue, ids)
        await ended
        assert count_connections() <= 12

        await asyncio.gather(*(client.job(job_id) for job_id in ids))
        assert count_connections() <= 20


@pytest.mark.one_server
@pytest.mark.usefixtures("no_polling")
async def test_tasks_share_one_subscription_which_closes_with_the_client(live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(200)

    async with AsyncClient(live_queue.url) as client, asyncio.timeout(WITHIN_S):
        ended = asyncio.gather(*(client.wait(JobRef(job_id, live_queue.name, created=True)) for job_id in ids))
        [subscriber] = await asyncio.to_thread(complete_when_all_wait, live_queue, ids)
        channel = waiter_channel(str(subscriber).strip())

        assert [job.id for job in await ended] == ids
        assert live_queue.raw.pubsub_numsub(channel)[0][1] == 1
    await eventually(lambda: live_queue.raw.pubsub_numsub(channel)[0][1] == 0)


@pytest.mark.usefixtures("no_polling")
@pytest.mark.filterwarnings("ignore:This process.*is multi-threaded:DeprecationWarning")
def test_a_forked_child_has_its_own_subscription(live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(2)
    with Client(live_queue.url) as client, ThreadPoolExecutor(1) as threads:
        in_parent = threads.submit(client.wait, ids[0])
        eventually_sync(lambda: live_queue.field(ids[0], "waiters"), within_s=WITHIN_S)
        if (pid := os.fork()) == 0:
            status = 1
            try:
                status = int(client.wait(ids[1], timeout=WITHIN_S).state != "completed")
                client.close()
            finally:
                os._exit(status)

        eventually_sync(lambda: live_queue.field(ids[1], "waiters"), within_s=WITHIN_S)
        assert live_queue.field(ids[0], "waiters") != live_queue.field(ids[1], "waiters")
        first, second = live_queue.claim(2)
        live_queue.settle(second, Outcome.COMPLETE)
        assert os.waitpid(pid, 0)[1] == 0
        live_queue.settle(first, Outcome.COMPLETE)
        assert in_parent.result(WITHIN_S).state == "completed"


@pytest.mark.one_server
async def test_a_closed_subscription_delays_the_answer_and_is_opened_again(
    client: Any, live_queue: LiveQueue, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("leaseforge.store.subscriptions.RECONNECT_S", 0)
    for job_id in live_queue.add_many(2):
        waiting = await start_waiting(client, live_queue, job_id)

        live_queue.raw.client_kill_filter(_type="pubsub")
        live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)

        assert (await waiting).state == "completed"


def test_a_job_lists_each_waiter_once_and_only_the_latest_hundred(live_queue: LiveQueue) -> None:
    job_id, subscribers = live_queue.add(), [f"{number:012x}" for number in range(105)]

    live_queue.store.run_many([watch_call(live_queue.name, job_id, each) for each in [*subscribers, subscribers[50]]])

    assert str(live_queue.field(job_id, "waiters")).split() == subscribers[5:]


@pytest.fixture
def old_users(live_queue: LiveQueue) -> Iterator[dict[str, str]]:
    """The URL of each role, with rules that allow no Pub/Sub."""
    users = {name.replace("leaseforge-", "old-"): rules for name, rules in user_rules().items()}
    for name, rules in users.items():
        old_rules = (*rules.split(), "resetchannels", "-@pubsub")
        live_queue.raw.execute_command("ACL", "SETUSER", name, "on", "nopass", *old_rules)
    yield {name.removeprefix("old-"): re.sub("//(.*@)?", f"//{name}:any@", live_queue.url) for name in users}
    live_queue.raw.acl_deluser(*users)


@pytest.mark.one_server
async def test_a_worker_that_may_not_publish_ends_the_job_whole(
    client: Any, live_queue: LiveQueue, old_users: dict[str, str]
) -> None:
    job_id = live_queue.add(unique_key="once")
    waiting = await start_waiting(client, live_queue, job_id)

    with LiveQueue(old_users["worker"]) as worker:
        worker.settle(worker.claim_one(), Outcome.COMPLETE)

    assert (await waiting).state == "completed"
    assert not live_queue.raw.exists(live_queue.key("unique:once"))
    live_queue.audit()


@pytest.mark.one_server
@pytest.mark.parametrize("role", ["producer", "reader"])
async def test_a_client_that_may_not_subscribe_polls(
    live_queue: LiveQueue, old_users: dict[str, str], role: str
) -> None:
    job_id = live_queue.add()
    live_queue.raw.acl_log_reset()

    with Client(old_users[role]) as sync_client:
        async with AsyncClient(old_users[role]) as async_client:
            waiting = asyncio.gather(Either(sync_client).wait(job_id), async_client.wait(job_id))
            await eventually(lambda: sum(entry["count"] for entry in live_queue.raw.acl_log()) == 2, within_s=WITHIN_S)
            live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)

            assert [job.state for job in await waiting] == ["completed"] * 2


@pytest.mark.one_server
async def test_waiting_works_while_redis_rejects_writes(client: Any, live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    live_queue.raw.config_set("min-replicas-to-write", 1)
    try:
        with pytest.raises(TimeoutError, match="still ready"):
            await client.wait(job_id, timeout=0.1)
    finally:
        live_queue.raw.config_set("min-replicas-to-write", 0)
