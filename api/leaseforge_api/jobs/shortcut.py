"""Serves ordinary `POST /api/jobs` requests without Litestar's router and parameter parsing, to save CPU time."""

import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any

from litestar import Litestar, Request
from litestar.types import ASGIApp, Receive, Scope, Send

from leaseforge.model.limits import MAX_KEY_BYTES
from leaseforge_api.errors import problem_app
from leaseforge_api.jobs.requests import JobRequest
from leaseforge_api.jobs.routes import answer_enqueue
from leaseforge_api.server.bodies import check_content_type, read_json
from leaseforge_auth.access.headers import first_header

_PATH = "/api/jobs"
_PLAIN_HOST = re.compile(rb"[\w.:\[\]-]*")
_SMALL_LENGTH = re.compile(rb"[1-9]\d{0,4}")


class EnqueueShortcut:
    """Calls the route's middleware, handler and error handler directly. All other requests go to the router.

    Of Litestar's guards and hooks, only `after_exception` runs here. The route has only `QueryCheck`, and queries
    go to the router.
    """

    def __init__(self, app: Litestar, middleware: Sequence[Callable[[ASGIApp], ASGIApp]]) -> None:
        self._router = app.asgi_handler
        self._after_exception = app.after_exception
        self._route = app.route_handler_method_map[_PATH]["POST"]
        self._handler: ASGIApp = _enqueue
        for wrap in reversed(middleware):
            self._handler = wrap(self._handler)

    def __call__(self, scope: Any, receive: Receive, send: Send) -> Awaitable[None]:
        """Handles one request."""
        if scope["path"] == _PATH and scope.get("method") == "POST" and not scope["query_string"]:
            headers = dict(reversed(scope["headers"]))  # the first value of a header counts
            if _is_ordinary(headers):
                return self._serve(scope, receive, send)
        return self._router(scope, receive, send)

    async def _serve(self, scope: Any, receive: Receive, send: Send) -> None:
        scope.update(route_handler=self._route, path_template=_PATH, path_params={})
        try:
            await self._handler(scope, receive, send)
        except Exception as error:
            for hook in self._after_exception:
                await hook(error, scope)
            await problem_app(scope, error)(scope, receive, send)


def _is_ordinary(headers: Mapping[bytes, bytes]) -> bool:
    """False if Litestar might refuse the host, the size of the body or the idempotency key."""
    key = headers.get(b"idempotency-key")
    return (
        _PLAIN_HOST.fullmatch(headers.get(b"host", b"")) is not None
        and _SMALL_LENGTH.fullmatch(headers.get(b"content-length", b"")) is not None
        and (key is None or 0 < len(key) <= MAX_KEY_BYTES)
    )


async def _enqueue(scope: Any, receive: Receive, send: Send) -> None:
    body = await _read_body(scope, receive, int(first_header(scope, b"content-length")))
    check_content_type(first_header(scope, b"content-type"))
    key = first_header(scope, b"idempotency-key") or None
    respond = await answer_enqueue(scope, receive, read_json(body, JobRequest), key)
    await respond(scope, receive, send)


async def _read_body(scope: Scope, receive: Receive, length: int) -> bytes:
    """Returns a body that arrives in one piece. Litestar reads any other, and raises if it is too large or cut off."""
    first = await receive()
    if first["type"] == "http.request" and len(first["body"]) == length and not first.get("more_body"):
        return first["body"]
    unread = [first]

    async def receive_from_start() -> Any:
        return unread.pop() if unread else await receive()

    return await Request(scope, receive_from_start).body()
