"""Jobs that wait for the commit of a database transaction. `django_transactions` decides when they end."""

import itertools
import logging
import time
from collections.abc import Callable, Iterable, Sequence
from contextvars import ContextVar, copy_context
from dataclasses import dataclass, field, replace
from functools import partial

from leaseforge.core.transitions.enqueue import Stored, enqueue_with_times, preview_enqueue
from leaseforge.model.errors import (
    BadInput,
    FieldProblem,
    JournalLate,
    ReplicasUnavailable,
    StoreAccessDenied,
    StoreFull,
    StoreUnavailable,
    pending_ids,
)
from leaseforge.model.jobs import Durability, Enqueued, NewJob, ResultCode
from leaseforge.model.validation import random_id
from leaseforge.observability import tracing
from leaseforge.store.sync_store import SyncStore

COMMIT_RETRY_S = 60.0
"""After a commit, jobs wait this long for Redis. That outlasts a restart, and a failover with Sentinel's defaults."""
OUTAGES = (StoreUnavailable, StoreFull)
_RETRY_PAUSE_S = 0.1
_log = logging.getLogger("leaseforge")
_FAILED = 3
"""The status of a Postgres transaction after an error, in both versions of psycopg."""
_Key = tuple[str | None, ...]
_numbers = itertools.count()
_by_handle: dict[int, PendingJob] = {}
"""By the `id()` of the handle. A duplicate's handle has the id of another job, so job ids would not do."""
_current_index: ContextVar[PendingIndex | None] = ContextVar("pending_index", default=None)


@dataclass(eq=False, slots=True)
class PendingJob:
    """A job with the object that `enqueue` has returned for it. Create it with `to_store` or `to_run`."""

    job: NewJob
    handle: object
    store: SyncStore | None
    finish: Callable[..., object]
    index: PendingIndex | None = None
    number: int = field(default_factory=_numbers.__next__)

    @classmethod
    def to_store(cls, job: NewJob, handle: object, store: SyncStore, finish: Callable[[Stored], None]) -> PendingJob:
        """`finish` gets the answer of Redis, and may raise."""
        if job.traceparent is None and tracing.is_on() and (span := tracing.current_span()):
            job.traceparent, job.tracestate = span[0], span[1] or None
        return cls(job, handle, store, finish)

    @classmethod
    def to_run(cls, job: NewJob, handle: object, run: Callable[[], object]) -> PendingJob:
        """For eager mode. `run` gets the context variables of now."""
        return cls(job, handle, None, partial(copy_context().run, run))

    def leave_index(self) -> None:
        """Lets other jobs with its keys be stored at once."""
        if self.index is not None:
            self.index.remove(self)

    def take(self) -> bool:
        """Ends its wait. Returns False if it was stored or dropped before."""
        if _by_handle.get(id(self.handle)) is not self:
            return False
        del _by_handle[id(self.handle)]
        pending_ids.discard(_shown_id(self.job))
        self.leave_index()
        return True

    def drop(self) -> None:
        """Forgets the job, unless it is stored."""
        if self.take():
            log_dropped(self.job)


def log_dropped(job: NewJob) -> None:
    """Logs that a rollback has dropped the job."""
    _log.warning("job %s of type %s is dropped: its transaction was rolled back", _shown_id(job), job.type)


def has_failed_transaction(driver_connection: object) -> bool:
    """Returns whether psycopg has seen an error in its transaction. Postgres then rolls back a commit in silence."""
    return getattr(getattr(driver_connection, "info", None), "transaction_status", None) == _FAILED


class PendingIndex:
    """The pending jobs of one database connection, by the keys that make them duplicates or order them."""

    def __init__(self) -> None:
        self._jobs: dict[_Key, dict[PendingJob, None]] = {}

    def preview(self, job: NewJob, store: SyncStore) -> Enqueued:
        """Returns what Redis would answer after the earlier jobs. So errors come while the rows can roll back.

        Duplicates in other open transactions get the same id.
        """
        if not job.has_chosen_id and _duplicate_keys(job):
            job.shared_id = random_id()
        earlier = {next(iter(self._jobs[key])) for key in _duplicate_keys(job) if key in self._jobs}
        # A duplicate may have taken the shared id of an earlier job, so each offers a new one.
        offers = [replace(each.job, shared_id=each.job.shared_id and random_id()) for each in _in_order(earlier)]
        preview = store.run(preview_enqueue([*offers, job]))
        if job.shared_id and preview.answer is ResultCode.CREATED:
            job.shared_id = preview.id
        return preview

    def add(self, pending: PendingJob) -> None:
        """Starts the wait of a job."""
        pending.index = self
        _by_handle[id(pending.handle)] = pending
        pending_ids.add(_shown_id(pending.job))
        for key in _keys(pending.job):
            self._jobs.setdefault(key, {})[pending] = None
        _current_index.set(self)

    def remove(self, pending: PendingJob) -> None:
        """Removes the keys of a job."""
        pending.index = None
        for key in _keys(pending.job):
            del self._jobs[key][pending]
            if not self._jobs[key]:
                del self._jobs[key]

    def find_earlier(self, pending: PendingJob) -> list[PendingJob]:
        """Returns the jobs that must be stored before this one."""
        related = {each for key in _keys(pending.job) for each in self._jobs[key]}
        return _in_order(each for each in related if each.number < pending.number)

    def __contains__(self, key: _Key) -> bool:
        return key in self._jobs


