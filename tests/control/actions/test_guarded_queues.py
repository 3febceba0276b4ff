"""A guarded queue runs no task of another queue, through any entrance, even for a caller who has both queues."""

import grpc
import pytest

from leaseforge import task
from leaseforge.core.queries.jobs import list_jobs
from leaseforge.model.states import JobState
from leaseforge_api.grpc.queue_pb2 import EnqueueTaskRequest
from leaseforge_api.grpc.queue_pb2_grpc import QueueServiceStub
from leaseforge_worker.queue_guards import parse_guards
from tests.api.grpc.conftest import as_metadata, gateway
from tests.console.conftest import _clean, operator, stranger, visit  # noqa: F401 - fixtures
from tests.control.actions.limited import create_token
from tests.support.secure_redis import secure_url
from tests.worker.workers import a_worker, all_ended

pytestmark = pytest.mark.slow


async def test_the_task_of_another_queue_does_not_run(operator, store, redis_url):  # noqa: F811
    refunds = []

    @task(queue="payments")
    def refund() -> None:
        refunds.append(1)

    token, job = await create_token(store, ["mail", "payments"]), {"type": "refund", "queue": "mail"}
    async with a_worker(
        secure_url(redis_url, "worker"), refund, queues="mail,payments", guarded_queues=parse_guards("mail")
    ):
        assert (await operator.client.post("/api/jobs", json=job, headers=token)).status_code == 201
        async with gateway(store) as address, grpc.aio.insecure_channel(address) as channel:
            request = EnqueueTaskRequest(task_type="refund", payload=b"{}", queue="mail")
            await QueueServiceStub(channel).EnqueueTask(request, metadata=as_metadata(token))
        await operator.submit("/console/jobs/new", payload="{}", **job)

        assert await all_ended(store, 3, queue="mail") == {"dead": 3}

    dead = (await store.run(list_jobs("mail", JobState.DEAD))).items
    assert ({job.reason for job in dead}, refunds) == ({"wrong_queue"}, [])
    assert "may not run in this guarded queue" in await operator.text(f"/console/jobs/{dead[0].id}")
