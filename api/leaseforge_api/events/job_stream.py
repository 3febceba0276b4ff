"""Sends the state of one job and each change of it, until the job ends."""

import asyncio
import time
from collections.abc import AsyncIterator
from functools import partial

from leaseforge.core.queries.watch import has_changed, watch_job
from leaseforge.model.errors import JobNotFound, LeaseforgeError
from leaseforge.model.jobs import Job
from leaseforge.model.states import ENDED
from leaseforge.store.async_store import Store
from leaseforge_api.events.feed import event_text
from leaseforge_api.events.schemas import EndEvent, EventTopic, GoneEvent, StartEvent, TroubleEvent, followed_job_event
from leaseforge_api.events.stream import HEARTBEAT_S, RETRY_MS, Bearer, TokenValidity
from leaseforge_control.live.poller import Live
from leaseforge_control.live.reservation import Reservation

WATCH_S = 1.0
"""Time between two reads of the job, unless it ends."""
_TOPICS = (EventTopic.JOBS,)


async def follow_job(
    store: Store, live: Live, reservation: Reservation, validity: TokenValidity, bearer: Bearer, job: Job
) -> AsyncIterator[bytes]:
    """Yields the stream. Ends when the job ends, the server stops or the token is no longer valid."""
    with reservation:
        last_event = event_text("job", followed_job_event(job))
        start = event_text("start", StartEvent(list(_TOPICS), resumed=False))
        yield f"retry: {RETRY_MS}\n".encode() + start + last_event
        last_sent_at, has_error = time.monotonic(), False
        while job.state not in ENDED:
            if not live.is_open() or not await validity.is_valid(bearer, _TOPICS):
                yield event_text("end", EndEvent("not-authenticated" if live.is_open() else "stopping"))
                return
            try:
                job = await store.run(
                    watch_job(job.id, queue=job.queue, until=partial(has_changed, job), pause_s=WATCH_S)
                )
            except JobNotFound:
                yield event_text("gone", GoneEvent("job", job.id)) + event_text("end", EndEvent("job-gone"))
                return
            except LeaseforgeError as error:
                event = b"" if has_error else event_text("trouble", TroubleEvent(str(error)))
                has_error = True
            else:
                text = event_text("job", followed_job_event(job))
                event = text if text != last_event or has_error else b""
                last_event, has_error = text, False
            if event or time.monotonic() - last_sent_at >= HEARTBEAT_S:
                yield event or b": still here\n\n"
                last_sent_at = time.monotonic()
            if has_error:
                await asyncio.sleep(WATCH_S)
        yield event_text("end", EndEvent("job-ended"))
