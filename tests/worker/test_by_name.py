"""Workers publish the options of their tasks, and apply them to follow-ups and children that are created by name."""

import threading

import pytest

from leaseforge import Client, Context, Steps, Worker, named_job, task
from leaseforge.core.catalog.task_catalog import read_recent_catalog
from leaseforge.model.task_options import VersionState
from tests.support import eventually_sync
from tests.support.published_tasks import publish

pytestmark = pytest.mark.slow


@task(queue="events", key=lambda account: account, ordered=True, priority=3)
def apply_event(account: str) -> None: ...


@task(key=lambda account: account.lower(), key_limit=2, unique=lambda account: account.upper())
def without_queue(account: str) -> None: ...


@task(queue="remote", key=lambda account: account, key_limit=4)
def remote(account: str) -> None: ...


@task(queue="main")
def from_thread(ctx: Context, name: str) -> None:
    thread = threading.Thread(target=lambda: ctx.enqueue(name, {"account": "Ada"}, delay=3600))
    thread.start()
    thread.join()


@task(queue="main", isolate=True)
def from_child(ctx: Context, name: str) -> None:
    ctx.enqueue(name, {"account": "Ada"}, delay=3600)


@task(queue="main")
def from_step(ctx: Context, name: str) -> None:
    Steps().call("child", named_job(name, {"account": "Ada"}, delay=3600))


@pytest.mark.parametrize(
    ("parent", "name", "expected"),
    [
        (from_thread, "apply_event", ("events", 3, "Ada", 1, True, None)),
        (from_thread, "without_queue", ("main", 0, "ada", 2, False, "without_queue:ADA")),
        (from_thread, "remote", ("remote", 0, "Ada", 4, False, None)),
        (from_thread, "unknown", ("main", 0, None, None, False, None)),
        (from_child, "apply_event", ("events", 3, "Ada", 1, True, None)),
        (from_child, "without_queue", ("main", 0, "ada", 2, False, "without_queue:ADA")),
        (from_child, "remote", ("remote", 0, "Ada", 4, False, None)),
        (from_step, "apply_event", ("events", 3, "Ada", 1, False, None)),
        (from_step, "without_queue", ("default", 0, "ada", 2, False, None)),
    ],
)
def test_job_of_an_attempt_inherits(redis_url, parent, name, expected):
    with Client(redis_url) as client:
        client.run(publish(remote))
        client.enqueue(parent, name)
        with Worker([parent, apply_event, without_queue], redis_url=redis_url):
            [job] = eventually_sync(lambda: list(client.jobs(f"type:{name}")))

    assert (job.queue, job.priority, job.key, job.key_limit, job.ordered, job.unique_key) == expected


def test_follow_up_stays_with_its_parent_if_its_queue_never_had_a_worker(redis_url):
    with Client(redis_url) as client, Worker([from_thread, apply_event], redis_url=redis_url, queues="main"):
        client.enqueue(from_thread, "apply_event")

        [job] = eventually_sync(lambda: list(client.jobs("type:apply_event")))

    assert (job.queue, job.ordered) == ("main", True)


def test_own_task_wins_over_one_of_the_same_name_in_default(redis_url):
    with Client(redis_url) as client:
        client.run(publish(task(name="apply_event")(lambda: None)))
        with Worker([from_step, apply_event], redis_url=redis_url):
            client.enqueue(from_step, "apply_event")
            [job] = eventually_sync(lambda: list(client.jobs("type:apply_event")))

    assert job.queue == "events"


def test_version_ends_when_its_worker_stops(sync_store, redis_url):
    def states():
        return [version.state for version in sync_store.run(read_recent_catalog(0)).versions.get("remote", ())]

    with Worker([remote], redis_url=redis_url):
        eventually_sync(states)

    assert states() == [VersionState.STOPPED]
