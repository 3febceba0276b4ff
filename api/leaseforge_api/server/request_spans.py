"""Traces each request with a span named after its route. The span continues the caller's trace.

Imported only if tracing is on. Probes, metrics and static files get no spans.
"""

from collections.abc import MutableMapping
from typing import Any, Final

from litestar.enums import ScopeType
from litestar.types import ASGIApp, Receive, Scope, Send
from opentelemetry.context import attach, detach
from opentelemetry.trace import Span, SpanKind, Status, StatusCode, Tracer, set_span_in_context

from leaseforge.model.trace_context import read_headers
from leaseforge.observability.tracing_spans import context_with_parent, remote

_KEY: Final = "leaseforge.span"
_UNTRACED: Final = ("/livez", "/health", "/ready", "/metrics", "/static")
_METHODS: Final = frozenset({"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "TRACE", "CONNECT"})
_STREAM: Final = b"text/event-stream"


class _RequestSpan:
    """The span of one request. For an event stream, it ends when the stream starts."""

    def __init__(self, span: Span, method: str) -> None:
        self.span = span
        self.method = method
        self.route: str | None = None
        self.status = 0
        self.has_ended = False

    def end(self) -> None:
        if self.has_ended:
            return
        self.has_ended = True
        span = self.span
        if self.route:
            span.update_name(f"{self.method} {self.route}")
            span.set_attribute("http.route", self.route)
        if self.status:
            span.set_attribute("http.response.status_code", self.status)
        if self.status >= 500 or not self.status:
            span.set_attribute("error.type", str(self.status or "aborted"))
            span.set_status(Status(StatusCode.ERROR))
        span.end()


class RequestSpans:
    """Outer middleware that starts and ends the span."""

    def __init__(self, app: ASGIApp, tracer: Tracer, *, root_path: str) -> None:
        self.app = app
        self._tracer = tracer
        self._untraced = tuple(f"{prefix}{path}" for path in _UNTRACED for prefix in {"", root_path})

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Traces one request."""
        if scope["type"] != ScopeType.HTTP or scope["path"].startswith(self._untraced):
            await self.app(scope, receive, send)
            return
        request: Any = scope
        headers = [(name, value.decode("latin-1")) for name, value in request["headers"] if name.startswith(b"trace")]
        caller = read_headers(
            next((value for name, value in headers if name == b"traceparent"), None),
            ",".join(value for name, value in headers if name == b"tracestate"),
        )
        method = request["method"] if request["method"] in _METHODS else "_OTHER"
        context = context_with_parent(remote(caller.traceparent, caller.tracestate or None) if caller else None)
        span = self._tracer.start_span(
            "HTTP" if method == "_OTHER" else method,
            context,
            SpanKind.SERVER,
            {"http.request.method": method, "url.scheme": request.get("scheme", "http")},
        )
        request_span = request[_KEY] = _RequestSpan(span, method)

        async def send_and_trace(message: Any) -> None:
            if message["type"] == "http.response.start":
                request_span.status = int(message["status"])
                if any(
                    name.lower() == b"content-type" and value.startswith(_STREAM) for name, value in message["headers"]
                ):
                    request_span.end()
            await send(message)

        token = attach(set_span_in_context(span, context))
        try:
            await self.app(scope, receive, send_and_trace)
        finally:
            detach(token)
            request_span.end()


class RouteSpanName:
    """Inner middleware that adds the route to the span."""

    def __init__(self, app: ASGIApp) -> None:
        self.app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Adds the route template. Paths would contain ids."""
        found: MutableMapping[str, Any] = scope  # type: ignore[assignment]  # with a key of ours besides
        request_span: _RequestSpan | None = found.get(_KEY)
        if request_span is None:
            await self.app(scope, receive, send)
            return

        async def send_and_trace(message: Any) -> None:
            if message["type"] == "http.response.start":
                request_span.route = found.get("path_template")
            await send(message)

        await self.app(scope, receive, send_and_trace)
