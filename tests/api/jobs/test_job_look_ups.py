"""A request about one job searches the queues for it once."""

from typing import Any
from unittest.mock import patch

import pytest

from leaseforge.core.queries.find_queues import find_queues_with
from leaseforge.core.transitions.actions.jobs import delete_job
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from tests.api.conftest import Client
from tests.api.support import claim_job, kill_job

REQUESTS: list[tuple[str, str, dict[str, Any] | None]] = [
    ("dead", "GET /api/jobs/{}", None),
    ("dead", "GET /api/jobs/{}/log", None),
    ("dead", "POST /api/jobs/{}/retry", None),
    ("dead", "POST /api/jobs/{}/retry", {"payload": 1}),
    ("dead", "POST /api/dlq/{}/retry", None),
    ("dead", "POST /api/jobs/{}/requeue", None),
    ("dead", "POST /api/jobs/{}/reveal", {"reason": "a ticket"}),
    ("dead", "DELETE /api/jobs/{}", None),
    ("dead", "DELETE /api/dlq/{}", None),
    ("scheduled", "POST /api/jobs/{}/cancel", None),
    ("scheduled", "POST /api/jobs/{}/reprioritise", {"priority": 1}),
    ("scheduled", "POST /api/jobs/{}/reschedule", {"delay_seconds": 5}),
    ("scheduled", "POST /api/delayed/{}/promote", None),
    ("scheduled", "DELETE /api/delayed/{}", None),
    ("running", "POST /api/leases/{}/restart", None),
    ("deleted", "POST /api/jobs/{}/restore", None),
]


async def add_job(store: Store, state: str, queue: str) -> str:
    if state == "dead":
        return await kill_job(store, queue)
    if state == "running":
        return (await claim_job(store, queue)).id
    job_id = (await store.run(enqueue_job(new_job("echo", queue=queue, delay_ms=60_000)))).id
    if state == "deleted":
        await store.run(delete_job(job_id))
    return job_id


async def test_each_request_searches_the_queues_once(
    client: Client, admin: dict[str, str], store: Store, subtests: pytest.Subtests
) -> None:
    for number, (state, request, body) in enumerate(REQUESTS):
        with subtests.test(request):
            method, path = request.format(await add_job(store, state, f"queue-{number}")).split()

            with patch("leaseforge.core.queries.jobs.find_queues_with", wraps=find_queues_with) as searches:
                answer = await client.request(method, path, json=body, headers=admin)

            assert answer.is_success, answer.text
            assert searches.call_count == 1
