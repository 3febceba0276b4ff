"""One job over gRPC."""

from typing import Any

from leaseforge.core.queries.jobs import get_job
from leaseforge.store.async_store import Store
from leaseforge_api.grpc.queue_pb2 import EnqueueTaskRequest
from tests.api.grpc.conftest import Metadata


async def test_a_job_is_stored_with_its_options(stub: Any, store: Store, producer: Metadata) -> None:
    request = EnqueueTaskRequest(task_type="send_email", payload=b'{"to": "ada"}', max_retries=3, queue="mail")

    answer = await stub.EnqueueTask(request, metadata=producer)

    job = await store.run(get_job(answer.task_id))
    assert answer.status == "QUEUED"
    assert (job.type, job.payload, job.content_type) == ("send_email", b'{"to": "ada"}', "application/json")
    assert (job.queue, job.options.max_attempts, job.created_by) == ("mail", 3, "producer")
