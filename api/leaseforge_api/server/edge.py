"""The outermost middleware. It handles all requests, including errors and unknown paths."""

import asyncio
import time
from collections.abc import Callable, Iterable, MutableMapping, Sequence
from http import HTTPStatus
from typing import Any

import structlog
from litestar.enums import ScopeType
from litestar.types import ASGIApp, Receive, Scope, Send

from leaseforge.observability import log_events
from leaseforge_api.metrics.http_metrics import UNMATCHED, HttpMeters
from leaseforge_api.server.request_ids import HEADER, request_id
from leaseforge_api.server.slashes import keep_slashes
from leaseforge_auth.access.addresses import Network, is_trusted_proxy
from leaseforge_auth.audit.action import SCOPE_KEY, Action

CONTENT_SECURITY_POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
    "form-action 'self'; base-uri 'none'; frame-ancestors 'none'; object-src 'none'"
)
# For routes with the option INLINE_IMAGES.
WITH_INLINE_IMAGES = CONTENT_SECURITY_POLICY.replace("img-src 'self'", "img-src 'self' data:")
SECURITY_HEADERS = {
    b"content-security-policy": CONTENT_SECURITY_POLICY.encode(),
    b"x-content-type-options": b"nosniff",
    # With no-referrer, browsers would send `Origin: null` with the console's forms.
    b"referrer-policy": b"same-origin",
    b"cross-origin-opener-policy": b"same-origin",
    b"cross-origin-resource-policy": b"same-origin",
}
INLINE_IMAGES = "inline_images"
"""Route option that allows `data:` images, which style sheets of libraries may use."""
# Frequent requests by probes and pages. Logged as `debug` if they succeed.
ROUTINE = ("/livez", "/health", "/ready", "/metrics", "/static/")
AUDIT_HEADER = b"x-audit-id"
"""Response header with the id of the request's audit entry."""
EVENT_STREAM = b"text/event-stream"
ONE_YEAR = b"max-age=31536000"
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
        if self.stop.is_set():
            headers[b"connection"] = b"close"
        response = _Response(send, headers, method, scope, on_stream=self.meters.streaming)
        self.meters.began()
        log_fields = structlog.contextvars.bind_contextvars(request_id=own_id)
        try:
            await self.app(scope, receive, response.send)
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

    def _log_request(self, scope: MutableMapping[str, Any], response: "_Response", method: str, started: float) -> None:
        identity = scope.get("user")
        # The template has few values. Paths contain ids.
        route = scope.get("path_template") or UNMATCHED
        duration_s = time.perf_counter() - started
        metric_s = duration_s if response.streams_from is None else response.streams_from - started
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


class _BodyNotWanted(Exception):
    """Stops an application that keeps sending a body in response to HEAD."""


class _Response:
    """Sends a response with the common headers, and without its body for HEAD and OPTIONS.

    Before it sends the headers, it completes the request's audit entry with the status.
    """

    def __init__(
        self,
        send: Any,
        headers: dict[bytes, bytes],
        method: str,
        scope: MutableMapping[str, Any],
        *,
        on_stream: Callable[[], None],
    ) -> None:
        self._send = send
        self.on_stream = on_stream
        self.streams_from: float | None = None
        """Start of an event stream by `time.perf_counter()`, None for other responses."""
        self.scope = scope
        self.headers = headers
        self.is_options = method == "OPTIONS"
        self.has_body = method not in _ROUTED_AS
        self.status = 0
        self.is_cut_short = False

    async def send(self, message: Any) -> None:
        """Sends an ASGI message."""
        if message["type"] == "http.response.start":
            self.status = int(message["status"])
            of_route = message.get("headers", ())
            if self.is_options and self.status == HTTPStatus.METHOD_NOT_ALLOWED:
                self.status = HTTPStatus.NO_CONTENT
                of_route = [(name, value) for name, value in of_route if name.lower() == b"allow"]
            headers = self._all_headers(of_route)
            if (action := self._action()) is not None:
                await action.close(self.status)
                if action.is_written:
                    headers.append((AUDIT_HEADER, action.id.encode()))
            message = {**message, "status": self.status, "headers": headers}
        elif message["type"] == "http.response.body" and not self.has_body:
            if self.is_cut_short:
                raise _BodyNotWanted
            self.is_cut_short = bool(message.get("more_body"))
            message = {"type": "http.response.body", "body": b"", "more_body": False}
        await self._send(message)

    def _all_headers(self, of_route: Iterable[tuple[bytes, bytes]]) -> list[tuple[bytes, bytes]]:
        """Returns the headers of the route and the common ones, which take precedence. Notices event streams."""
        common = self.headers
        if (handler := self.scope.get("route_handler")) is not None and handler.opt.get(INLINE_IMAGES):
            common[b"content-security-policy"] = WITH_INLINE_IMAGES.encode()
        headers, has_cache_control = [], False
        for given_name, value in of_route:
            name = given_name.lower()
            if name == b"cache-control":
                has_cache_control = True
            elif name == b"content-type" and self.has_body and value.startswith(EVENT_STREAM):
                self.streams_from = time.perf_counter()
                self.on_stream()
            if name not in common:
                headers.append((name, _with_head(value) if name == b"allow" else value))
        headers += common.items()
        if not has_cache_control:
            headers.append((b"cache-control", b"no-store"))
        return headers

    async def fail(self) -> None:
        """Completes the audit entry after an error, if no response was sent."""
        if (action := self._action()) is not None:
            await action.close(HTTPStatus.INTERNAL_SERVER_ERROR)

    def _action(self) -> Action | None:
        action: Action | None = self.scope.get(SCOPE_KEY)
        return action if action is not None and action.has_begun else None


def _with_head(value: bytes) -> bytes:
    """Adds HEAD to the value of `Allow` if it has GET."""
    methods = {method.strip() for method in value.split(b",")}
    return b", ".join(sorted(methods | ({b"HEAD"} if b"GET" in methods else set())))
