"""A queue with a key of another program: only that queue fails, and the error names the key."""

from typing import Any

import pytest

from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge_auth.access.permissions import Role
from tests.api.conftest import Bearer, Client
from tests.api.support import kill_job

LISTS = (
    *("queues", "queues/fine", "queues/fine/jobs", "jobs", "jobs?type=echo", "dlq", "dlq/groups", "delayed"),
    *("workers", "bulk", "system/stats", "system/health", "metrics/throughput", "metrics/types"),
    *("metrics/history", "metrics/trends"),
)


@pytest.mark.usefixtures("_clean")
@pytest.mark.parametrize("name", ["meta", "counts", "ready", "dead", "errors"])
async def test_a_damaged_queue_fails_alone(
    client: Client, bearer: Bearer, store: Store, redis_client: Any, name: str
) -> None:
    headers = bearer(Role.ADMIN)
    for queue in ("mail", "fine"):
        await kill_job(store, queue)
        await store.run(enqueue_job(new_job("echo", queue=queue)))

    redis_client.set(f"lf:{{mail}}:{name}", "of another program")

    answers = {path: (await client.get(f"/api/{path}", headers=headers)).status_code for path in LISTS}
    assert answers == dict.fromkeys(LISTS, 200)
    path = "/api/dlq/groups?queue=mail" if name == "errors" else "/api/queues/mail"
    refused = await client.get(path, headers=headers)
    assert (refused.status_code, refused.json()["type"]) == (503, "urn:leaseforge:problem:wrong-key-type")
    assert f"lf:{{mail}}:{name}" in refused.json()["detail"]
