"""TLS, and client certificates."""

from pathlib import Path

import grpc
import pytest

from leaseforge.core.queries.jobs import get_job
from leaseforge.store.async_store import Store
from leaseforge_api.grpc.queue_pb2 import EnqueueTaskRequest
from leaseforge_api.grpc.queue_pb2_grpc import QueueServiceStub
from tests.api.grpc.conftest import Metadata, gateway, refusal
from tests.deploy.proxies import certificate

REQUEST = EnqueueTaskRequest(task_type="a")
TIMEOUT_S = 30


@pytest.fixture
def files(tmp_path: Path) -> tuple[Path, Path]:
    """A certificate of localhost that is its own authority, and its key."""
    return certificate(tmp_path)


async def test_a_client_that_trusts_the_certificate_can_call(
    files: tuple[Path, Path], store: Store, producer: Metadata
) -> None:
    cert, key = files
    trusting = grpc.ssl_channel_credentials(cert.read_bytes())

    async with gateway(store, GATEWAY_TLS_CERT=str(cert), GATEWAY_TLS_KEY=str(key)) as address:
        async with grpc.aio.secure_channel(address, trusting) as channel:
            answer = await QueueServiceStub(channel).EnqueueTask(REQUEST, metadata=producer)
        async with grpc.aio.insecure_channel(address) as channel:
            plain = await refusal(QueueServiceStub(channel).EnqueueTask(REQUEST, metadata=producer, timeout=TIMEOUT_S))

    assert answer.status == "QUEUED"
    assert plain is grpc.StatusCode.UNAVAILABLE


async def test_a_client_certificate_replaces_the_token(
    files: tuple[Path, Path], store: Store, tmp_path_factory: pytest.TempPathFactory
) -> None:
    cert, key = files
    other_cert, other_key = certificate(tmp_path_factory.mktemp("other"))
    own = grpc.ssl_channel_credentials(cert.read_bytes(), key.read_bytes(), cert.read_bytes())
    foreign = grpc.ssl_channel_credentials(cert.read_bytes(), other_key.read_bytes(), other_cert.read_bytes())
    saved = cert.with_name("with-byte-order-mark.pem")
    saved.write_text(cert.read_text(), "utf-8-sig", newline="\r\n")
    settings = {"TLS_CERT": str(saved), "TLS_KEY": str(key), "CLIENT_CA": str(saved), "AUTH": "off"}

    async with gateway(store, **{f"GATEWAY_{name}": value for name, value in settings.items()}) as address:
        async with grpc.aio.secure_channel(address, own) as channel:
            answer = await QueueServiceStub(channel).EnqueueTask(REQUEST)
        for credentials in (foreign, grpc.ssl_channel_credentials(cert.read_bytes())):
            async with grpc.aio.secure_channel(address, credentials) as channel:
                call = QueueServiceStub(channel).EnqueueTask(REQUEST, timeout=TIMEOUT_S)
                assert await refusal(call) is grpc.StatusCode.UNAVAILABLE

    assert (await store.run(get_job(answer.task_id))).created_by == "grpc:localhost"
