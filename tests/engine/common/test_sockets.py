import socket

import httpx

from leaseforge.common.config import host_and_port
from leaseforge.common.sockets import open_listener
from leaseforge.observability.health_server import Health, serve_health


def list_loopback_hosts():
    try:
        open_listener(("::1", 0)).close()
    except OSError:
        return ["127.0.0.1"]
    return ["127.0.0.1", "::1"]


def test_an_address_without_a_host_answers_on_ipv4_and_ipv6():
    with open_listener(host_and_port(":0")) as listener:
        for host in list_loopback_hosts():
            with (
                socket.create_connection((host, listener.getsockname()[1]), timeout=10),
                listener.accept()[0] as served,
            ):
                assert served.getpeername()[0].endswith(host)


def test_probes_without_a_host_answer_on_ipv4_and_ipv6():
    with serve_health(
        host_and_port(":0"), health=lambda: Health(True, True), metrics=bytes, metrics_token=""
    ) as served:
        for host in list_loopback_hosts():
            url = httpx.URL(scheme="http", host=host, port=int(served.rpartition(":")[2]), path="/livez")
            assert httpx.get(url, verify=False, trust_env=False).status_code == 200
