"""`ordered` and `cost` together with `Retry`, `Continue`, steps, batches and child processes."""

from pathlib import Path

import pytest

from leaseforge import BadInput, Continue, Retry, Steps, current_context, task
from leaseforge.core.transitions.actions.queues import configure_queue
from leaseforge.features.batches.producer import create_batch
from leaseforge.model.keys import queue_key
from leaseforge.testing import EagerClient
from tests.support.raw_client import raw_client
from tests.worker.workers import a_worker, all_ended, ended, enqueue

ORDERED = {"key": "acme", "ordered": True}


@task(**ORDERED)
def note(path: str, text: str) -> None:
    with Path(path).open("a") as file:
        print(text, file=file)


@task(**ORDERED, cost=100)
def crawl(path: str, page: int = 1) -> Continue | None:
    note(path, f"page{page}")
    current_context().enqueue(note.job(path, f"row{page}"))
    if page < 3:
        return Continue(payload={"path": path, "page": page + 1}, after=0.02, cost=30 if page == 2 else None)


@task(**ORDERED, cost=100, isolate=True)
def crawl_isolated(path: str, page: int = 1) -> Continue | None:
    return crawl(path, page)


@task(**ORDERED)
def workflow(path: str) -> None:
    steps = Steps()
    steps.sleep("nap", 0.02)
    steps.call("child", note.using(ordered=False).job(path, "child"))
    note(path, "parent")


@task(cost=100)
def retry_once(cost: float | None) -> None:
    if current_context().attempt == 1:
        raise Retry(after=0, cost=cost)


@pytest.mark.slow
@pytest.mark.parametrize("crawler", [crawl, crawl_isolated], ids=["thread", "child process"])
async def test_continuing_job_stays_first_and_pays_for_each_page(store, redis_url, tmp_path, crawler):
    path = tmp_path / "notes"
    await store.run(configure_queue("default", {"rate": 0.001, "burst": 1000}))
    await enqueue(store, crawler.job(str(path)), note.job(str(path), "next"))

    async with a_worker(redis_url, crawler, note):
        await all_ended(store, 5)

    assert path.read_text().split() == ["page1", "page2", "page3", "next", "row1", "row2", "row3"]
    with raw_client(redis_url) as raw:
        assert int(float(raw.hget(queue_key("default", "meta"), "tokens"))) == 1000 - 100 - 100 - 30 - 4


async def test_members_of_a_batch_keep_their_order_across_steps(store, redis_url, tmp_path):
    path = tmp_path / "notes"
    members = [workflow.job(str(path)), note.job(str(path), "second")]
    await store.run(create_batch(members, note.using(ordered=False).job(str(path), "then")))

    async with a_worker(redis_url, workflow, note):
        await all_ended(store, 4)

    assert path.read_text().split() == ["child", "parent", "second", "then"]


async def test_retry_keeps_or_replaces_the_cost(store, redis_url):
    ids = await enqueue(store, *map(retry_once.job, (None, 0, 7.5)))

    async with a_worker(redis_url, retry_once):
        assert [(await ended(store, job_id)).cost for job_id in ids] == [100, 1, 8]


@pytest.mark.parametrize("kind", [Retry, Continue])
def test_invalid_cost_is_refused(kind):
    with pytest.raises(BadInput, match="cost: must be a number"):
        kind(cost=-1)


def test_eager_mode_ignores_the_order(tmp_path):
    EagerClient().enqueue(crawl.job(str(tmp_path / "notes"), 2))

    assert (tmp_path / "notes").read_text().split() == ["page2", "row2", "page3", "row3"]
