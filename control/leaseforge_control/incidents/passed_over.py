"""Finds ready jobs that miss their turn, by comparing the front of a queue over several readings.

In each round, every key starts one job. So once a job is the next of its key, no other key can put several new jobs
before it. A flood does not count: its jobs wait behind their own key. Jobs without a key count as one key.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime

from leaseforge.core.queries.held_keys import held_keys_call
from leaseforge.core.queries.jobs import list_jobs
from leaseforge.core.queries.queues import get_queue
from leaseforge.model import limits
from leaseforge.model.errors import QueueNotFound, WrongKeyType
from leaseforge.model.jobs import Job
from leaseforge.model.records import datetime_or_epoch
from leaseforge.model.states import JobState
from leaseforge.store.call import Pipeline, Plan

MIN_OVERTAKERS = 3
"""Jobs of one key. The first may be that key's turn in the same round."""
MAX_WATCHED_QUEUES = 10


@dataclass(frozen=True, slots=True)
class WatchedJob:
    """A ready job that has been the next of its key `since`.

    `overtakers` has the key of each job, by id, that became ready after that time and got before it.
    """

    job: Job
    since: datetime
    overtakers: Mapping[str, str | None] = field(default_factory=dict)

    @property
    def is_passed_over(self) -> bool:
        """True if turns cannot explain its wait."""
        return any(count >= MIN_OVERTAKERS for count in Counter(self.overtakers.values()).values())


def watch_jobs(
    queues: Sequence[str], previous: Mapping[str, Sequence[WatchedJob]]
) -> Plan[dict[str, list[WatchedJob]]]:
    """Returns the watched jobs of each queue, one for each priority, oldest first. `previous` is the last result."""
    watched = {}
    for queue in queues[:MAX_WATCHED_QUEUES]:
        with suppress(QueueNotFound, WrongKeyType):
            watched[queue] = yield from _watch_queue(queue, previous.get(queue, ()))
    return watched


def _watch_queue(queue: str, previous: Sequence[WatchedJob]) -> Plan[list[WatchedJob]]:
    # In this order, a job that is still ready has not started before any of the running ones.
    running = (yield from list_jobs(queue, JobState.RUNNING, limit=limits.MAX_PAGE)).items
    ready = (yield from list_jobs(queue, JobState.READY, limit=limits.MAX_PAGE)).items
    now = datetime_or_epoch((yield from get_queue(queue)).as_of_ms)
    watched = []
    for job in (yield from _find_next_jobs(queue, ready, now)):
        known = next((each for each in previous if each.job == job), WatchedJob(job, now))
        watched.append(_add_overtakers(known, [*running, *ready[: ready.index(job)]]))
    return watched


def _find_next_jobs(queue: str, ready: Sequence[Job], now: datetime) -> Plan[list[Job]]:
    """Returns the oldest job of each priority that does not wait for its own key."""
    firsts: dict[tuple[int, str | None], Job] = {}
    for job in ready:
        firsts.setdefault((job.priority, job.key), job)
    pages = yield from Pipeline([held_keys_call(queue, 0, 1, only=key) for _, key in firsts if key])
    keys = {each.key: each for page in pages for each in page.items}
    oldest: dict[int, Job] = {}
    for job in sorted(firsts.values(), key=lambda job: job.ready_at or now):
        key = keys.get(job.key or "")
        if not key or not (key.held or key.running or (job.ordered and key.first_job != job.id)):
            oldest.setdefault(job.priority, job)
    return list(oldest.values())


def _add_overtakers(watched: WatchedJob, jobs_before: Sequence[Job]) -> WatchedJob:
    """An interrupted job returns to its old place, so it overtakes nothing."""
    if watched.is_passed_over:
        return watched
    found = {
        job.id: job.key
        for job in jobs_before
        if job.priority == watched.job.priority
        and job.ready_at
        and job.ready_at > watched.since
        and not (job.releases or job.recoveries)
    }
    return replace(watched, overtakers={**watched.overtakers, **found})
