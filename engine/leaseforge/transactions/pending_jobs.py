"""The jobs that wait in this process for a commit, with their handles. Their framework decides when they end."""

import itertools
import logging
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextvars import ContextVar, copy_context
from dataclasses import dataclass, field, replace
from functools import partial

from leaseforge.core.transitions.enqueue.calls import Stored, enqueue_with_times, preview_enqueue
from leaseforge.model.errors import BadInput, FieldProblem, pending_ids
from leaseforge.model.job_request import Enqueued, NewJob
from leaseforge.model.states import ResultCode
from leaseforge.model.validation import random_id
from leaseforge.observability import tracing
from leaseforge.store.sync_store import SyncStore

LATE_FOR_S = 60
"""A wait expects a job from the table for this long. It may never come with this id, because of a duplicate."""
late_jobs: dict[str, float] = {}
"""For each job id that a commit of this process has left in the table: until when it is expected."""
_log = logging.getLogger("leaseforge")
_Key = tuple[str | None, ...]
_numbers = itertools.count()
_by_handle: dict[int, PendingJob] = {}
"""By the `id()` of the handle. A duplicate's handle has the id of another job, so job ids would not do."""
_open_indexes: ContextVar[tuple[PendingIndex, ...]] = ContextVar("pending_indexes", default=())


@dataclass(eq=False, slots=True)
class PendingJob:
    """A job with the object that `enqueue` has returned for it. Create it with `to_store` or `to_run`."""

    job: NewJob
    handle: object
    store: SyncStore | None
    finish: Callable[..., object]
    index: PendingIndex | None = None
    has_row: bool = False
    number: int = field(default_factory=_numbers.__next__)

    @classmethod
    def to_store(cls, job: NewJob, handle: object, store: SyncStore, finish: Callable[[Stored], None]) -> PendingJob:
        """`finish` gets the answer of Redis, and may raise."""
        prepare_job(job)
        return cls(job, handle, store, finish)

    @classmethod
    def to_run(cls, job: NewJob, handle: object, run: Callable[[], object]) -> PendingJob:
        """For eager mode. `run` gets the context variables of now."""
        return cls(job, handle, None, partial(copy_context().run, run))

    def take(self) -> bool:
        """Ends its wait. Returns False if it was stored or dropped before."""
        if _by_handle.get(id(self.handle)) is not self:
            return False
        del _by_handle[id(self.handle)]
        pending_ids.discard(_shown_id(self.job))
        if self.index is not None:
            self.index.remove(self)
        return True

    def drop(self) -> None:
        """Forgets the job, unless it is stored."""
        if self.take():
            log_dropped(self.job)


def prepare_job(job: NewJob) -> None:
    """Gives a job its receipt and the current trace, so that another process can send it."""
    job.receipt = random_id()
    if job.traceparent is None and tracing.is_on() and (span := tracing.current_span()):
        job.traceparent, job.tracestate = span[0], span[1] or None


def log_dropped(job: NewJob) -> None:
    """Logs that a rollback has dropped the job."""
    _log.warning("job %s of type %s is dropped: its transaction was rolled back", _shown_id(job), job.type)


class PendingIndex:
    """The pending jobs of one transaction, by the keys that make them duplicates or order them."""

    def __init__(self, is_open: Callable[[], bool]) -> None:
        self.is_open = is_open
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
        if pending.job.ordered and self not in (indexes := _open_indexes.get()):
            _open_indexes.set((*(each for each in indexes if each.is_open()), self))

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
    if any(_order_key(job) in index and index.is_open() for index in _open_indexes.get()):
        problem = (
            f"an earlier job with the key {job.key!r} waits for the commit of the transaction, and this one would "
            "overtake it. Use task.enqueue for both, or make this call in transaction.on_commit"
        )
        raise BadInput([FieldProblem("ordered", problem)])


def is_pending(handle: object) -> bool:
    """Returns whether the job of this handle waits for a commit."""
    return id(handle) in _by_handle


def is_late(job_id: str) -> bool:
    """Returns whether a committed job is still expected from the table."""
    return job_id in late_jobs and time.monotonic() < late_jobs.get(job_id, 0)


def store_early(handle: object) -> None:
    """Stores the job of a handle if it is pending, because a wait for its result could otherwise never end."""
    if (pending := _by_handle.get(id(handle))) is not None:
        earlier = [] if pending.index is None else pending.index.find_earlier(pending)
        if errors := store_pending([*earlier, pending]):
            raise errors[0]


def store_pending(jobs: Iterable[PendingJob]) -> list[Exception]:
    """Stores each job that is still pending from memory, with one call for each queue. Logs and returns the errors."""
    groups: dict[object, list[PendingJob]] = {}
    for pending in jobs:
        groups.setdefault((pending.store, pending.job.queue) if pending.store else pending, []).append(pending)
    errors: list[Exception] = []
    for group in groups.values():
        if taken := [pending for pending in group if pending.take()]:
            errors += _store_group(taken)
    return errors


def _store_group(group: Sequence[PendingJob]) -> list[Exception]:
    store, stored, errors = group[0].store, dict[int, Stored](), []
    if store is None:
        return _finish(group[0])
    try:
        store.run(enqueue_with_times([pending.job for pending in group], stored))
    except Exception as error:
        errors.append(error)
    for position, pending in enumerate(group):
        if position in stored:
            errors += _finish(pending, stored[position])
        else:
            _log.error("job %s of type %s may not be stored: %s", _shown_id(pending.job), pending.job.type, errors[0])
    return errors


def finish_pending(jobs: Iterable[PendingJob], answers: Mapping[str, Stored | None]) -> list[Exception]:
    """Ends the wait of jobs with the result of `Sender.send_commit`. Logs and returns the errors.

    The handle of a job that stays in the table keeps the answer of the check.
    """
    errors: list[Exception] = []
    if None in answers.values():
        _prune_late_jobs()
    for pending in jobs:
        if not pending.take():
            continue
        if pending.job.receipt not in answers:
            log_dropped(pending.job)
        elif stored := answers[pending.job.receipt]:
            errors += _finish(pending, stored)
        else:
            late_jobs[_shown_id(pending.job)] = time.monotonic() + LATE_FOR_S
    return errors


def _prune_late_jobs() -> None:
    for job_id in list(late_jobs):  # a copy, because other threads change it
        if is_late(job_id):
            break
        late_jobs.pop(job_id, None)


def _finish(pending: PendingJob, *stored: Stored) -> list[Exception]:
    try:
        pending.finish(*stored)
    except Exception as error:
        _log.error("job %s of type %s failed at the commit: %r", _shown_id(pending.job), pending.job.type, error)
        return [error]
    return []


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
