"""The metrics page."""

import re
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta

import pytest
import redis

from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.statistics.history import WEEK_S, BucketSize
from leaseforge.features.statistics.releases import Release, record_releases
from leaseforge.model.keys import SYSTEM
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from tests.api.support import claim_job, expire_jobs, kill_job, roll_up_now, settle
from tests.console.browsing import Visitor, words
from tests.support.history import plant_runs
from tests.support.live_queue import LiveQueue
from tests.support.raw_client import raw_client


@pytest.fixture
def raw(redis_url: str) -> Iterator[redis.Redis]:
    with raw_client(redis_url) as client:
        yield client


@pytest.mark.parametrize(
    ("release_hours", "cause"), [((20, 3, 0), "with release v3"), ((20,), "around"), ((4, 3), "around")]
)
async def test_slowdown_names_a_release_only_if_exactly_one_fits(
    viewer: Visitor, store: Store, raw: redis.Redis, release_hours: tuple[int, ...], cause: str
) -> None:
    plant_runs(raw, "charge", 2000, ago_s=WEEK_S)
    for hours, run_ms in ((8, 2000), (5, 2000), (2, 4000), (1, 4000)):
        plant_runs(raw, "charge", run_ms, ago_s=hours * 3600)
    await store.run(record_releases(Release(datetime.now(UTC) - timedelta(hours=n), f"v{n}") for n in release_hours))

    page = words((await viewer.get("/console/metrics")).text)

    assert f"charge is 98% slower than last week. p95 rose from 2 s to 4 s. It started {cause}" in page
    for query in ("type=other", "compare=none", "compare=day", "range=90d"):
        assert "slower" not in await viewer.text(f"/console/metrics?{query}")


async def test_links_and_export_keep_the_queue(viewer: Visitor, store: Store, raw: redis.Redis) -> None:
    await kill_job(store, "mail")
    for name in ("=<i>", *(f"type{n}" for n in range(20))):
        plant_runs(raw, name, 100, queue="mail", steps=BucketSize)

    page = (await viewer.get("/console/metrics?queue=mail&range=7d")).text
    export = (await viewer.get("/console/metrics/types.csv?queue=mail")).text

    assert "=<i>" not in page
    for parameter in ("sort=p95", "offset=20"):
        assert f"?queue=mail&amp;range=7d&amp;compare=week&amp;{parameter}" in page
    assert "\n'=<i>,50,0,0," in export
    assert "\ntype9,50," in export


async def test_expired_jobs_have_a_series_and_do_not_count_as_failed(
    viewer: Visitor, store: Store, raw: redis.Redis
) -> None:
    await expire_jobs(store, raw, "sms", 3)

    for query in ("", "queue=sms", "type=echo"):
        text = await viewer.text(f"/console/metrics?range=15m&{query}")
        assert "Failed with retry 0 in total Dead 0 in total Expired 3 in total Share of dead jobs 0%" in text
    assert "Expired" not in await viewer.text("/console/metrics?range=15m&type=other")


async def test_page_handles_no_data_and_invalid_parameters(viewer: Visitor) -> None:
    assert "No jobs ran in this period" in await viewer.text("/console/metrics?range=3h")
    for query, status in (("queue=b%C3%A4d%00", 404), ("range=x", 400), ("compare=x", 400), ("sort=<b>&offset=9", 200)):
        assert (await viewer.get(f"/console/metrics?{query}")).status_code == status


async def test_young_installation_averages_over_its_age_and_compares_nothing(
    viewer: Visitor, store: Store, raw: redis.Redis
) -> None:
    await store.run(enqueue_job(new_job("echo", queue="shop")))
    for queue in (SYSTEM, "shop"):
        plant_runs(raw, "report", 376_000, ago_s=600, jobs=1, queue=queue, steps=BucketSize)
        plant_runs(raw, "charge", 100, ago_s=600, jobs=999, queue=queue, steps=BucketSize)

    for period in ("15m", "1h", "24h", "90d"):
        text = await viewer.text(f"/console/metrics?range={period}")
        [per_minute] = re.findall(r"Completed per minute Completed (\d+)", text)
        assert 80 < int(per_minute) <= 100
        assert "report 1 6 min 50 s 6 min 50 s" in text
        assert "Compare" not in text
    assert "last week" not in await viewer.text("/console")


@pytest.mark.parametrize(
    ("period", "tabs", "current"),
    [("1h", "15 min 1 h 3 h", "1 h"), ("3h", "15 min 1 h Since", "Since"), ("7d", "15 min 1 h Since", "Since")],
)
async def test_switch_never_selects_a_range_that_is_longer_than_the_chart(
    viewer: Visitor, raw: redis.Redis, period: str, tabs: str, current: str
) -> None:
    plant_runs(raw, "charge", 100, ago_s=5400, steps=BucketSize)

    switch = (await viewer.get(f"/console/metrics?range={period}")).text.partition('aria-label="Range">')[2]

    assert words(switch).startswith(tabs)
    assert switch.partition('aria-current="true">')[2].startswith(current)


async def test_table_lists_a_type_that_only_died_of_crashes(viewer: Visitor, redis_url: str) -> None:
    with LiveQueue(redis_url, "mail") as queue:
        job_id = queue.add()
        queue.claim_one()
        queue.expire(job_id)
        queue.sweep(max_recoveries=0)

        assert re.search(r"work 0 .* 100%", await viewer.text("/console/metrics?queue=mail&range=15m"))


async def test_attempts_are_those_that_have_a_run_time(viewer: Visitor, store: Store, raw: redis.Redis) -> None:
    await settle(store, await claim_job(store), Outcome.SNOOZE, delay_ms=60_000)
    await roll_up_now(store, raw, "default")

    assert re.search(r"echo 1 \S+ m?s", await viewer.text("/console/metrics?queue=default"))
