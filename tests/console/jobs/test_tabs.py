"""The tabs of the job list agree with the other pages, and explain the jobs that the list lacks."""

import pytest

from leaseforge.core.transitions.actions.queues import pause_queue
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.features.search.counts import JobCounts
from leaseforge.features.search.find import JobPage
from leaseforge.model.query import parse_query
from leaseforge.model.states import JobState
from leaseforge.model.steps import StepKind
from leaseforge.model.validation import new_job
from leaseforge_auth.access.permissions import Role
from leaseforge_console.jobs.views import JobList
from tests.console.browsing import live_regions, words
from tests.console.jobs.test_arguments import follow
from tests.console.jobs.test_list import listed
from tests.control.actions.limited import limit_root
from tests.support import eventually
from tests.support.live_queue import LiveQueue
from tests.support.steps import start, suspend


@pytest.mark.parametrize(("q", "total"), [("", 14), ("state:running", 12), ("state:waiting", 2)])
def test_jobs_that_wait_in_a_worker_for_a_slot_count_as_waiting(q, total):
    counts = JobCounts(14, {JobState.READY: 2, JobState.RUNNING: 12}, None, 14)
    jobs = JobList(parse_query(q), "", JobPage((), total, 0, 0, None, 0), counts, total, 8, {})

    assert [(tab.label, tab.count) for tab in jobs.tabs[:3]] == [("All", 14), ("Waiting", 10), ("Running", 4)]
    assert [text for text, _ in jobs.waiting_elsewhere] == ["8 waiting in workers for a slot"] * (q == "state:waiting")


async def test_held_jobs_are_explained_under_waiting_and_are_not_in_the_legend_of_delayed(operator, store):
    held = await store.run(enqueue_jobs([new_job("echo", queue="mail", key="acme") for _ in range(3)]))
    await store.run(enqueue_jobs([new_job("echo", queue="mail", delay_ms=600_000)]))
    await operator.submit("/console/queues/mail/pause?key=acme", key="acme")

    page = (await operator.get("/console/jobs?q=queue:mail+state:ready")).text
    delayed = (await operator.get("/console/delayed")).text

    assert "Waiting 3" in words(page)
    assert "No job matches" not in page
    assert sorted(listed(await follow(operator, page, "Show 3 held for their key"))) == sorted(job.id for job in held)
    assert "Delayed 1 " in words(delayed)
    assert "Scheduled 1 " in live_regions(delayed)["due"]


@pytest.mark.parametrize("filters", ["", "type:keyed", "tag:vip", "key:acme queue:mail"])
async def test_waiting_includes_held_jobs_beside_every_filter(operator, store, filters):
    def jobs(count, **options):
        return [new_job("keyed", queue="mail", key="acme", tags=["vip"], **options) for _ in range(count)]

    held = await store.run(enqueue_jobs(jobs(6)))
    await store.run(enqueue_jobs([*jobs(5, delay_ms=600_000), *jobs(5, delay_ms=86_400_000)]))
    await operator.submit("/console/queues/mail/pause?key=acme", key="acme")

    waiting = (await operator.get(f"/console/jobs?q=state:waiting {filters}")).text
    scheduled = await operator.text(f"/console/jobs?q=state:scheduled {filters}")

    assert sorted(listed(waiting)) == sorted(job.id for job in held)
    assert "Waiting 6 Running 0 Scheduled 10" in words(waiting)
    assert "Waiting 6 Running 0 Scheduled 10" in scheduled
    assert "16 jobs, including 6 held for their key" in scheduled
    assert "All delayed 10 Scheduled 10 Retrying 0 Held 6" in await operator.text(f"/console/delayed?q={filters}")


async def test_the_sidebar_counts_waits_on_every_page(viewer, app, redis_url):
    with LiveQueue(redis_url, "sidebar") as queue:
        for _ in range(2):
            suspend(queue, start(queue), StepKind.SIGNAL)
        queue.add(delay_ms=60_000)
        app.state.live.refresh()

        async def has_count():
            return "Workflows 2 Schedules Leases Delayed 3 Dead letters" in await viewer.text("/console/jobs")

        await eventually(has_count)


async def test_a_type_that_fills_the_first_page_can_be_hidden(viewer, store):
    await store.run(enqueue_jobs([new_job("flood") for _ in range(60)]))
    assert "fills this page" not in await viewer.text("/console/jobs")
    [other] = await store.run(enqueue_jobs([new_job("rare")]))

    page = (await viewer.get("/console/jobs")).text

    assert "flood fills this page." in words(page)
    assert listed(await follow(viewer, page, "Hide this type")) == [other.id]


async def test_rows_that_would_look_the_same_show_their_id(operator, store):
    jobs = await store.run(enqueue_jobs([new_job("echo", {"n": number}) for number in (1, 1, 2)]))

    text = await operator.text("/console/jobs")

    assert [f"n {number} · {job.id[:8]}…" in text for number, job in zip((1, 1, 2), jobs, strict=True)] == [
        True,
        True,
        False,
    ]


async def test_limited_search_counts_only_the_held_jobs_of_own_queues(operator, store, redis_url):
    for queue in ("mail", "billing"):
        await store.run(enqueue_jobs([new_job("echo", queue=queue, key="acme", tags=["order:7"]) for _ in range(3)]))
        await store.run(pause_queue(queue, key="acme"))
    limit_root(redis_url, ["mail"], Role.OPERATOR, "operator")

    assert "Waiting 3 " in await operator.text("/console/jobs?q=order:7")
    assert "Waiting 3 " in await operator.text("/console/jobs?q=type:echo")
