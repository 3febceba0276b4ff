"""A gateway in this process, on a free loopback port."""

from collections.abc import AsyncIterator, Awaitable, Mapping
from contextlib import asynccontextmanager
from typing import Any

import grpc
import pytest

from leaseforge.common.config import read_settings
from leaseforge.store.async_store import Store
from leaseforge_api.grpc.queue_pb2_grpc import QueueServiceStub
from leaseforge_api.grpc.server import running_gateway
from leaseforge_api.grpc.settings import GatewaySettings
from leaseforge_auth.access.permissions import Role
from tests.api.conftest import SECRET, Bearer

Metadata = tuple[tuple[str, str], ...]


@asynccontextmanager
async def gateway(store: Store, **environ: str) -> AsyncIterator[str]:
    """Serves with settings of its own. Yields the address."""
    given = {f"LEASEFORGE_{name}": value for name, value in environ.items()}
    defaults = {
        "LEASEFORGE_AUTH_SECRET": SECRET,
        "LEASEFORGE_GATEWAY_ADDR": "127.0.0.1:0",
        "LEASEFORGE_METRICS_ADDR": "off",
    }
    async with running_gateway(read_settings(GatewaySettings, defaults | given), store) as port:
        yield f"127.0.0.1:{port}"


@pytest.fixture(scope="module")
async def address(store: Store) -> AsyncIterator[str]:
    async with gateway(store) as listening:
        yield listening


@pytest.fixture(scope="module")
async def stub(address: str) -> AsyncIterator[Any]:
    """A client of the gateway that sends no token by itself."""
    async with grpc.aio.insecure_channel(address) as channel:
        yield QueueServiceStub(channel)


def as_metadata(headers: Mapping[str, str]) -> Metadata:
    return tuple((name.lower(), value) for name, value in headers.items())


@pytest.fixture
async def producer(bearer: Bearer) -> Metadata:
    """The token of an account that may enqueue and read its own jobs."""
    return as_metadata(bearer(Role.PRODUCER))


async def refusal(call: Awaitable[Any]) -> grpc.StatusCode:
    """The status code that a refused call ends with."""
    with pytest.raises(grpc.aio.AioRpcError) as refused:
        await call
    return refused.value.code()
