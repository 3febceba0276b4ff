"""Batches as tasks see them: in a worker, in a child process, and in `run_task`."""

import re
from pathlib import Path
from typing import Any

import pytest

from leaseforge import BadInput, Client, Context, Members, Worker, task
from leaseforge.testing import run_task


@task(queue="pages", isolate=True)
def crawl(ctx: Context, depth: int) -> Members | None:
    if depth:
        ctx.add_to_batch("crawl", depth - 1, queue="links", delay=7200)
    return ctx.members


@pytest.mark.slow
def test_nested_batches_wait_for_the_members_that_tasks_add(redis_url: str) -> None:
    with Client(redis_url) as client:
        outer = client.batch([crawl.job(0)], then=crawl.job(0, queue="links"), within=3600)
        inner = client.batch([crawl.job(2)], then=crawl.job(1), within=3600, member_of=outer)

        Worker([crawl], redis_url=redis_url, queues="pages,links").run_until_idle(skip_delays=True)

        assert [client.result(batch, timeout=0) for batch in (inner, outer)] == [Members(completed=3)] * 2


def test_a_stopping_worker_reports_its_members(redis_url: str) -> None:
    @task(queue="pages")
    async def fetch(ctx: Context) -> None:
        pass

    with Client(redis_url) as client:
        member = fetch.job()
        batch = client.batch([member], then=fetch.job(queue="links"))

        with Worker([fetch], redis_url=redis_url, queues="pages"):
            client.result(member.id, timeout=30)

        assert client.job(batch).members == Members(completed=1)


def test_only_a_member_can_add_members() -> None:
    assert [job.batch for job in run_task(crawl, 1, batch="site").follow_ups] == ["site"]
    with pytest.raises(BadInput, match="not a member of a batch"):
        run_task(crawl, 1).raise_if_failed()


def test_the_code_in_the_guide_runs(redis_url: str) -> None:
    page = (Path(__file__).parents[2] / "docs" / "guides/batches.md").read_text(encoding="utf-8")
    guide: dict[str, Any] = {}
    exec("".join(re.findall(r"^```python\n(.*?)^```$", page, re.MULTILINE | re.DOTALL)), guide)

    guide["test_report_counts_failures"]()
    with Client(redis_url) as client:
        assert client.job(guide["start_campaign"](client, ["ada@example.com"])).members == Members(open=1)
