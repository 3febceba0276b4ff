"""The route that sends a job's output while the job emits it."""

import asyncio
import time
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import aclosing
from functools import partial
from typing import Any

import msgspec
from litestar import Request, Router, get
from litestar.di import NamedDependency
from litestar.params import FromPath
from litestar.response import Stream

from leaseforge.client.streams import StreamFollower
from leaseforge.core.queries.jobs import get_job_summary
from leaseforge.features.streams.cursor import StreamCursor
from leaseforge.features.streams.feeds import StreamFeeds
from leaseforge.model.errors import JobNotFound, LeaseforgeError
from leaseforge.model.job_request import JobRef
from leaseforge.model.streams import StreamEvent
from leaseforge_api.dependencies import IdentityDep, StoreDep
from leaseforge_api.events.feed import escape_line_ends, event_text
from leaseforge_api.events.routes import LastEventId
from leaseforge_api.events.schemas import GoneEvent, TroubleEvent
from leaseforge_api.events.stream import HEARTBEAT_S, RETRY_MS, TokenValidity, bearer_of
from leaseforge_api.server.closing_stream import EVENT_HEADERS, closing_stream
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.jobs import check_readable, is_creator, may_read_payload
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_auth.errors import AuthError, NotPermitted
from leaseforge_control.live.poller import Live
from leaseforge_control.live.reservation import Reservation

_CHECK_S = 1.0
"""Time between two checks of the server and the token, and between two tries while Redis is unavailable."""
_encode = msgspec.json.Encoder().encode


@get(
    "/jobs/{job_id:str}/stream",
    summary="Stream a job's output",
    **permission(Permission.JOBS_READ, Permission.JOBS_READ_OWN),
)
async def stream(
    request: Request[Identity, Any, Any],
    job_id: FromPath[str],
    identity: IdentityDep,
    store: StoreDep,
    live: NamedDependency[Live],
    token_validity: NamedDependency[TokenValidity],
    last_event_id: LastEventId = None,
) -> Stream:
    """Sends what the job emits as server-sent events: `start`, `value`, `gap`, and `end` when the job has ended.

    Only the job's creator may read it, because the values are not masked. If the response closes without `end`, ask
    again with `Last-Event-ID`.
    """
    cursor = StreamCursor(last_event_id or None, "Last-Event-ID")
    job = check_readable(identity, await store.run(get_job_summary(job_id)))
    if not is_creator(identity, job):
        raise NotPermitted(
            "the job's creator, because its output is not masked. Enqueue the job with this account, or name the "
            "account in the option `created_by` in Python. The console shows masked output"
        )
    if not may_read_payload(identity, job):
        raise NotPermitted(Permission.JOBS_READ_OWN)
    feeds: StreamFeeds = request.app.state.stream_feeds
    follower = StreamFollower(JobRef(job.id, job.queue, False), cursor, created_by=job.created_by)
    bearer = bearer_of(request)

    async def may_continue() -> bool:
        if not live.is_open() or bearer.has_expired:
            return False
        try:
            caller = await token_validity.identify(bearer)
        except LeaseforgeError as error:
            return not isinstance(error, AuthError)
        return (caller.permissions, caller.queues) == (identity.permissions, identity.queues)

    chunks = _read_chunks(job.id, partial(follower.follow_async, store, feeds))
    content = _send(chunks, live.reserve_job_stream(), may_continue)
    return closing_stream(content, media_type="text/event-stream", headers=EVENT_HEADERS)


async def _send(
    chunks: AsyncGenerator[bytes], reservation: Reservation, may_continue: Callable[[], Awaitable[bool]]
) -> AsyncIterator[bytes]:
    """Adds heartbeats. Ends early when the server stops, or the caller's access changes."""
    with reservation:
        async with aclosing(chunks):
            yield f"retry: {RETRY_MS}\n\n".encode()
            sent_at = checked_at = time.monotonic()
            async for chunk in chunks:
                now = time.monotonic()
                if now - checked_at >= _CHECK_S:
                    if not await may_continue():
                        return
                    checked_at = now
                if chunk or now - sent_at >= HEARTBEAT_S:
                    yield chunk or b": still here\n\n"
                    sent_at = now


async def _read_chunks(job_id: str, follow: Callable[[], AsyncGenerator[list[StreamEvent]]]) -> AsyncGenerator[bytes]:
    """Yields the text of each read, which may be empty. Outlasts an outage of Redis."""
    has_error = False
    while True:
        try:
            async with aclosing(follow()) as reads:
                async for events in reads:
                    has_error = False
                    yield _format_events(events)
        except JobNotFound, NotPermitted:  # or moved to a queue that the caller may not see
            yield event_text("gone", GoneEvent("job", job_id))
            return
        except LeaseforgeError as error:
            yield b"" if has_error else event_text("trouble", TroubleEvent(str(error)))
            has_error = True
            await asyncio.sleep(_CHECK_S)
        else:
            return


def _format_events(events: list[StreamEvent]) -> bytes:
    """Like `event_text` with ids, but in one pass, because a server sends many thousand values a second."""
    texts = []
    for event in events:
        data = _encode({"part": event.part, "value": event.value})
        texts.append(b"id: %b\nevent: %b\ndata: %b\n\n" % (event.id.encode(), event.kind.encode(), data))
    return escape_line_ends(b"".join(texts))


streams_router = Router("/", route_handlers=[stream], tags=["jobs"])
