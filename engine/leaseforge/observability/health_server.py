"""Serves probes and metrics from a thread, so that a busy event loop cannot delay them."""

import errno
import json
import os
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, NamedTuple
from weakref import WeakSet

from leaseforge.common.config import host_and_port, setting
from leaseforge.common.sockets import format_address, open_listener
from leaseforge.model.errors import LeaseforgeError
from leaseforge.observability.metrics import has_bearer_token

_REQUEST_TIMEOUT_S = 5.0
_TEXT = "text/plain; version=0.0.4; charset=utf-8"
_OFF = "off"


class PreferredAddress(NamedTuple):
    """Host and port to listen on. If the port is taken, a free one is used."""

    host: str
    port: int


def optional_address(text: str) -> tuple[str, int] | None:
    """Parses host:port, or `off` for none."""
    return None if text.strip().lower() == _OFF else host_and_port(text)


def metrics_address_setting(port: int) -> Any:
    """Declares the address of probes and metrics, for settings classes of processes. `port` is the default."""
    return setting(
        "LEASEFORGE_METRICS_ADDR",
        default=PreferredAddress("127.0.0.1", port),
        parse=optional_address,
        help="host:port of /livez, /health, /ready and /metrics; off for none. Unless set, a taken port is replaced",
    )


_listeners: WeakSet[socket.socket] = WeakSet()


def _close_listeners() -> None:
    """A fork that outlives this process would keep the port from its successor."""
    for listener in _listeners:
        listener.close()


os.register_at_fork(after_in_child=_close_listeners)


class AddressInUse(LeaseforgeError):
    """The address for probes and metrics cannot be used. The message says how to choose another."""


@dataclass(frozen=True, slots=True)
class Health:
    """The state that probes report."""

    redis_ok: bool | None
    """None for the parent of several processes, which does not use Redis."""
    accepts_work: bool


class HealthServer:
    """Serves /livez, /health, /ready and /metrics.

    /livez answers 200 while the process runs, also without Redis. /health and /ready answer 503 without Redis, /ready
    also while the process accepts no work. Probes send nothing to Redis: they report how the last calls of the process
    went. With a `metrics_token`, /metrics needs it as a bearer token.

    Raises AddressInUse. If the port of a PreferredAddress is taken, uses a free port.
    """

    def __init__(
        self,
        address: tuple[str, int],
        *,
        health: Callable[[], Health],
        metrics: Callable[[], bytes],
        metrics_token: str = "",
    ) -> None:
        host, port = address

        class Handler(_Handler):
            pages = _Pages(health, metrics, metrics_token)

        class Server(ThreadingHTTPServer):
            daemon_threads = True

            def server_bind(self) -> None:
                self.socket.close()
                self.socket = open_listener((host, self.server_address[1]))
                self.server_address = self.socket.getsockname()

        try:
            try:
                self._server = Server((host, port), Handler)
            except OSError as error:
                if error.errno != errno.EADDRINUSE or not isinstance(address, PreferredAddress):
                    raise
                self._server = Server((host, 0), Handler)
        except OSError as error:
            why = "is in use" if error.errno == errno.EADDRINUSE else f"cannot be used ({error.strerror})"
            raise AddressInUse(
                f"{format_address(address)} {why}: choose another address for probes and metrics "
                "(LEASEFORGE_METRICS_ADDR=127.0.0.1:0 for any free port, off for none)"
            ) from error
        _listeners.add(self._server.socket)
        self._thread = threading.Thread(
            target=self._server.serve_forever, kwargs={"poll_interval": 0.1}, name="health", daemon=True
        )
        self._thread.start()

    @property
    def address(self) -> tuple[str, int]:
        """The address it listens on, with the actual port."""
        host, port = self._server.server_address[:2]
        return str(host), int(port)

    def close(self) -> None:
        """Stops serving."""
        self._server.shutdown()
        self._server.server_close()
        self._thread.join(1.0)


@contextmanager
def serve_health(
    address: tuple[str, int] | None, *, health: Callable[[], Health], metrics: Callable[[], bytes], metrics_token: str
) -> Iterator[str]:
    """Runs a HealthServer inside the block. Yields its address, or `off` if `address` is None."""
    if address is None:
        yield _OFF
        return
    server = HealthServer(address, health=health, metrics=metrics, metrics_token=metrics_token)
    try:
        yield format_address(server.address)
    finally:
        server.close()


@dataclass(frozen=True, slots=True)
class _Pages:
    health: Callable[[], Health]
    metrics: Callable[[], bytes]
    metrics_token: str

    def get(self, path: str, authorization: str | None) -> tuple[HTTPStatus, str, bytes] | None:
        """Returns status, content type and body for a path, or None if the path is unknown."""
        match path:
            case "/livez":
                return HTTPStatus.OK, "application/json", b'{"status":"ok"}'
            case "/health":
                health = self.health()
                return _probe("ok", "unavailable", health.redis_ok is not False, health)
            case "/ready":
                health = self.health()
                return _probe("ready", "not_ready", health.redis_ok is not False and health.accepts_work, health)
            case "/metrics" if self.metrics_token and not has_bearer_token(authorization, self.metrics_token):
                return HTTPStatus.UNAUTHORIZED, "application/json", b'{"status":"unauthorized"}'
            case "/metrics":
                return HTTPStatus.OK, _TEXT, self.metrics()
            case _:
                return None


def _probe(good: str, bad: str, fine: bool, health: Health) -> tuple[HTTPStatus, str, bytes]:
    answer = {"status": good if fine else bad}
    if health.redis_ok is not None:
        answer["redis"] = "ok" if health.redis_ok else "unavailable"
    body = json.dumps(answer, separators=(",", ":")).encode()
    return HTTPStatus.OK if fine else HTTPStatus.SERVICE_UNAVAILABLE, "application/json", body


class _Handler(BaseHTTPRequestHandler):
    pages: _Pages
    server_version = "leaseforge"
    sys_version = ""
    timeout = _REQUEST_TIMEOUT_S

    def do_GET(self) -> None:
        """Answers a probe or a scrape."""
        self._answer(with_body=True)

    def do_HEAD(self) -> None:
        """Answers without a body."""
        self._answer(with_body=False)

    def do_POST(self) -> None:
        """Refuses the method."""
        self.send_response(HTTPStatus.METHOD_NOT_ALLOWED)
        self.send_header("Allow", "GET, HEAD")
        self.send_header("Content-Length", "0")
        self.end_headers()

    do_PUT = do_PATCH = do_DELETE = do_OPTIONS = do_TRACE = do_CONNECT = do_POST

    def log_message(self, format: str, *args: object) -> None:
        """Logs nothing: probes come every few seconds."""

    def _answer(self, *, with_body: bool) -> None:
        page = self.pages.get(self.path.partition("?")[0], self.headers.get("Authorization"))
        status, content_type, body = page or (HTTPStatus.NOT_FOUND, "application/json", b'{"status":"not_found"}')
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Cache-Control", "no-store")
        if status is HTTPStatus.UNAUTHORIZED:
            self.send_header("WWW-Authenticate", "Bearer")
        self.end_headers()
        if with_body:
            self.wfile.write(body)
