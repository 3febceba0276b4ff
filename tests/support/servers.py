"""Starts Redis servers for tests and measurements."""

import os
from collections import deque
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Protocol

import pytest
import redis

from leaseforge.features.embedded.binary import BUNDLED, EmbeddedServerError, ServerBinary, find_binary
from leaseforge.features.embedded.server import EmbeddedServer
from tests.support.components import unavailable
from tests.support.ports import free_port
from tests.support.programs import require_system_mark
from tests.support.secure_redis import IS_SECURE, load_users, plain_url, secure_config

BINARIES = {"embedded": BUNDLED, "redis": "redis-server"}
SERVER_PARAMS = ["embedded", pytest.param("redis", marks=pytest.mark.system)]
DATABASES = 64
IS_CLUSTER = os.environ.get("LEASEFORGE_TEST_SERVER") == "cluster"
_CHOSEN = "redis" if IS_SECURE or IS_CLUSTER else os.environ.get("LEASEFORGE_TEST_SERVER", "embedded")


class Databases(Protocol):
    """A server or a cluster that gives tests their databases."""

    def clean_database(self) -> str:
        """Returns the URL of an empty database."""


class OwnServer:
    """The Redis server of a test session. It stores nothing on disk."""

    def __init__(self, embedded: EmbeddedServer) -> None:
        self.embedded = embedded
        self.pid = embedded.pid
        # Database 0 stays unused, so that a test which forgets to ask for a database is easy to find.
        self._numbers = deque(range(1, DATABASES))

    @property
    def port(self) -> int:
        assert self.embedded.port is not None
        return self.embedded.port

    def clean_database(self) -> str:
        """Empties the next logical database. Returns its URL. Refuses a server that we did not start."""
        url = plain_url(self.port, self._numbers[0])
        self._numbers.rotate(-1)
        with redis.Redis.from_url(url) as client:
            answering = client.info("server")["process_id"]
            assert answering == self.pid, f"port {self.port} belongs to process {answering}, not to ours ({self.pid})"
            client.flushdb()
        return url


def server_binary(name: str) -> ServerBinary:
    """Returns the server program `embedded` or `redis`. Skips the test if it is not installed."""
    assert name in BINARIES, f"unknown server {name!r}, expected one of {sorted(BINARIES)}"
    if name not in ("embedded", _CHOSEN):
        require_system_mark(BINARIES[name])
    binary = find_binary(BINARIES[name])
    if binary is None:
        unavailable(f"{BINARIES[name]} is not installed")
    return binary


def chosen_binary() -> ServerBinary:
    """Returns the server program that LEASEFORGE_TEST_SERVER names. The default is `embedded`."""
    return server_binary(_CHOSEN)


def start_server(data_dir: Path) -> OwnServer:
    """Starts the Redis server of a test session."""
    tls = secure_config(data_dir) if IS_SECURE else {}
    server = OwnServer(launch_server(data_dir, chosen_binary(), {"databases": str(DATABASES), **tls}))
    if tls:
        load_users(server.port, tls)
    return server


@contextmanager
def running_shipped_redis(folder: Path) -> Iterator[str]:
    """Starts a Redis with the configuration and the users of Compose. Yields its URL."""
    lines = (Path(__file__).parents[2] / "deploy/compose/redis.conf").read_text().splitlines()
    shipped = dict(line.split(maxsplit=1) for line in lines if not line.startswith(("#", "dir ")))
    config = shipped | secure_config(folder)
    server = launch_server(folder, server_binary("redis"), config)
    try:
        load_users(server.port, config)
        yield plain_url(server.port, 0)
    finally:
        server.stop()


def launch_server(folder: Path, binary: ServerBinary, config: Mapping[str, str] | None = None) -> EmbeddedServer:
    """Starts a Redis server without persistence on a free port. With `cluster-enabled`, it also gets a bus port."""
    for attempt in range(5):
        options = {"enable-debug-command": "yes", **(config or {})}
        if options.get("cluster-enabled") == "yes":
            options["cluster-port"] = str(free_port())
        if "tls-cert-file" in options:
            options.setdefault("tls-port", str(free_port()))
        server = EmbeddedServer(
            folder / f"try-{attempt}", port=free_port(), durable=False, binary=binary, config=options
        )
        try:
            return server.start()
        except EmbeddedServerError:  # another program took the port after we looked
            server.stop()
            if attempt == 4:
                raise
    raise AssertionError("unreachable")
