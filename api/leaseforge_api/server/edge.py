"""The outermost middleware. It handles all requests, including errors and unknown paths."""

import asyncio
import time
from collections.abc import MutableMapping, Sequence
from http import HTTPStatus
from typing import Any

import structlog
from litestar.enums import ScopeType
from litestar.types import ASGIApp, Receive, Scope, Send

from leaseforge.observability import log_events
from leaseforge_api.errors import problem_app
from leaseforge_api.metrics.http_metrics import UNMATCHED, WAITED, HttpMeters
from leaseforge_api.server.request_ids import HEADER, request_id
from leaseforge_api.server.response_sender import ONE_YEAR, SECURITY_HEADERS, ResponseSender
from leaseforge_api.server.slashes import keep_slashes
from leaseforge_api.server.upgrades import find_lost_body
from leaseforge_auth.access.addresses import Network, is_trusted_proxy

# Frequent requests by probes and pages. Logged as `debug` if they succeed.
ROUTINE = ("/livez", "/health", "/ready", "/metrics", "/static/")
# For an unknown method, the router answers 405 and lists all methods of the path. Its own answer to OPTIONS lists only
# those of one handler.
_ROUTED_AS = {"HEAD": "GET", "OPTIONS": "WHICH"}

log = structlog.get_logger()


class Edge:
    """Adds request ids and security headers, removes the path prefix, answers HEAD and OPTIONS, logs requests.

    HEAD is answered as GET without the body, OPTIONS with the methods of the path. The path prefix is removed if the
    proxy has not done so. If a route starts with the same text as the prefix, `X-Forwarded-Prefix` from a trusted proxy
    tells that the prefix is already removed.
    """

    def __init__(
        self,
        app: ASGIApp,
        *,
        root_path: str,
        is_https: bool,
        meters: HttpMeters,
        stop: asyncio.Event,
        trusted_proxies: Sequence[Network] = (),
    ) -> None:
        self.app = app
        self.trusted_proxies = trusted_proxies
        self.meters = meters
        self.stop = stop
        self.root_path = root_path
        self.always = SECURITY_HEADERS | ({b"strict-transport-security": ONE_YEAR} if is_https else {})

    async def __call__(self, connection: Scope, receive: Receive, send: Send) -> None:
        """Handles one request. Connections other than HTTP are passed on unchanged."""
        if connection["type"] != ScopeType.HTTP:
            await self.app(connection, receive, send)
            return
        scope: Any = connection
        started = time.perf_counter()
        method = scope["method"]
        scope["root_path"] = ""
        keep_slashes(scope)
        if (
            self.root_path
            and (scope["path"] + "/").startswith(self.root_path + "/")
            and not self._is_prefix_removed(scope)
        ):
            scope["path"] = scope["path"][len(self.root_path) :] or "/"
        if method in _ROUTED_AS:
            # A copy, because uvicorn must still see HEAD. Otherwise it would wait for a body.
            scope = {**scope, "method": _ROUTED_AS[method]}
        own_id = request_id(scope)
        headers = {**self.always, HEADER: own_id.encode()}
        # The parser would take a lost body for the next request of the connection.
        lost_body = find_lost_body(dict(scope["headers"]))
        if lost_body or self.stop.is_set():
            headers[b"connection"] = b"close"
        response = ResponseSender(send, headers, method, scope, on_stream=self.meters.streaming)
        self.meters.began()
        log_fields = structlog.contextvars.bind_contextvars(request_id=own_id)
        try:
            app = self.app if lost_body is None else problem_app(scope, lost_body)
            await app(scope, receive, response.send)
        except Exception:
            await response.fail()
            # For HEAD, the response is complete after its headers. Errors in the body do not matter.
            if not response.is_cut_short:
                raise
        finally:
            self._log_request(scope, response, method, started)
            structlog.contextvars.reset_contextvars(**log_fields)

    def _is_prefix_removed(self, scope: MutableMapping[str, Any]) -> bool:
        values = [value for name, value in scope["headers"] if name == b"x-forwarded-prefix"]
        is_same = [value.decode("latin-1").rstrip("/") for value in values] == [self.root_path]
        return is_same and is_trusted_proxy((scope.get("client") or ("",))[0], self.trusted_proxies)

    def _log_request(
        self, scope: MutableMapping[str, Any], response: ResponseSender, method: str, started: float
    ) -> None:
        identity = scope.get("user")
        # The template has few values. Paths contain ids.
        route = scope.get("path_template") or UNMATCHED
        duration_s = time.perf_counter() - started
        metric_s = duration_s if response.streams_from is None else response.streams_from - started
        metric_s -= scope.get(WAITED, 0)
        self.meters.ended(method, route, response.status, metric_s, was_stream=response.streams_from is not None)
        is_routine = route.startswith(ROUTINE) and response.status < HTTPStatus.BAD_REQUEST
        (log.debug if is_routine else log.info)(
            log_events.REQUEST_ANSWERED,
            method=method,
            route=route,
            status=response.status,
            duration_ms=round(duration_s * 10_000) / 10,
            user=identity.username if identity is not None else None,
        )
