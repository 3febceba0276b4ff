import html
import json
import re

import pytest

from leaseforge.core.transitions.actions.queues import pause_queue
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model import limits
from leaseforge.model.validation import new_job
from leaseforge_console.web.live import find_regions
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


async def test_tabs_divide_the_jobs_and_only_their_own_tab_lists_held_ones(viewer, store):
    retrying = await claim_job(store)
    await settle(store, retrying, Outcome.FAIL, error_kind="OSError", max_attempts=3, delay_ms=2 * HOUR_MS)
    [scheduled] = await add(store, HOUR_MS // 2)
    [held] = await store.run(enqueue_jobs([new_job("remind", queue="mail", key="acme")]))
    await store.run(pause_queue("mail", key="acme"))

    async def tabs(query):
        page = (await viewer.get(DELAYED + query)).text
        links = re.findall(r'href="([^"]+)"', find_regions(page)["kinds"])
        return live_regions(page)["kinds"], [await listed(viewer, html.unescape(link)) for link in links]

    assert await tabs("") == (
        "All delayed 2 Scheduled 1 Retrying 1 Held 1",
        [[scheduled, retrying.id], [scheduled], [retrying.id], [held.id]],
    )
    assert await tabs("?q=type:remind&tab=nonsense") == (
        "All delayed 1 Scheduled 1 Retrying 0 Held 1",
        [[scheduled], [scheduled], [], [held.id]],
    )
    assert await tabs("?q=state:retrying") == (
        "All delayed 1 Scheduled Retrying Held",
        [[retrying.id], [], [retrying.id], []],
    )
    assert "in the next hour, filtered only by queue" in await viewer.text(f"{DELAYED}?q=state:retrying")
    assert await listed(viewer, f"{DELAYED}?q=state:held") == [held.id]
    assert "other pages count them as waiting" in await viewer.text(f"{DELAYED}?tab=held")


@pytest.mark.parametrize(("held", "drawn"), [(3, 1), (1001, 1002)])
async def test_chart_leaves_out_held_jobs_or_says_that_it_has_them(viewer, store, held, drawn):
    await add(store, HOUR_MS // 2)
    await store.run(pause_queue("mail", key="acme"))
    for start in range(0, held, 500):
        await store.run(enqueue_jobs([new_job("echo", queue="mail", key="acme") for _ in range(held)][start:][:500]))

    page = (await viewer.get(f"{DELAYED}?q=queue:mail")).text

    bars = json.loads(html.unescape(re.search('data-chart="([^"]+)"', page)[1]))[-1]
    assert sum(int(bar.replace(",", "")) for bar in bars) == drawn
    assert re.search("1 delayed job in the next hour .* Scheduled 1 ", live_regions(page)["due"])
    assert ("also include 1,001 held jobs" in page) is (held > 1000)


async def test_job_behind_more_held_jobs_than_a_search_reads_is_listed_and_counted(viewer, store, monkeypatch):
    monkeypatch.setattr(limits, "MAX_SEARCHED", 50)
    later = await add(store, 2 * HOUR_MS)
    await store.run(pause_queue("mail", key="acme"))
    await store.run(enqueue_jobs([new_job("echo", queue="mail", key="acme") for _ in range(200)]))

    assert await listed(viewer, DELAYED) == later
    assert "Key acme Waits for its key mail" in await viewer.text(f"{DELAYED}?tab=held")
    assert "50 of 200 jobs" in await viewer.text(f"{DELAYED}?tab=held")


async def test_next_page_keeps_the_search(viewer, store):
    ids = await add(store, *range(HOUR_MS, 52 * HOUR_MS, HOUR_MS))
    await add(store, 60 * HOUR_MS, queue="other")

    link = re.search(r'href="([^"]+)"\s+rel="next"', (await viewer.get(f"{DELAYED}?q=queue:mail")).text)[1]

    assert await listed(viewer, html.unescape(link)) == ids[50:]


@pytest.mark.parametrize(("query", "status"), [("q=state:none", 400), ("cursor=x", 400), ("q=queue:never", 404)])
async def test_bad_search_is_explained(viewer, query, status):
    answer = await viewer.get(f"{DELAYED}?{query}")

    assert (answer.status_code, "Check your search" in answer.text) == (status, True)


async def test_word_without_a_match_offers_its_type_on_the_same_tab(viewer, store):
    [job_id] = await add(store, HOUR_MS)

    page = (await viewer.get(f"{DELAYED}?q=remin&tab=scheduled")).text

    [link] = re.findall(r'href="([^"]+tab=scheduled)">type: remind<', page)
    assert await listed(viewer, html.unescape(link)) == [job_id]
