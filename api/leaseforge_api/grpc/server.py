"""Runs the gateway process: listens, reports its health, and completes open calls before it stops."""

import asyncio
import codecs
import resource
import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import grpc
import structlog
from grpc_health.v1 import health
from grpc_reflection.v1alpha import reflection

from leaseforge.model.errors import StoreError
from leaseforge.observability import log_events, tracing
from leaseforge.observability.health_server import serve_health
from leaseforge.observability.logging import configure_logging
from leaseforge.observability.loop_supervisor import supervise
from leaseforge.observability.metrics import render_metrics
from leaseforge.store.async_store import Store, connect
from leaseforge.store.checks.inspection import check_at_start
from leaseforge_api.grpc.access import Access
from leaseforge_api.grpc.calls import CallInterceptor
from leaseforge_api.grpc.health import HealthService
from leaseforge_api.grpc.metrics import REDIS_LOOP, GatewayMeters
from leaseforge_api.grpc.queue_pb2 import DESCRIPTOR
from leaseforge_api.grpc.queue_pb2_grpc import add_QueueServiceServicer_to_server
from leaseforge_api.grpc.service import QueueService
from leaseforge_api.grpc.settings import GatewaySettings
from leaseforge_api.runtime import STORE_RETRY_S
from leaseforge_api.server.serve import GRACE_S, CannotServe
from leaseforge_auth.redis_users import gateway_permissions
from leaseforge_auth.tokens.access_tokens import AccessTokens
from leaseforge_auth.tokens.api_tokens import ApiTokens
from leaseforge_auth.tokens.jwt import TokenKeys
from leaseforge_control.jobs.enqueuer import Enqueuer

SERVICE = DESCRIPTOR.services_by_name["QueueService"].full_name
MAX_MESSAGE_BYTES = 4 * 1024 * 1024
"""Room for a payload of 1 MiB, or for 1,000 jobs of 4 KiB. A client may send many messages at once."""
OPTIONS = (
    # Fails if the port is taken, instead of sharing it with another process.
    ("grpc.so_reuseport", 0),
    # One limit for all methods: that of EnqueueTasks. Each payload has the engine's limit of 1 MiB.
    ("grpc.max_receive_message_length", MAX_MESSAGE_BYTES),
    ("grpc.max_concurrent_streams", 1000),
    # Keeps the window of each stream at 64 KiB. Else it grows to megabytes, which clients without a token could fill.
    ("grpc.http2.bdp_probe", 0),
    # Closes connections of clients that send pings more often than every 10 s.
    ("grpc.http2.min_ping_interval_without_data_ms", 10_000),
    ("grpc.keepalive_permit_without_calls", 1),
    # Notices clients that vanished without closing their connection.
    ("grpc.keepalive_time_ms", 60_000),
    ("grpc.keepalive_timeout_ms", 20_000),
    # Clients connect again after some minutes, so that new gateways get their share. Streams may last longer.
    ("grpc.max_connection_idle_ms", 5 * 60_000),
    ("grpc.max_connection_age_ms", 5 * 60_000),
    ("grpc.max_connection_age_grace_ms", 60 * 60_000),
)
MAX_CONNECTIONS = 5_000
PING_S = 1.0
PING_PATIENCE_S = 2.0

log = structlog.get_logger()


def serve_gateway(settings: GatewaySettings) -> None:
    """Serves until SIGTERM or SIGINT.

    Raises CannotServe if the address is taken, StoreUnavailable or StoreUnsuitable if Redis cannot be used.
    """
    configure_logging(settings.log_level, format=settings.log_format)
    recording = tracing.start_tracing(settings.tracing, "leaseforge-gateway")
    try:
        asyncio.run(_serve_until_signal(settings))
    finally:
        if recording is not None:
            recording.end()


