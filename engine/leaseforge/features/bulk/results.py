"""Reads the jobs of an operation: examples, their attempts, and the current states of those that it has run."""

from collections import Counter
from collections.abc import Sequence

from leaseforge.core.queries.jobs import job_call
from leaseforge.core.queries.queues import get_queues
from leaseforge.features.bulk.model import BulkOperation
from leaseforge.features.search.counts import count_jobs
from leaseforge.features.search.find import read_matches, scan_jobs
from leaseforge.features.search.scanner import SetScanner
from leaseforge.features.search.sets import choose_sets
from leaseforge.features.workers.task_info import get_task_defaults, has_one_attempt_left
from leaseforge.model import limits
from leaseforge.model.jobs import Job
from leaseforge.model.query import JobQuery
from leaseforge.model.states import ENDED, JobState
from leaseforge.store.call import Pause, Pipeline, Plan

MAX_READ = 20_000
"""Records that one count reads in each state."""
MAX_CHECKED_RETRIES = 1000
WATCH_S = 0.3
FAST_STARTS = 3
"""A queue is fast if it starts this many jobs in `WATCH_S`."""
_STATES = (JobState.DEAD, JobState.COMPLETED, JobState.RUNNING, JobState.RETRYING, JobState.READY, JobState.SCHEDULED)


def read_sample(operation: BulkOperation) -> Plan[list[Job]]:
    """Reads the first jobs of an operation, without payloads."""
    jobs = yield from Pipeline([job_call(job.queue, job.id, content=False) for job in operation.sample])
    return [job for job in jobs if job]


def list_retrying(operation: BulkOperation) -> Plan[tuple[list[Job], bool]]:
    """Returns up to 1,000 retrying jobs that the operation has yet to change, and whether these are all."""
    if JobState.RETRYING not in operation.order.states:
        return [], True
    query = operation.order.query.narrow(state=JobState.RETRYING)
    scan = yield from scan_jobs(query, cursor=None, limit=MAX_CHECKED_RETRIES)
    jobs: list[Job] = []
    for start in range(0, len(scan.matches), limits.CHUNK):
        jobs += yield from read_matches(scan.matches[start : start + limits.CHUNK], scan.selection.matcher)
    counted_at = operation.created_at
    unchanged = [job for job in jobs if not (job.started_at and counted_at and job.started_at > counted_at)]
    return unchanged, scan.next is None


def count_last_attempts(jobs: Sequence[Job]) -> Plan[int]:
    """Counts the jobs that die if their next attempt fails. Leaves out those whose limit no worker has published."""
    defaults = yield from get_task_defaults(jobs)
    return sum(has_one_attempt_left(job, defaults[job.type]) for job in jobs)


def find_fast_queues(names: Sequence[str]) -> Plan[list[str]]:
    """Watches the queues for a moment, and returns the fast ones. Their statistics would miss a new burst."""
    before = {queue.name: queue.totals.get("claimed", 0) for queue in (yield from get_queues(names))}
    if not before:
        return []
    yield from Pause(WATCH_S)
    after = yield from get_queues(before)
    return [queue.name for queue in after if queue.totals.get("claimed", 0) - before[queue.name] >= FAST_STARTS]


def count_results(operation: BulkOperation) -> Plan[Counter[JobState]]:
    """Counts the jobs by state. Leaves out jobs that were removed or changed since, and those beyond MAX_READ."""
    if not operation.counts.done:
        return Counter()
    query = JobQuery().narrow(operation=operation.id)
    # A trial takes jobs from every queue, but the sample has those of the first ones.
    if operation.counts.taken <= len(operation.sample) and not (operation.errors and operation.queues[1:]):
        sample = operation.sample[: operation.counts.taken]
        query = query.narrow(id=[job.id for job in sample], queue=sorted({job.queue for job in sample}))
        return Counter((yield from count_jobs(query)).by_state or {})
    counts: Counter[JobState] = Counter()
    for state in _STATES:
        # A job that changes its state during the count can be found twice.
        if missing := operation.counts.done - counts.total():
            counts[state] = min(missing, (yield from _count_in_state(operation, query, state)))
    return +counts


def count_trial_results(operation: BulkOperation) -> Plan[dict[str, Counter[JobState]]]:
    """Counts the trial jobs of each error group by state. Leaves out jobs that were removed or changed since."""
    results = {}
    for error in operation.errors:
        if error.trial_ids:
            query = JobQuery().narrow(operation=operation.id, queue=error.queue, id=error.trial_ids)
            results[error.group] = Counter((yield from count_jobs(query)).by_state or {})
    return results


def _count_in_state(operation: BulkOperation, query: JobQuery, state: JobState) -> Plan[int]:
    selection = yield from choose_sets(query.narrow(state=state))
    scanners = [SetScanner(each, selection.matcher) for each in selection.sets if each.queue in operation.queues]
    for scanner in scanners:
        while scanner.has_more and sum(each.searched for each in scanners) < MAX_READ:
            scanner.advance((yield from scanner.next_call(limits.CHUNK)))
            # Ended jobs come newest first, so the rest ended before the operation.
            if state in ENDED and scanner.position.score < operation.as_of_ms:
                break
    return sum(len(scanner.matches) for scanner in scanners)
