"""Counts the current states of the jobs that an operation has run again."""

from collections import Counter

from leaseforge import limits
from leaseforge.bulk.model import BulkOperation
from leaseforge.jobs import ENDED, JobState
from leaseforge.search.counts import count_jobs
from leaseforge.search.query import JobQuery
from leaseforge.search.scanner import SetScanner
from leaseforge.search.sets import choose_sets
from leaseforge.store.call import Plan

MAX_READ = 20_000
"""Records that one count reads in each state."""
_STATES = (JobState.DEAD, JobState.COMPLETED, JobState.RUNNING, JobState.RETRYING, JobState.READY, JobState.SCHEDULED)


def count_results(operation: BulkOperation) -> Plan[Counter[JobState]]:
    """Counts the jobs by state. Leaves out jobs that were removed or changed since, and those beyond MAX_READ."""
    if not operation.counts.done:
        return Counter()
    query = JobQuery().narrow(operation=operation.id)
    if operation.counts.taken <= len(operation.sample):
        sample = operation.sample[: operation.counts.taken]
        query = query.narrow(id=[job.id for job in sample], queue=sorted({job.queue for job in sample}))
        return Counter((yield from count_jobs(query)).by_state or {})
    counts: Counter[JobState] = Counter()
    for state in _STATES:
        # A job that changes its state during the count can be found twice.
        if missing := operation.counts.done - counts.total():
            counts[state] = min(missing, (yield from _count_in_state(operation, query, state)))
    return +counts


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