async def _serve_until_signal(settings: GatewaySettings) -> None:
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop.set)
    async with connect(settings.redis_url, retry_s=STORE_RETRY_S) as store:
        await check_at_start(store, gateway_permissions())
        async with running_gateway(settings, store):
            await stop.wait()
    log.info(log_events.GATEWAY_STOPPED)


@asynccontextmanager
async def running_gateway(settings: GatewaySettings, store: Store) -> AsyncIterator[int]:
    """Serves inside the block and yields the port. Leaving the block completes open calls."""
    meters = GatewayMeters()
    access = Access(
        AccessTokens(store, keys=TokenKeys(settings.auth_secret), ttl_s=0, is_alone=meters.is_alone),
        ApiTokens(store, is_alone=meters.is_alone),
        requires_token=settings.requires_token,
    )
    enqueuer = Enqueuer(store, is_alone=meters.is_alone)
    service, checks = QueueService(store, enqueuer, access, meters), HealthService(meters)
    server = grpc.aio.server(interceptors=[CallInterceptor(access, meters)], options=[*OPTIONS, _connection_limit()])
    add_QueueServiceServicer_to_server(service, server)
    server.add_generic_rpc_handlers((checks.handlers(),))
    reflection.enable_server_reflection([SERVICE, health.SERVICE_NAME, reflection.SERVICE_NAME], server)
    port = _listen(server, settings)
    probes = serve_health(
        settings.metrics_address,
        health=meters.health,
        metrics=lambda: render_metrics(meters.families()),
        metrics_token=settings.metrics_token,
    )
    with probes as metrics:
        async with enqueuer.running(), asyncio.TaskGroup() as loops:
            await _check_redis(store, meters)
            watching = loops.create_task(supervise(REDIS_LOOP, lambda: _watch_redis(store, meters), meters.heartbeats))
            await server.start()
            host = settings.address_text.rpartition(":")[0]
            log.info(log_events.GATEWAY_STARTED, address=f"{host}:{port}", metrics=metrics)
            try:
                yield port
            finally:
                meters.is_stopping = True
                await asyncio.sleep(settings.stop_delay_s)
                checks.end_streams()
                service.end_streams()
                await server.stop(GRACE_S)
                watching.cancel()


async def _watch_redis(store: Store, meters: GatewayMeters) -> None:
    while True:
        await asyncio.sleep(PING_S)
        await _check_redis(store, meters)


async def _check_redis(store: Store, meters: GatewayMeters) -> None:
    try:
        async with asyncio.timeout(PING_PATIENCE_S):
            await store.ping()
        meters.redis_ok = True
    except StoreError, TimeoutError:
        meters.redis_ok = False
    meters.heartbeats.beat(REDIS_LOOP)


def _connection_limit() -> tuple[str, int]:
    """Leaves half of the file descriptors for Redis and probes. Further connections are closed at once."""
    files, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    limit = MAX_CONNECTIONS if files == resource.RLIM_INFINITY else min(MAX_CONNECTIONS, files // 2)
    return "grpc.max_allowed_incoming_connections", limit


def _read_pem(path: str) -> bytes:
    """GRPC fails on a byte order mark, although the check of the settings accepts it."""
    return Path(path).read_bytes().removeprefix(codecs.BOM_UTF8)


def _listen(server: grpc.aio.Server, settings: GatewaySettings) -> int:
    """Opens the port. Raises CannotServe."""
    address = settings.address_text
    try:
        if not settings.tls_cert:
            return server.add_insecure_port(address)
        pair = (_read_pem(settings.tls_key), _read_pem(settings.tls_cert))
        authorities = _read_pem(settings.client_ca) if settings.client_ca else None
        credentials = grpc.ssl_server_credentials([pair], authorities, require_client_auth=authorities is not None)
        return server.add_secure_port(address, credentials)
    except RuntimeError as error:
        raise CannotServe(f"cannot listen on {address}: choose another address (LEASEFORGE_GATEWAY_ADDR)") from error
