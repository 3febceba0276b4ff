"""One job over gRPC."""

from typing import Any

import grpc
import pytest

from leaseforge.core.queries.jobs import get_job
from leaseforge.store.async_store import Store
from leaseforge_api.grpc.queue_pb2 import EnqueueTaskRequest, EnqueueTasksRequest, NewTask
from tests.api.grpc.conftest import Metadata


async def test_a_job_is_stored_with_its_options(stub: Any, store: Store, producer: Metadata) -> None:
    request = EnqueueTaskRequest(task_type="send_email", payload=b'{"to": "ada"}', max_retries=3, queue="mail")

    answer = await stub.EnqueueTask(request, metadata=producer)

    job = await store.run(get_job(answer.task_id))
    assert answer.status == "QUEUED"
    assert (job.type, job.payload, job.content_type) == ("send_email", b'{"to": "ada"}', "application/json")
    assert (job.queue, job.options.max_attempts, job.created_by) == ("mail", 3, "producer")


@pytest.mark.parametrize("fields", [{"tags": ["token:[masked]"]}, {"payload": b'{"token": "[masked]"}'}])
async def test_a_job_that_was_copied_with_a_mask_is_refused(stub, producer, fields):
    request = EnqueueTasksRequest(tasks=[NewTask(task_type="send_email", **fields)])

    with pytest.raises(grpc.aio.AioRpcError) as raised:
        await stub.EnqueueTasks(request, metadata=producer)

    assert raised.value.code() is grpc.StatusCode.INVALID_ARGUMENT
    assert "send the real value" in raised.value.details()
