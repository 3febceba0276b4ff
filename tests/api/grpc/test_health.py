"""Health, reflection, probes and metrics need no token."""

import asyncio
import re
from pathlib import Path
from typing import Any, cast

import grpc
import httpx
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha import reflection_pb2, reflection_pb2_grpc
from prometheus_client.parser import text_string_to_metric_families

from leaseforge.store.async_store import connect
from leaseforge_api.grpc.calls import MAX_REFLECTIONS
from leaseforge_api.grpc.queue_pb2 import EnqueueTaskRequest, NewTask
from leaseforge_api.grpc.queue_pb2_grpc import QueueServiceStub
from tests.api.grpc.conftest import Metadata, gateway, refusal
from tests.support import OwnServer, eventually, free_port
from tests.support.proxy import Proxy

SERVICE = "queue.v1.QueueService"
METRICS = Path(__file__).parents[3] / "docs" / "reference/metrics.md"


async def test_health_and_readiness_follow_redis(server: OwnServer, redis_url: str) -> None:
    metrics = f"127.0.0.1:{free_port()}"
    with Proxy(server.port) as proxy:
        async with (
            connect(proxy.url(redis_url), retry_s=0.1) as store,
            gateway(store, METRICS_ADDR=metrics) as address,
            grpc.aio.insecure_channel(address) as channel,
            httpx.AsyncClient(base_url=f"http://{metrics}") as probes,
        ):
            stub: Any = health_pb2_grpc.HealthStub(channel)

            async def is_reported(status: str, code: int) -> bool:
                answer = await stub.Check(health_pb2.HealthCheckRequest(service=SERVICE))
                name = health_pb2.HealthCheckResponse.ServingStatus.Name(answer.status)
                return (name, (await probes.get("/ready")).status_code) == (status, code)

            await eventually(lambda: is_reported("SERVING", 200), within_s=30)
            proxy.refuse = True
            proxy.cut()
            await eventually(lambda: is_reported("NOT_SERVING", 503), within_s=30)
            assert (await probes.get("/livez")).status_code == 200
            proxy.refuse = False
            await eventually(lambda: is_reported("SERVING", 200), within_s=30)


async def test_reflection_lists_the_services(address: str) -> None:
    async with grpc.aio.insecure_channel(address) as channel:
        stub: Any = reflection_pb2_grpc.ServerReflectionStub(cast(Any, channel))
        call = stub.ServerReflectionInfo(iter([reflection_pb2.ServerReflectionRequest(list_services="")]))
        answer = await call.read()

    names = [service.name for service in answer.list_services_response.service]
    assert {SERVICE, "grpc.health.v1.Health"} <= set(names)


async def test_metrics_are_those_of_the_document(redis_url: str, producer: Metadata) -> None:
    metrics = f"127.0.0.1:{free_port()}"
    async with connect(redis_url) as store, gateway(store, METRICS_ADDR=metrics) as address:
        async with grpc.aio.insecure_channel(address) as channel:
            stub = QueueServiceStub(channel)
            await stub.EnqueueTask(EnqueueTaskRequest(task_type="a"), metadata=producer)
            await refusal(stub.EnqueueTask(EnqueueTaskRequest(task_type="a")))
        async with httpx.AsyncClient() as client:
            page = (await client.get(f"http://{metrics}/metrics")).text

    section = METRICS.read_text("utf-8").split("## Of a gateway process")[1].split("\n## ")[0]
    families = [
        family for family in text_string_to_metric_families(page) if "grpc" in family.name or "gateway" in family.name
    ]
    shown = {
        (family.name + "_total" * (family.type == "counter"), family.type): {
            label for sample in family.samples for label in sample.labels if label != "le"
        }
        for family in families
    }
    rows = re.findall(r"^\| `(\w+)` \| (\w+) \|([^|\n]*)\|", section, re.MULTILINE)
    assert shown == {(name, kind): set(re.findall(r"`(\w+)`", labels)) for name, kind, labels in rows}
    assert 'leaseforge_grpc_call_duration_seconds_count{code="OK",method="EnqueueTask"} 1.0' in page
    assert 'leaseforge_grpc_call_duration_seconds_count{code="UNAUTHENTICATED",method="EnqueueTask"} 1.0' in page


async def test_a_stopping_gateway_answers_what_it_has_received(redis_url: str, producer: Metadata) -> None:
    async with connect(redis_url) as store, gateway(store) as address:
        channel = grpc.aio.insecure_channel(address)
        stream = QueueServiceStub(channel).EnqueueStream(metadata=producer)
        await stream.write(NewTask(task_type="a"))
        answer: Any = await stream.read()

    async with channel:
        assert answer.task_id
        assert await refusal(stream.read()) is grpc.StatusCode.UNAVAILABLE


async def test_a_health_watcher_that_reads_nothing_does_not_block_the_gateway(
    server: OwnServer, redis_url: str
) -> None:
    metrics = f"127.0.0.1:{free_port()}"
    # The gateway can send this client nothing before it reads.
    closed_window = [("grpc.http2.lookahead_bytes", 0), ("grpc.http2.bdp_probe", 0)]
    with Proxy(server.port) as proxy:
        async with (
            connect(proxy.url(redis_url), retry_s=0.1) as store,
            gateway(store, METRICS_ADDR=metrics) as address,
            grpc.aio.insecure_channel(address, options=closed_window) as channel,
            httpx.AsyncClient(base_url=f"http://{metrics}") as probes,
        ):
            stub: Any = health_pb2_grpc.HealthStub(channel)
            watching = [stub.Watch(health_pb2.HealthCheckRequest()) for _ in range(3)]
            await asyncio.gather(*(watch.wait_for_connection() for watch in watching))

            async def is_ready(code: int) -> bool:
                return (await probes.get("/ready")).status_code == code

            proxy.refuse = True
            proxy.cut()
            await eventually(lambda: is_ready(503), within_s=30)
            proxy.refuse = False
            await eventually(lambda: is_ready(200), within_s=30)


async def test_a_health_watcher_sees_that_the_gateway_stops(redis_url: str) -> None:
    async with connect(redis_url) as store, gateway(store) as address:
        channel = grpc.aio.insecure_channel(address)
        stub: Any = health_pb2_grpc.HealthStub(channel)
        watching = stub.Watch(health_pb2.HealthCheckRequest(service=SERVICE))
        first = await watching.read()

    async with channel:
        assert first.status == health_pb2.HealthCheckResponse.SERVING
        assert await watching.read() is grpc.aio.EOF


async def test_reflection_calls_are_limited(address: str) -> None:
    request = reflection_pb2.ServerReflectionRequest(list_services="")
    async with grpc.aio.insecure_channel(address) as channel:
        stub: Any = reflection_pb2_grpc.ServerReflectionStub(cast(Any, channel))
        opened = [stub.ServerReflectionInfo() for _ in range(MAX_REFLECTIONS)]
        for call in opened:
            await call.write(request)
            await call.read()

        # No request: the client reports INTERNAL if the refusal overtakes its write.
        assert await refusal(stub.ServerReflectionInfo().read()) is grpc.StatusCode.UNAVAILABLE
        for call in opened:
            await call.done_writing()
            assert await call.read() is grpc.aio.EOF
        assert await stub.ServerReflectionInfo(iter([request])).read()
