"""URLs against real servers: TLS, Sentinel's own credentials, and a cluster with the wrong scheme."""

import json
from collections.abc import Iterator
from contextlib import ExitStack, nullcontext
from urllib.parse import quote

import pytest

from leaseforge import AsyncClient, Client
from leaseforge.common.redis_url import parse_redis_url
from leaseforge.model.errors import StoreUnavailable
from leaseforge.store.async_store import connect
from leaseforge.store.connections import BLOCKING, open_client
from leaseforge.store.server_check import layout_call
from leaseforge.store.sync_store import connect_sync
from tests.cluster.redis_cluster import OwnCluster
from tests.deploy.proxies import certificate
from tests.support.leaseforge_processes import LEASEFORGE
from tests.support.ports import free_port
from tests.support.processes import ProcessGroup
from tests.support.servers import launch_server, server_binary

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
        ("rediss://:{password}@127.0.0.1:{port}?{cert}", "not trusted. Add ca_certs"),
        ("rediss://:{password}@127.0.0.1:{port}?{cert}&ca_certs=/dev/null", "are PEM files"),
        ("rediss://:{password}@127.0.0.1:{port}?{cert}&ca_certs=missing.pem", "are PEM files"),
        ("rediss://:{password}@127.0.0.1:{port}?{ca}&certfile=/dev/null", "are PEM files"),
        ("rediss://:{password}@127.0.0.2:{port}?{ca}&{cert}", "mismatch.*check_hostname=false"),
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


@pytest.mark.system
@pytest.mark.parametrize("is_in_url", [True, False])
async def test_a_private_authority_is_trusted_despite_the_strict_defaults_of_python(tmp_path, monkeypatch, is_in_url):
    """The server's certificate has no Authority Key Identifier."""
    (tmp_path / "ca").mkdir()
    authority = certificate(tmp_path / "ca")
    cert, key = certificate(tmp_path, signed_by=authority)
    port = free_port()
    config = {"tls-port": str(port), "tls-cert-file": str(cert), "tls-key-file": str(key), "tls-auth-clients": "no"}
    url = f"rediss://127.0.0.1:{port}"
    if is_in_url:
        url += f"?ca_certs={authority[0]}"
    else:
        monkeypatch.setenv("SSL_CERT_FILE", str(authority[0]))

    with ExitStack() as stack:
        stack.callback(launch_server(tmp_path / "redis", server_binary("redis"), config).stop)
        job = stack.enter_context(Client(url)).enqueue("work")
        async with AsyncClient(url) as client:
            assert (await client.job(job)).type == "work"


@pytest.mark.system
def test_check_advises_on_the_certificate(url_parts, processes):
    url = "rediss://:{password}@127.0.0.1:{port}?{cert}".format(**url_parts)
    check = processes([*LEASEFORGE, "check", "--json"], env={"LEASEFORGE_REDIS_URL": url})

    assert check.wait() == 4
    [finding] = json.loads(check.output())["findings"]
    assert "ca_certs=FILE" in finding["fix"]
    assert "ca_certs" not in finding["detail"]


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
