"""`POST /api/jobs` with headers and bodies that an HTTP client library would not send."""

import json

import pytest

from leaseforge_api.server.bodies import MAX_BODY_BYTES
from leaseforge_auth.access.permissions import Role

JOB = b'{"type": "echo"}'


async def post(app, headers, parts):
    """Returns the status and the body of the response. A part None closes the connection."""
    unread, sent = list(parts), []

    async def receive():
        if (part := unread.pop(0)) is None:
            return {"type": "http.disconnect"}
        return {"type": "http.request", "body": part, "more_body": bool(unread)}

    async def send(message):
        sent.append(message)

    encoded = [(name.lower().encode(), value.encode()) for name, value in headers]
    scope = {"type": "http", "method": "POST", "path": "/api/jobs", "query_string": b"", "headers": encoded}
    await app(scope, receive, send)
    start, end = sent
    return start["status"], json.loads(end["body"])


@pytest.mark.parametrize(
    ("role", "changed", "parts", "status"),
    [
        (Role.PRODUCER, {}, [JOB[:5], JOB[5:]], 201),
        (Role.VIEWER, {}, [JOB], 403),
        (Role.PRODUCER, {"authorization": ""}, [JOB], 401),
        (Role.PRODUCER, {"authorization": "Bearer forged"}, [b"{"], 401),
        (Role.PRODUCER, {"host": "a/b"}, [JOB], 400),
        (Role.PRODUCER, {}, [b""], 400),
        (Role.PRODUCER, {}, [JOB, None], 400),
        (Role.PRODUCER, {"content-length": "9"}, [None], 400),
        (Role.PRODUCER, {"content-length": "9"}, [JOB + b" " * MAX_BODY_BYTES], 413),
    ],
    ids=["in parts", "viewer", "no token", "bad token", "bad host", "empty", "cut off", "no body", "longer than said"],
)
async def test_only_a_whole_and_authorised_request_stores_a_job(
    *, app, client, bearer, admin, role, changed, parts, status
):
    length = sum(len(part or b"") for part in parts)
    usual = {"host": "jobs:80", "content-type": "application/json", "content-length": str(length)}
    headers = [*changed.items(), *usual.items(), *bearer(role).items()]  # the first value of a header counts

    answered, body = await post(app, headers, parts)

    stored = (await client.get("/api/jobs", headers=admin)).json()["items"]
    assert answered == status
    assert [job["id"] for job in stored] == ([body["id"]] if status == 201 else [])
