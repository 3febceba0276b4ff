"""Tiles, charts and incidents count failed attempts and retrying jobs alike."""

import pytest

from leaseforge.core.transitions.settle.settlements import Outcome
from tests.console.browsing import live_regions
from tests.support.live_queue import LiveQueue

FAILURE = {"max_attempts": 5, "delay_ms": 3_600_000, "error_kind": "OSError", "error_message": "down"}


@pytest.fixture
def queue(redis_url):
    with LiveQueue(redis_url) as opened:
        yield opened


def run_jobs(queue, count, outcome, job_type="sync", **settlement):
    for _ in range(count):
        queue.add(type=job_type)
        queue.settle(queue.claim_one(), outcome, job_type=job_type, **settlement)


async def test_polls_are_no_failed_attempts_in_any_chart_or_tile(viewer, queue):
    run_jobs(queue, 6, Outcome.FAIL, is_polling=True, **FAILURE)
    run_jobs(queue, 2, Outcome.FAIL, **FAILURE)
    run_jobs(queue, 1, Outcome.SNOOZE, **FAILURE)
    run_jobs(queue, 1, Outcome.COMPLETE)

    for path in ("/queues/line", "/metrics?queue=line&range=15m"):
        assert "Failed with retry 2 in total" in await viewer.text(f"/console{path}"), path
    assert "Failed attempts 20% last 5 min" in await viewer.text("/console/queues/line")


@pytest.mark.parametrize("others", [0, 3])
async def test_an_incident_keeps_up_with_the_tiles_while_jobs_arrive(viewer, queue, app, others):
    run_jobs(queue, others, Outcome.FAIL, "other", **FAILURE)
    run_jobs(queue, 30, Outcome.FAIL, **FAILURE)
    app.state.live.refresh()
    assert "30 jobs wait to retry" in await viewer.text("/console")

    run_jobs(queue, 7, Outcome.FAIL, **FAILURE)

    regions = live_regions((await viewer.get("/console")).text)
    assert f"Retrying {37 + others}" in regions["totals"]
    assert "37 jobs wait to retry" in regions["incidents"]
    assert "37 of its 37 attempts failed" in regions["incidents"]


@pytest.mark.parametrize("path", ["/queues/line", "/metrics?range=15m"])
async def test_a_legend_counts_the_last_attempt_of_a_dead_job_once(viewer, queue, path):
    run_jobs(queue, 3, Outcome.FAIL, **FAILURE)
    run_jobs(queue, 2, Outcome.FAIL, **FAILURE | {"max_attempts": 1})

    assert "Failed with retry 3 in total Dead 2 in total" in await viewer.text(f"/console{path}")
