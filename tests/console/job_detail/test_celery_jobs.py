"""The page of a job of `leaseforge.celery`."""

import pytest

from leaseforge import Worker
from leaseforge.celery import Celery
from leaseforge.client.default import redirect_to
from tests.engine.celery.support import isolated_adapter
from tests.support.secure_redis import secure_url


@pytest.mark.parametrize(("limit", "attempts"), [(None, "4 (task default)"), (9, "10")])
async def test_page_shows_the_limit_of_retries_and_the_error_inside_the_retry(operator, redis_url, limit, attempts):
    with isolated_adapter(), redirect_to(redis_url):
        app = Celery("shop")

        @app.task(bind=True)
        def charge(self):
            raise self.retry(exc=ConnectionError("provider is down"), max_retries=limit)

        result = charge.delay()
        Worker([app], redis_url=secure_url(redis_url, "worker")).run_until_idle()

    text = await operator.text(f"/console/jobs/{result.id}")

    assert f"Attempt 1 of {attempts.split()[0]} failed" in text
    assert f"Max attempts {attempts}" in text
    assert "ConnectionError: provider is down" in text
