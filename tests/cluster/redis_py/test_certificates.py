"""Certificates that are renewed in place are used from the next connection on."""

import re
import shutil
from contextlib import ExitStack, aclosing, contextmanager

import httpx
import pytest

from leaseforge import Client
from leaseforge.model.errors import StoreUnavailable
from leaseforge.store.server_check import layout_call
from tests.cluster.redis_cluster import OwnCluster, running_node
from tests.cluster.topologies import sentinel_topology
from tests.deploy.proxies import certificate
from tests.engine.store.any_store import open_store
from tests.faults.workers import log_lines
from tests.support.leaseforge_processes import start_api_server, start_gateway, start_worker
from tests.support.servers import server_binary
from tests.support.waiting import eventually, eventually_sync

pytestmark = pytest.mark.system


class Certificates:
    """An authority, and the files that Redis and its clients use."""

    def __init__(self, folder):
        self._folders = {name: folder / name for name in ("authority", "server", "client")}
        for each in self._folders.values():
            each.mkdir()
        self.replace_all()

    def replace_all(self):
        self._authority = certificate(self._folders["authority"])
        cert, key = certificate(self._folders["server"], self._authority)
        self.config = {
            "tls-cert-file": str(cert),
            "tls-key-file": str(key),
            "tls-ca-cert-file": str(self._authority[0]),
        }
        self.renew()

    def renew(self, *, is_expired=False):
        self.cert, self.key = certificate(self._folders["client"], self._authority, is_expired=is_expired)
        self.ca = shutil.copy(self._authority[0], self._folders["client"] / "ca.pem")

    def url(self, plain_url):
        return f"{plain_url.replace('://', 's://')}?ca_certs={self.ca}&certfile={self.cert}&keyfile={self.key}"


@pytest.fixture
def certificates(tmp_path):
    return Certificates(tmp_path)


@pytest.fixture
def node(certificates, tmp_path):
    with running_node(tmp_path / "redis", server_binary("redis"), certificates.config) as node:
        yield node


@contextmanager
def running_redis(topology, folder, config):
    """Returns the URL without TLS, and the servers."""
    if topology == "sentinel":
        with sentinel_topology(folder, config | {"tls-replication": "yes"}) as made:
            yield made.url, made.nodes
        return
    with ExitStack() as stack:
        if topology == "single":
            node = stack.enter_context(running_node(folder, server_binary("redis"), config))
            yield f"redis://127.0.0.1:{node.announced_port}", [node]
            return
        config = config | {"cluster-enabled": "yes", "tls-cluster": "yes"}
        nodes = [stack.enter_context(running_node(folder / name, server_binary("redis"), config)) for name in "ab"]
        owner = OwnCluster(nodes).owner("sys")
        # The client must find the node that it calls.
        yield f"cluster://127.0.0.1:{next(node for node in nodes if node is not owner).announced_port}", nodes


def close_connections(*nodes):
    for node in nodes:
        for kind in ("normal", "pubsub"):
            node.client.client_kill_filter(_type=kind)


async def call(store):
    """Returns the text of the error, or "ok"."""
    try:
        await store.run(layout_call())
    except StoreUnavailable as error:
        return f"failed: {error}"
    return "ok"


async def wait_for_outcome(store, text):
    async def has_outcome():
        assert re.search(text, await call(store))
        return True

    await eventually(has_outcome)


@pytest.mark.parametrize("topology", ["single", "sentinel", "cluster"])
async def test_each_reconnect_reads_the_files(topology, certificates, tmp_path):
    with running_redis(topology, tmp_path / "redis", certificates.config) as (url, nodes):
        for kind in ("sync", "async"):
            certificates.renew(is_expired=True)
            async with aclosing(open_store(kind, certificates.url(url), retry_s=0.0, timeout_s=30.0)) as store:
                await wait_for_outcome(store, "The client certificate has expired")
                certificates.renew()
                await wait_for_outcome(store, "^ok")

                certificates.ca.write_text("half written")
                assert await call(store) == "ok"  # its connection stays open
                close_connections(*nodes)
                await wait_for_outcome(store, "are PEM files")
                certificates.renew()
                await wait_for_outcome(store, "^ok")


@pytest.mark.parametrize("name", ["ca", "cert", "key"])
async def test_async_store_keeps_the_certificates_of_a_deleted_file(name, node, certificates):
    url = certificates.url(f"redis://127.0.0.1:{node.announced_port}")
    async with aclosing(open_store("async", url, timeout_s=30.0)) as store:
        assert await call(store) == "ok"

        getattr(certificates, name).unlink()
        close_connections(node)

        assert await call(store) == "ok"


@pytest.mark.parametrize("kind", ["sync", "async"])
@pytest.mark.parametrize("options", ["ca_certs={ca}&certfile={both}", "cert_reqs=none&certfile={cert}&keyfile={key}"])
async def test_tls_options_mean_the_same_in_each_version(kind, options, node, certificates, tmp_path):
    both = tmp_path / "both.pem"
    both.write_text(certificates.cert.read_text() + certificates.key.read_text())
    url = f"rediss://127.0.0.1:{node.announced_port}?{options.format(both=both, **vars(certificates))}"

    async with aclosing(open_store(kind, url)) as store:
        await store.run(layout_call())

    assert node.client.exists("lf:{sys}:schema")


def test_processes_name_an_expired_certificate_and_go_on_with_a_new_authority(node, certificates, processes):
    url = certificates.url(f"redis://127.0.0.1:{node.announced_port}")
    worker = start_worker(processes, url, "--demo")
    server, gateway = start_api_server(processes, url), start_gateway(processes, url)

    certificates.renew(is_expired=True)
    close_connections(node)
    eventually_sync(lambda: "client certificate has expired" in str(log_lines(worker, "redis_lost")), within_s=60)
    certificates.replace_all()
    node.client.execute_command("CONFIG", "SET", *(word for pair in certificates.config.items() for word in pair))

    with Client(url) as client:
        assert client.wait(client.enqueue("echo"), timeout=60).state == "completed"
    for probe in (f"{server.url}/ready", f"http://{gateway.metrics}/ready"):
        eventually_sync(lambda probe=probe: httpx.get(probe, timeout=10, verify=False).is_success, within_s=60)
    eventually_sync(lambda: node.client.pubsub_channels("lf:waiter:workers"), within_s=60)
    worker.wait_for_output("redis_back")
