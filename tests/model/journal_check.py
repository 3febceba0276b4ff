"""No script may change a job behind the journal's back: what changed between two steps must be named in the stream."""

from collections.abc import Iterator
from typing import Any

from leaseforge.model.keys import queue_key
from tests.model.pictures import ENDED, JobPicture, Seen

WITHOUT_ENTRY = {("scheduled", "ready"), ("retrying", "ready"), ("scheduled", "running"), ("retrying", "running")} | {
    ("ready", "running")
}
"""Promotions and claims. A restored job is promoted and claimed again."""


class JournalCheck:
    """Compares the jobs of each step with those of the step before. `raw` is a plain client."""

    def __init__(self, raw: Any) -> None:
        self._raw = raw
        self._before: dict[str, Seen] = {}

    def take_ids(self, queue: str) -> set[str]:
        """Removes all entries of the stream and returns the ids that they name."""
        key = queue_key(queue, "changes")
        entries = self._raw.xrange(key)
        self._raw.delete(key)
        return {job_id for _, values in entries for job_id in values[b"ids"].decode().split()}

    def missing(self, queue: str, named: set[str], seen: Seen) -> Iterator[str]:
        """Every changed job that no entry names, in words."""
        before = self._before.get(queue)
        self._before[queue] = seen
        # The journal goes on after the first job of a queue.
        if before is None or "journal" not in before.raw.meta:
            return
        for job_id in {*before.picture.jobs, *seen.picture.jobs} - named:
            old, new = before.picture.jobs.get(job_id), seen.picture.jobs.get(job_id)
            if _needs_entry(old, new, _due(before, job_id), _due(seen, job_id)):
                yield f"the journal does not name {job_id}: {old and old.state} -> {new and new.state}"


def _needs_entry(old: JobPicture | None, new: JobPicture | None, old_due: int | None, new_due: int | None) -> bool:
    if old is None:
        return True
    if new is None:
        # Retention: the journal has the job's end already.
        return old.state not in ENDED
    if (old.failures, old.recoveries, old.replays) != (new.failures, new.recoveries, new.replays):
        return True
    if old.state != new.state:
        return (old.state, new.state) not in WITHOUT_ENTRY
    return old_due != new_due


def _due(seen: Seen, job_id: str) -> int | None:
    sets = seen.picture.sets
    return sets["scheduled"].get(job_id, sets["retrying"].get(job_id))
