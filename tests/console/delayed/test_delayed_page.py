import html
import json
import re

import pytest

from leaseforge.core.transitions.enqueue import enqueue_jobs
from leaseforge.core.transitions.worker import Outcome
from leaseforge.model.validation import new_job
from tests.api.support import claim_job, settle
from tests.console.browsing import live_regions

DELAYED = "/console/delayed"
HOUR_MS = 3_600_000


async def add(store, *delays_ms, queue="mail", job_type="remind"):
    jobs = [new_job(job_type, queue=queue, delay_ms=delay_ms) for delay_ms in delays_ms]
    return [job.id for job in await store.run(enqueue_jobs(jobs))]


async def listed(visitor, path):
    return re.findall(r'<tr id="job-([^"]+)"', (await visitor.get(path)).text)


async def test_jobs_of_all_queues_are_listed_by_due_time(operator, viewer, store):
    assert "No delayed jobs" in await operator.text(DELAYED)
    late, early, _ready = await add(store, 3 * HOUR_MS, HOUR_MS, 0)
    retrying = await claim_job(store)
    await settle(store, retrying, Outcome.FAIL, error_kind="OSError", max_attempts=3, delay_ms=2 * HOUR_MS)

    assert await listed(operator, DELAYED) == [early, retrying.id, late]
    assert await listed(operator, f"{DELAYED}?q=type:remind") == [early, late]
    assert await listed(operator, f"{DELAYED}?q=state:retrying") == [retrying.id]
    assert await listed(operator, f"{DELAYED}?q=state:ready") == []
    assert re.search("Run now….* Cancel….* Reschedule…", await operator.text(DELAYED))
    assert "Run now" not in await viewer.text(DELAYED)


@pytest.mark.parametrize(
    ("query", "current", "legend", "peak"),
    [
        ("", "24 h", "Scheduled 4 Later 1", "3"),
        ("?seconds=3600", "1 h", "Scheduled 1 Later 4", "1"),
        ("?q=queue:other&seconds=7", "1 h", "Scheduled 1", "1"),
    ],
)
async def test_chart_covers_the_time_in_which_most_jobs_fall_due(viewer, store, query, current, legend, peak):
    await add(store, 60_000, queue="other")
    await add(store, *[5 * HOUR_MS] * 3, 100 * HOUR_MS)

    page = (await viewer.get(DELAYED + query)).text

    assert re.search(rf'aria-current="true">\s*{current}', page)
    assert legend in live_regions(page)["due"]
    assert max(json.loads(html.unescape(re.search('data-chart="([^"]+)"', page)[1]))[-1]) == peak


async def test_next_page_keeps_the_search(viewer, store):
    ids = await add(store, *range(HOUR_MS, 52 * HOUR_MS, HOUR_MS))
    await add(store, 60 * HOUR_MS, queue="other")

    link = re.search(r'href="([^"]+)"\s+rel="next"', (await viewer.get(f"{DELAYED}?q=queue:mail")).text)[1]

    assert await listed(viewer, html.unescape(link)) == ids[50:]


@pytest.mark.parametrize(("query", "status"), [("q=state:none", 400), ("cursor=x", 400), ("q=queue:never", 404)])
async def test_bad_search_is_explained(viewer, query, status):
    answer = await viewer.get(f"{DELAYED}?{query}")

    assert (answer.status_code, "Check your search" in answer.text) == (status, True)
