"""Celery jobs, results and chains of retries of every release run and resolve today."""

import pytest

from leaseforge import Client
from leaseforge.celery.exceptions import TaskRevokedError
from leaseforge.client.default import redirect_to
from tests.releases.celery_app import ARGUMENTS, app
from tests.releases.dumps import RELEASES, as_cases
from tests.support.leaseforge_processes import start_worker

WITH_CELERY = [release for release in RELEASES if "celery-waiting" in release.facts["jobs"]]


@pytest.mark.parametrize("release", as_cases(WITH_CELERY))
def test_stored_celery_jobs_continue(release, redis_url, processes):
    release.load(redis_url)

    def get(name):
        with redirect_to(redis_url):
            return app.AsyncResult(release.facts["jobs"][f"celery-{name}"]).get(timeout=60)

    start_worker(processes, redis_url, "tests.releases.celery_app", "--queues", "celery,celery-idle")

    assert get("completed") == get("waiting") == list(ARGUMENTS)
    assert get("ended-chain") == get("open-chain") == {"page": 4, "retries": 3}
    with pytest.raises(LookupError, match="no card"):
        get("failed")
    with pytest.raises(ConnectionError, match="down at retry 1"):
        get("retrying")
    with pytest.raises(TaskRevokedError):
        get("revoked")
    with Client(redis_url) as client:
        assert "leap-day" in [schedule.name for schedule in client.schedules()]
