"""Lines, debts, parts and carried values of every release continue on today's worker."""

import pytest

from leaseforge import Client
from tests.releases.dumps import RELEASES, as_cases
from tests.support.leaseforge_processes import start_worker

WITH_EVENTS = [release for release in RELEASES if "event-1" in release.facts["jobs"]]


@pytest.mark.parametrize("release", as_cases(WITH_EVENTS))
def test_stored_lines_parts_and_debts_continue(release, redis_url, processes):
    release.load(redis_url)
    jobs = release.facts["jobs"]

    with Client(redis_url) as client:
        newest = client.enqueue("apply_event", 4, queue="events", key="acme", ordered=True, priority=9)
        start_worker(processes, redis_url, "tests.releases.events", "--queues", "events,tokens")

        line = [*(jobs[f"event-{number}"] for number in (1, 2, 3)), newest.id]
        times = [client.result(job_id, timeout=60) for job_id in line]
        assert times == sorted(times)
        assert client.result(jobs["pages"], timeout=60) == [[1, 2, 3], "request-7"]
        assert client.job(jobs["behind-debt"]).state == "ready"

        client.set_limits("tokens", rate=None)

        assert client.wait(jobs["behind-debt"], timeout=60).state == "completed"
