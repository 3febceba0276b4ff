"""URLs against real servers: TLS, Sentinel's own credentials, and a cluster with the wrong scheme."""

from collections.abc import Iterator
from contextlib import nullcontext
from urllib.parse import quote

import pytest

from leaseforge.errors import StoreUnavailable
from leaseforge.store.async_store import connect
from leaseforge.store.connections import BLOCKING, open_client
from leaseforge.store.server_check import layout_call
from leaseforge.store.sync_store import connect_sync
from leaseforge.store.url import parse_redis_url
from tests.cluster.redis_cluster import OwnCluster
from tests.deploy.proxies import certificate
from tests.support.processes import ProcessGroup
from tests.support.servers import server_binary
from tests.support.waiting import free_port

PASSWORD = "p@/?#+&%:,[ä"


@pytest.fixture(scope="module")
def url_parts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, str]]:
    """Starts Redis and a Sentinel with different certificates and passwords. Both require a client certificate."""
    binary = server_binary("redis").path
    port = free_port(following=1)
    parts = {"password": quote(PASSWORD, safe=""), "port": str(port), "sentinel_port": str(port + 1)}
    monitor = f"sentinel monitor jobs 127.0.0.1 {port} 1\nsentinel down-after-milliseconds jobs 600000"
    with ProcessGroup(tmp_path_factory.mktemp("tls")) as start:
        for prefix, config, arguments, ready in (
            ("", 'save ""', [], "Ready to accept"),
            ("sentinel_", monitor, ["--sentinel"], "+monitor"),
        ):
            folder = tmp_path_factory.mktemp("server")
            cert, key = certificate(folder)
            file = folder / "redis.conf"
            file.write_text(
                f"port 0\nbind 127.0.0.1 127.0.0.2\ntls-port {parts[f'{prefix}port']}\n"
                f"tls-cert-file {cert}\ntls-key-file {key}\ntls-ca-cert-file {cert}\n"
                f"requirepass {prefix}{PASSWORD}\n{config}\n"
            )
            start([binary, file, *arguments], cwd=folder).wait_for_output(ready)
            parts[f"{prefix}ca"] = f"{prefix}ca_certs={cert}"
            parts[f"{prefix}cert"] = f"{prefix}certfile={cert}&{prefix}keyfile={key}"
        yield parts


@pytest.mark.parametrize(
    ("url", "error"),
    [
        ("rediss://:{password}@127.0.0.1:{port}?{ca}&{cert}", None),
        ("rediss://:{password}@127.0.0.1:{port}?{cert}", "certificate verify failed"),
        ("rediss://:{password}@127.0.0.2:{port}?{ca}&{cert}", "mismatch"),
        ("rediss://:{password}@127.0.0.2:{port}?{ca}&{cert}&check_hostname=false", None),
        ("rediss://:{password}@127.0.0.2:{port}?{cert}&cert_reqs=none", None),
    ],
)
@pytest.mark.system
async def test_tls_options_decide_which_server_is_trusted(
    url_parts: dict[str, str], url: str, error: str | None
) -> None:
    url = url.format(**url_parts)
    outcome = pytest.raises(StoreUnavailable, match=error) if error else nullcontext()
    with connect_sync(url) as blocking, outcome:
        blocking.ping()
    async with connect(url) as store:
        with outcome:
            await store.ping()


def test_a_cluster_behind_a_single_server_url_names_the_right_scheme(cluster: OwnCluster) -> None:
    node = next(node for node in cluster.nodes if node is not cluster.owner("sys"))
    with (
        connect_sync(f"redis://127.0.0.1:{node.port}", retry_s=0) as store,
        pytest.raises(StoreUnavailable, match="begins with cluster://"),
    ):
        store.run(layout_call())


@pytest.mark.system
def test_sentinels_have_separate_certificates_and_passwords(url_parts: dict[str, str]) -> None:
    url = (
        "sentinels://:{password}@127.0.0.1:{sentinel_port}/jobs?{ca}&{cert}"
        "&{sentinel_ca}&{sentinel_cert}&sentinel_password=sentinel_{password}"
    )
    client = open_client(BLOCKING, parse_redis_url(url.format(**url_parts)), timeout_s=10, connections=1)
    with client, client.connection_pool.sentinel_manager.sentinels[0]:
        assert client.ping()
