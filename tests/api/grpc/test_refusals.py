"""Refused calls say why and what to do: a status code, a text, and details for programs."""

import asyncio
from contextlib import suppress
from typing import Any

import grpc
import pytest
import redis
from google.rpc.error_details_pb2 import BadRequest, RetryInfo
from grpc_status import rpc_status

from leaseforge.store.async_store import Store, connect
from leaseforge_api.grpc import server as grpc_server
from leaseforge_api.grpc.queue_pb2 import EnqueueTaskRequest, EnqueueTasksRequest, GetJobRequest, NewTask
from leaseforge_api.grpc.queue_pb2_grpc import QueueServiceStub
from tests.api.grpc.conftest import Metadata, gateway, refusal
from tests.support import OwnServer
from tests.support.proxy import Proxy, calls_of, never

KEYED = EnqueueTaskRequest(task_type="a", idempotency_key="once")


async def refused(call: Any) -> tuple[grpc.StatusCode, str, Any]:
    """Code, text and first detail of a refused call."""
    with pytest.raises(grpc.aio.AioRpcError) as error:
        await call
    failed: Any = error.value
    [detail] = rpc_status.from_call(failed).details
    return failed.code(), failed.details(), detail


async def test_every_invalid_field_is_named_as_in_the_proto_file(stub: Any, producer: Metadata) -> None:
    request = EnqueueTaskRequest(max_retries=-1, queue="a b", tags=[""])

    code, text, detail = await refused(stub.EnqueueTask(request, metadata=producer))

    violations = BadRequest()
    assert detail.Unpack(violations)
    fields = [violation.field for violation in violations.field_violations]
    assert code is grpc.StatusCode.INVALID_ARGUMENT
    assert sorted(fields) == ["max_retries", "queue", "tags", "task_type"]
    assert all(field in text for field in fields)


@pytest.mark.parametrize("content", [b"\xff\xff", b"\x0a\x02\xff\xfe"], ids=["not protobuf", "not utf-8"])
async def test_malformed_messages_are_refused(address: str, producer: Metadata, content: bytes) -> None:
    async with grpc.aio.insecure_channel(address) as channel:
        unary: Any = channel.unary_unary("/queue.v1.QueueService/EnqueueTask")
        code, text, _ = await refused(unary(content, metadata=producer))
        stream: Any = channel.stream_stream("/queue.v1.QueueService/EnqueueStream")
        stream_code = await refusal(stream(iter([content]), metadata=producer).read())

    assert "queue.proto" in text
    assert (code, stream_code) == (grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.INVALID_ARGUMENT)


async def test_a_refusal_is_never_too_large_for_the_client(stub: Any, producer: Metadata) -> None:
    tasks = [NewTask(task_type="a", delay_seconds=-1, timeout_seconds=-1)] * 1000

    code, _, detail = await refused(stub.EnqueueTasks(EnqueueTasksRequest(tasks=tasks), metadata=producer))
    unknown = await refusal(stub.GetJob(GetJobRequest(id="é" * 100_000), metadata=producer))

    assert code is grpc.StatusCode.INVALID_ARGUMENT
    assert detail.ByteSize() < 4096
    assert unknown is grpc.StatusCode.NOT_FOUND


async def test_a_repeated_call_with_the_same_key_returns_the_first_job(stub: Any, producer: Metadata) -> None:
    first, second = [await stub.EnqueueTask(KEYED, metadata=producer) for _ in range(2)]
    other = EnqueueTaskRequest(task_type="b", idempotency_key="once")

    with pytest.raises(grpc.aio.AioRpcError) as taken:
        await stub.EnqueueTask(other, metadata=producer)

    assert second.task_id == first.task_id
    assert second.status == "QUEUED"
    assert taken.value.code() is grpc.StatusCode.ALREADY_EXISTS


async def test_a_full_redis_is_reported_with_the_time_to_wait(stub: Any, producer: Metadata, redis_client: Any) -> None:
    redis_client.config_set("maxmemory", 1)
    try:
        code, text, detail = await refused(stub.EnqueueTask(KEYED, metadata=producer))
    finally:
        redis_client.config_set("maxmemory", 0)

    retry = RetryInfo()
    assert detail.Unpack(retry)
    assert (code, retry.retry_delay.seconds) == (grpc.StatusCode.RESOURCE_EXHAUSTED, 30)
    assert "Redis has no memory left" in text


async def test_without_redis_callers_are_asked_to_try_again(
    server: OwnServer, redis_url: str, producer: Metadata
) -> None:
    with Proxy(server.port) as proxy:
        async with (
            connect(proxy.url(redis_url), retry_s=0.1) as store,
            gateway(store) as address,
            grpc.aio.insecure_channel(address) as channel,
        ):
            stub = QueueServiceStub(channel)
            proxy.refuse = True
            proxy.cut()
            code, _, detail = await refused(stub.EnqueueTask(KEYED, metadata=producer))
            proxy.refuse = False
            answer = await stub.EnqueueTask(KEYED, metadata=producer)

    retry = RetryInfo()
    assert detail.Unpack(retry)
    assert (code, retry.retry_delay.seconds) == (grpc.StatusCode.UNAVAILABLE, 2)
    assert answer.status == "QUEUED"


async def test_the_callers_deadline_ends_the_call_and_a_repetition_is_safe(
    server: OwnServer, redis_url: str, producer: Metadata, redis_client: "redis.Redis"
) -> None:
    with Proxy(server.port) as proxy:
        async with (
            connect(proxy.url(redis_url)) as store,
            gateway(store) as address,
            grpc.aio.insecure_channel(address) as channel,
        ):
            stub = QueueServiceStub(channel)
            proxy.holds = calls_of("enqueue")
            with pytest.raises(grpc.aio.AioRpcError) as late:
                await stub.EnqueueTask(KEYED, metadata=producer, timeout=1)
            proxy.holds = never
            proxy.cut()
            answer = await stub.EnqueueTask(KEYED, metadata=producer)

    assert late.value.code() is grpc.StatusCode.DEADLINE_EXCEEDED
    assert answer.status == "QUEUED"
    assert redis_client.zcard("lf:{default}:ready") == 1


async def test_connections_beyond_the_limit_are_closed(
    store: Store, producer: Metadata, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(grpc_server, "MAX_CONNECTIONS", 2)
    async with gateway(store) as address:
        host, port = address.split(":")
        idle = [await asyncio.open_connection(host, int(port)) for _ in range(2)]
        reader, writer = await asyncio.open_connection(host, int(port))
        with suppress(ConnectionResetError):
            assert await reader.read() == b""
        for _, opened in [*idle, (reader, writer)]:
            opened.close()

        async with grpc.aio.insecure_channel(address) as channel:
            answer = await QueueServiceStub(channel).EnqueueTask(KEYED, metadata=producer, wait_for_ready=True)

    assert answer.status == "QUEUED"