def check_order(job: NewJob) -> None:
    """Raises BadInput if this ordered job would overtake one that the caller has enqueued in its transaction."""
    if (index := _current_index.get()) is not None and _order_key(job) in index:
        problem = (
            f"an earlier job with the key {job.key!r} waits for the commit of the transaction, and this one would "
            "overtake it. Use task.enqueue for both, or make this call in transaction.on_commit"
        )
        raise BadInput([FieldProblem("ordered", problem)])


def is_pending(handle: object) -> bool:
    """Returns whether the job of this handle waits for a commit."""
    return id(handle) in _by_handle


def store_early(handle: object) -> None:
    """Stores the job of a handle if it is pending, because a wait for its result could otherwise never end."""
    if (pending := _by_handle.get(id(handle))) is not None:
        earlier = [] if pending.index is None else pending.index.find_earlier(pending)
        if errors := store_pending([*earlier, pending]):
            raise errors[0]


def store_pending(jobs: Iterable[PendingJob], deadline: float = 0) -> list[Exception]:
    """Stores each job that is still pending, with one call for each queue. Logs and returns the errors.

    In an outage it tries until `deadline`, a monotonic time.
    """
    groups: dict[object, list[PendingJob]] = {}
    for pending in jobs:
        pending.leave_index()
        groups.setdefault((pending.store, pending.job.queue) if pending.store else pending, []).append(pending)
    errors: list[Exception] = []
    for group in groups.values():
        if taken := [pending for pending in group if pending.take()]:
            errors += _store_group(taken, deadline)
    return errors


def _store_group(group: Sequence[PendingJob], deadline: float) -> list[Exception]:
    store, stored, errors = group[0].store, dict[int, Stored](), []
    if store is not None:
        jobs = [pending.job for pending in group]
        try:
            retry_until(deadline, jobs, lambda: store.run(enqueue_with_times(jobs, stored)))
        except Exception as error:
            errors.append(error)
    for position, pending in enumerate(group):
        job_id = _shown_id(pending.job)
        try:
            if store is None:
                pending.finish()
            elif position in stored:
                pending.finish(stored[position])
            else:
                _log.error("job %s of type %s may not be stored: %s", job_id, pending.job.type, errors[0])
        except Exception as error:
            _log.error("job %s of type %s failed at the commit: %r", job_id, pending.job.type, error)
            errors.append(error)
    return errors


def retry_until(deadline: float, jobs: Sequence[NewJob], call: Callable[[], None]) -> None:
    """Repeats a call for committed jobs while Redis is unavailable or full."""
    for tries in itertools.count(1):
        try:
            return call()
        except OUTAGES as error:
            if not _is_worth_waiting(error, jobs) or time.monotonic() >= deadline:
                raise
            if tries == 1:  # now, because a web server may kill a process that waits
                for job in jobs:
                    message = "job %s of type %s waits for Redis after its commit: %s"
                    _log.warning(message, _shown_id(job), job.type, error)
        time.sleep(_RETRY_PAUSE_S)


def _is_worth_waiting(error: Exception, jobs: Sequence[NewJob]) -> bool:
    """False for errors that the check before a commit does not find, because every request would then wait."""
    if isinstance(error, ReplicasUnavailable):
        return all(job.durability != Durability.REPLICATED for job in jobs)
    return not isinstance(error, StoreAccessDenied | JournalLate)


def _shown_id(job: NewJob) -> str:
    return job.shared_id or job.id


def _duplicate_keys(job: NewJob) -> list[_Key]:
    keys: list[_Key] = [("id", job.queue, job.id)] if job.has_chosen_id else []
    if job.unique_key is not None:
        keys.append(("unique", job.queue, job.unique_key))
    if job.idempotency_key is not None:
        keys.append(("idempotency", job.queue, job.created_by, job.idempotency_key))
    return keys


def _order_key(job: NewJob) -> _Key:
    return "order", job.queue, job.key


def _keys(job: NewJob) -> list[_Key]:
    return [*_duplicate_keys(job), _order_key(job)] if job.ordered else _duplicate_keys(job)


def _in_order(jobs: Iterable[PendingJob]) -> list[PendingJob]:
    return sorted(jobs, key=lambda pending: pending.number)
