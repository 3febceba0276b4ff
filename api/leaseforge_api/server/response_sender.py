"""Sends every response: adds the security headers and completes the request's audit entry."""

import time
from collections.abc import Callable, Iterable, MutableMapping
from http import HTTPStatus
from typing import Any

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
AUDIT_HEADER = b"x-audit-id"
"""Response header with the id of the request's audit entry."""
EVENT_STREAM = b"text/event-stream"
ONE_YEAR = b"max-age=31536000"


class _BodyNotWanted(Exception):
    """Stops an application that keeps sending a body in response to HEAD."""


class ResponseSender:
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
        self.has_body = method not in ("HEAD", "OPTIONS")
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
