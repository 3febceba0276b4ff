"""`POST /api/jobs` gives the same response with and without Litestar's router."""

import json
from typing import Any

import pytest
from litestar import Litestar
from structlog.testing import capture_logs

from leaseforge.model.limits import MAX_KEY_BYTES
from leaseforge_api.jobs import shortcut
from leaseforge_api.server.bodies import MAX_BODY_BYTES
from leaseforge_api.server.query_check import QueryCheck
from leaseforge_auth.access.permissions import Role
from tests.api.conftest import Bearer

pytestmark = pytest.mark.usefixtures("client")

JOB = b'{"type": "echo", "payload": {"password": "hunter2"}}'
TRACEPARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"


async def post(app: Any, headers: list[tuple[str, str]], parts: list[bytes | None]) -> dict[str, Any]:
    """Returns response and log lines without ids and times. A part None closes the connection."""
    unread, sent = list(parts), []

    async def receive() -> Any:
        if (part := unread.pop(0)) is None:
            return {"type": "http.disconnect"}
        return {"type": "http.request", "body": part, "more_body": bool(unread)}

    async def send(message: Any) -> None:
        sent.append(message)

    encoded = [(name.lower().encode(), value.encode("latin-1")) for name, value in headers]
    scope = {"type": "http", "method": "POST", "path": "/api/jobs", "query_string": b"", "headers": encoded}
    with capture_logs() as lines:
        await app(scope, receive, send)
    start, end = sent
    body = json.loads(end["body"])
    return {
        "status": start["status"],
        "headers": [(name, value.removesuffix(body.get("id", "").encode())) for name, value in start["headers"]],
        "body": body | {"id": None, "created_at": None},
        "lines": [{**line, "job_id": None, "duration_ms": None} for line in lines if "user" in line],
        "unread": unread,
    }


@pytest.mark.parametrize(
    ("role", "changed", "parts", "status"),
    [
        (Role.PRODUCER, {}, [JOB], 201),
        (Role.PRODUCER, {}, [JOB[:5], JOB[5:]], 201),
        (Role.PRODUCER, {"traceparent": TRACEPARENT}, [JOB], 201),
        (Role.VIEWER, {}, [JOB], 403),
        (Role.PRODUCER, {"authorization": ""}, [JOB], 401),
        (Role.PRODUCER, {"authorization": "Bearer forged"}, [b"{"], 401),
        (Role.PRODUCER, {"host": "a/b"}, [JOB], 400),
        (Role.PRODUCER, {"content-type": "text/plain"}, [JOB], 415),
        (Role.PRODUCER, {"idempotency-key": ""}, [JOB], 400),
        (Role.PRODUCER, {"idempotency-key": "k" * (MAX_KEY_BYTES + 1)}, [JOB], 400),
        (Role.PRODUCER, {"idempotency-key": "é" * MAX_KEY_BYTES}, [JOB], 400),
        (Role.PRODUCER, {}, [b""], 400),
        (Role.PRODUCER, {}, [b"{"], 400),
        (Role.PRODUCER, {}, [b'{"type": 1, "other": 2}'], 400),
        (Role.PRODUCER, {}, [JOB, None], 400),
        (Role.PRODUCER, {"content-length": "9"}, [None], 400),
        (Role.PRODUCER, {}, [JOB + b" " * MAX_BODY_BYTES], 413),
        (Role.PRODUCER, {"content-length": "9"}, [JOB + b" " * MAX_BODY_BYTES], 413),
    ],
)
async def test_the_shortcut_answers_like_the_router(
    *,
    app: Litestar,
    bearer: Bearer,
    monkeypatch: pytest.MonkeyPatch,
    role: Role,
    changed: dict[str, str],
    parts: list[bytes | None],
    status: int,
) -> None:
    length = sum(len(part or b"") for part in parts)
    usual = {"host": "jobs:80", "content-type": "application/json", "content-length": str(length), "x-request-id": "r"}
    headers = [*changed.items(), *usual.items(), *bearer(role).items()]  # the first value of a header counts

    direct = await post(app, headers, parts)
    monkeypatch.setattr(shortcut, "_is_ordinary", lambda _: False)
    routed = await post(app, headers, parts)

    assert direct == routed
    assert direct["status"] == status


async def test_an_ordinary_request_skips_the_router(
    app: Litestar, admin: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr(type(app.asgi_router), "__call__")
    headers = admin | {"host": "[::1]:80", "content-type": "application/json", "content-length": str(len(JOB))}

    responses = [await post(app, [*headers.items(), ("idempotency-key", "k")], [JOB]) for _ in range(2)]

    assert [response["status"] for response in responses] == [201, 200]


def test_the_route_has_nothing_that_the_shortcut_would_skip(app: Litestar) -> None:
    route: Any = app.route_handler_method_map["/api/jobs"]["POST"]

    assert route.resolve_middleware() == app.middleware[::-1]
    assert route.resolve_before_request().__func__ is QueryCheck.check
    assert route.resolve_request_max_body_size() == MAX_BODY_BYTES
    assert not any(layer.guards or layer.after_request or layer.after_response for layer in route.ownership_layers)
    assert not any([app.allowed_hosts, app.cors_config, app.csrf_config, app.compression_config])
