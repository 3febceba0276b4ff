"""The incidents for states that are normal for a while, and then probably forgotten."""

from collections.abc import Iterator
from datetime import datetime, timedelta

from leaseforge.core.queries.queues import PausedKey, QueueInfo
from leaseforge.features.workers.versions import current_version, describe_older, is_older
from leaseforge_auth.access.permissions import Permission
from leaseforge_control.incidents.model import Action, Incident
from leaseforge_control.live.snapshot import Snapshot

KEY_PAUSED_FOR = timedelta(days=1)
OLDER_WORKERS_FOR = timedelta(hours=1)
OLDER_WORKERS = "older_workers"
_SEE_OLDER = Action("See workers", "/workers?only=older", Permission.WORKERS_READ)


def is_forgotten(paused: PausedKey, now: datetime) -> bool:
    """Returns whether a key has been paused for a day, with neither a reason nor an end."""
    return bool(paused.at and now - paused.at >= KEY_PAUSED_FOR and not paused.reason and not paused.until)


def check_paused_keys(queue: QueueInfo, now: datetime) -> Iterator[Incident]:
    """The forgotten keys of a queue share one incident. It leaves out their names, because alerts send its text."""
    if keys := [paused for paused in queue.paused_keys if is_forgotten(paused, now)]:
        count = sum(paused.held for paused in keys)
        yield Incident(
            "key_paused",
            f"A key is still paused in {queue.name}"
            if len(keys) == 1
            else f"{len(keys)} keys are still paused in {queue.name}",
            "The pause has no reason and no end. Add one, or resume.",
            Action("Open queue", f"/queues/{queue.name}", Permission.QUEUES_READ),
            queue=queue.name,
            count=count,
            unit="job held" if count == 1 else "jobs held",
            since=min(paused.at for paused in keys if paused.at),
        )


def find_older_since(snapshot: Snapshot, known: datetime | None) -> datetime | None:
    """Returns since when workers of an older release have been seen without a break, or None if there is none.

    The start of a worker does not count, or each upgrade would warn at once. `known` is the previous result. After a
    restart of the server, an open incident has the time.
    """
    if not any(map(is_older, snapshot.workers)):
        return None
    record = snapshot.incident_records.get(OLDER_WORKERS)
    return (record and record.incident.since) or known or snapshot.now


def check_older_workers(snapshot: Snapshot, since: datetime | None) -> Iterator[Incident]:
    """All older workers share one incident."""
    older = [worker for worker in snapshot.workers if is_older(worker)] if since else []
    if since and older and snapshot.now - since >= OLDER_WORKERS_FOR:
        title, effect = describe_older(older)
        yield Incident(OLDER_WORKERS, title, f"{effect}. Upgrade to {current_version()}.", _SEE_OLDER, since=since)
