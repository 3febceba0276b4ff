"""A client generated from ForgeQueue's own .proto file works unchanged."""

from pathlib import Path
from typing import Any

import grpc
import pytest
from google.protobuf import descriptor_pool, message_factory
from google.protobuf.descriptor_pb2 import FileDescriptorSet
from grpc_tools import protoc

from leaseforge import Context, Worker, task
from leaseforge.core.queries.jobs import get_job
from leaseforge.model.states import JobState
from leaseforge.store.async_store import Store
from tests.api.grpc.conftest import gateway
from tests.support import eventually
from tests.support.secure_redis import secure_url

PROTO = """
syntax = "proto3";
package queue.v1;
message EnqueueTaskRequest {
  string task_type = 1;
  bytes  payload    = 2;
  int32  max_retries = 3;
  int32  delay_seconds = 4;
}
message EnqueueTaskResponse {
  string task_id = 1;
  string status  = 2;
  int64  timestamp = 3;
}
service QueueService {
  rpc EnqueueTask(EnqueueTaskRequest) returns (EnqueueTaskResponse);
}
"""


@pytest.fixture
def messages(tmp_path: Path) -> Any:
    """The two message classes, by their names, apart from those of our own queue.proto."""
    (tmp_path / "queue.proto").write_text(PROTO)
    compiled = tmp_path / "queue.bin"
    assert protoc.main(["protoc", f"-I{tmp_path}", f"--descriptor_set_out={compiled}", "queue.proto"]) == 0
    pool = descriptor_pool.DescriptorPool()
    for file in FileDescriptorSet.FromString(compiled.read_bytes()).file:
        pool.Add(file)
    return lambda name: message_factory.GetMessageClass(pool.FindMessageTypeByName(f"queue.v1.{name}"))


@task
def send_email(_context: Context, payload: dict[str, str]) -> str:
    return f"sent to {payload['to']}"


async def test_its_job_is_enqueued_without_a_token_and_completes(messages: Any, store: Store, redis_url: str) -> None:
    request = messages("EnqueueTaskRequest")(task_type="send_email", payload=b'{"to":"a@b.com"}', max_retries=3)

    async with gateway(store, GATEWAY_AUTH="off") as address, grpc.aio.insecure_channel(address) as channel:
        enqueue_task = channel.unary_unary(
            "/queue.v1.QueueService/EnqueueTask",
            request_serializer=type(request).SerializeToString,
            response_deserializer=messages("EnqueueTaskResponse").FromString,
        )
        answer: Any = await enqueue_task(request)

    with Worker([send_email], redis_url=secure_url(redis_url, "worker")):

        async def completed() -> bool:
            return (await store.run(get_job(answer.task_id))).state is JobState.COMPLETED

        await eventually(completed, within_s=60)
    job = await store.run(get_job(answer.task_id))
    assert answer.status == "QUEUED"
    assert answer.timestamp > 0
    assert (job.result, job.options.max_attempts, job.created_by) == (b'"sent to a@b.com"', 3, "grpc")
