"""Sends the state of one job and each change of it, until the job ends."""

import time
from collections.abc import AsyncIterator
from typing import Any

from leaseforge.core.queries.jobs import get_job_summary
from leaseforge.model.jobs import ENDED, Job
from leaseforge.store.async_store import Store
from leaseforge_api.events.feed import event_text
from leaseforge_api.events.schemas import EndEvent, EventTopic, GoneEvent, StartEvent, TroubleEvent, followed_job_event
from leaseforge_api.events.stream import CHECK_S, HEARTBEAT_S, RETRY_MS, Bearer, TokenValidity
from leaseforge_control.live.poller import Listener, Topic
from leaseforge_control.live.snapshot import Snapshot

_TOPICS = (EventTopic.JOBS,)


async def load_job(store: Store, _snapshot: Snapshot, /, job_id: str, queue: str) -> Job:
    """Reads the job without payload and result. Raises JobNotFound."""
    return await store.run(get_job_summary(job_id, queue=queue))


def topic_of(job: Job) -> Topic:
    """The poller's topic for this job."""
    return Topic(load_job, (job.id, job.queue))


async def follow_job(listener: Listener, validity: TokenValidity, bearer: Bearer, job: Job) -> AsyncIterator[bytes]:
    """Yields the stream. Ends when the job ends, the server stops or the token is no longer valid."""
    last_event = event_text("job", followed_job_event(job))
    yield f"retry: {RETRY_MS}\n".encode() + event_text("start", StartEvent(list(_TOPICS), resumed=False)) + last_event
    if job.state in ENDED:
        yield event_text("end", EndEvent("job-ended"))
        return
    last_sent_at = time.monotonic()
    has_error = False
    async for update in listener.updates(keepalive_s=CHECK_S):
        if not await validity.is_valid(bearer, _TOPICS):
            yield event_text("end", EndEvent("not-authenticated"))
            return
        event, end = b"", ""
        if update is not None and update.gone:
            event, end = event_text("gone", GoneEvent("job", job.id)), "job-gone"
        elif update is not None and update.trouble:
            event = b"" if has_error else event_text("trouble", TroubleEvent(update.trouble))
            has_error = True
        elif update is not None:
            now: Any = update.data
            text = event_text("job", followed_job_event(now))
            event = text if text != last_event or has_error else b""
            last_event, has_error = text, False
            end = "job-ended" if now.state in ENDED else ""
        if not event and time.monotonic() - last_sent_at >= HEARTBEAT_S:
            event = b": still here\n\n"
        if event:
            yield event
            last_sent_at = time.monotonic()
        if end:
            yield event_text("end", EndEvent(end))
            return
    yield event_text("end", EndEvent("stopping"))
