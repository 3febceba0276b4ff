"""Moves committed rows from the table to Redis."""

import logging
import time
from collections.abc import Callable, Container, Iterable, Sequence
from dataclasses import dataclass, replace
from itertools import batched, takewhile
from operator import attrgetter
from typing import Any, NamedTuple

import msgspec

from leaseforge.core.transitions.actions import journal_setting
from leaseforge.core.transitions.enqueue.calls import (
    Stored,
    confirm_durability,
    enqueue_with_times,
    read_receipts,
    release_receipts,
)
from leaseforge.model.errors import BadInput, LeaseforgeError, StoreAccessDenied, StoreUnavailable
from leaseforge.model.job_request import Durability, NewJob
from leaseforge.model.limits import MAX_BULK
from leaseforge.model.states import ResultCode
from leaseforge.store.call import GroupByServer
from leaseforge.transactions.dialects import TABLE_NAME
from leaseforge.transactions.rows import Row, decode_job, find_line
from leaseforge.transactions.table import MAX_ROWS, Table

RELAY_EVERY_S = 5
"""A relay also leaves younger rows to the process that wrote them."""
ADOPT_AFTER_S = 30
"""A row for another address waits this long for the workers of that Redis."""
_RELAY_JOURNAL_WAIT_S = 3
"""It ends before the next pass is due."""
_PAUSE_AFTER_OUTAGE_S = 60
"""Each try of a frozen server delays a commit by one timeout."""
_REPORT_EVERY_S = 60
_DURABLE = (Durability.REPLICATED, Durability.JOURNAL)
_BEHIND = "it waits for an earlier job of its key"
_log = logging.getLogger("leaseforge")
_committed_types: set[str] = set()
"""The tasks that this process has, as far as its commits show."""


@dataclass(frozen=True, slots=True)
class Target:
    """The Redis to which a process sends rows."""

    address: str
    run: Callable[[Any], Any]
    """Runs a plan. It blocks, or awaits in a greenlet of SQLAlchemy."""
    types: Container[str] = frozenset()
    """The tasks of the process. It also sends their rows for other addresses, which may be wrong or an alias."""


class _Entry(NamedTuple):
    id: int
    line: int | None
    job: NewJob


type Relay = Callable[[Target], int | None]
"""Blocks while it runs `Sender.relay` on a separate connection."""


class Sender:
    """Sends rows in the order of their ids. A row that stays holds back only the later rows of its line.

    Use one sender for one commit, or for one pass of a relay. In an outage, only a worker tries each server.

    A durable job is first stored without a wait, so that it delays no other job. Its row stays until its own commit
    or a relay has seen a replica or the journal confirm it. That can take longer than Redis keeps the completed job,
    so its receipt is held until then.
    """

    def __init__(self, table: Table, target: Target, *, is_worker: bool = False) -> None:
        self._table, self._target, self._is_worker = table, target, is_worker
        self._types = target.types if is_worker else _committed_types
        self._answers: dict[str, Stored] = {}
        self._causes: dict[str, object] = {}
        """For each row that stays, by its receipt: why."""
        self._held_from: dict[int | None, int] = {}
        """For each line with a row that stays: the id of the first such row."""
        self._failures: dict[str, LeaseforgeError] = {}
        """By queue."""
        self._outages: dict[str, StoreUnavailable] = {}
        """For each server that does not answer: the error, by one of its queues."""
        self._unconfirmed: dict[Durability, str] = {}
        """For each durability whose wait has failed: why."""
        self._confirmed: set[Durability] = set()

    def send_commit(self, jobs: Sequence[NewJob], *, has_all_rows: bool = False) -> dict[str, Stored | None]:
        """Sends the rows of these jobs after their commit, and logs errors. Returns the answers by receipt.

        The answer is None if the row stays for a relay. A job that was rolled back is left out.
        `has_all_rows` says that the rows were written just before COMMIT, so that none was rolled back.
        """
        _committed_types.update(job.type for job in jobs if job.task is not None)
        try:
            for page in batched(jobs, MAX_BULK, strict=False):
                if has_all_rows and all(find_line(job) is None for job in page):
                    durable = self._send([_Entry(0, None, job) for job in page])
                else:
                    durable = self._send_own(page)
                self._confirm(durable, journal_setting.TIMEOUT_S)
        except Exception as error:
            self._causes |= {job.receipt: error for job in jobs}
        receipts = [job.receipt for job in jobs]
        if waiting := [each for each in receipts if each in self._causes and each not in self._answers]:
            message = "%d committed job(s) wait in the table %s, and will be sent later: %s"
            _log.warning(message, len(waiting), TABLE_NAME, self._causes[waiting[0]])
        for cause in self._unconfirmed.values():
            _log.warning("Redis has the durable job(s), and the table %s keeps a copy: %s", TABLE_NAME, cause)
        return dict.fromkeys(waiting) | {each: self._answers[each] for each in receipts if each in self._answers}

    def _send_own(self, jobs: Sequence[NewJob]) -> list[NewJob]:
        """Also sends the earlier rows of their lines. Returns the jobs that this commit must confirm."""
        ids = self._table.find_ids([job.receipt for job in jobs])
        entries = [_Entry(ids[job.receipt], find_line(job), job) for job in jobs if job.receipt in ids]
        blocking: list[NewJob] = []
        if lines := {entry.line for entry in entries if entry.line is not None}:
            earlier = self._table.read_earlier(lines, ids.values())
            if len(earlier) == MAX_ROWS:  # there may be more, so only these can go
                blocking = self._send(self._decode([row for row in earlier if row.id < min(ids.values())]))
                self._held_from |= dict.fromkeys(lines, 0)
            else:
                entries += self._decode(earlier)
        durable = self._send(sorted(entries, key=attrgetter("id")))
        if missing := [job for job in jobs if job.receipt not in ids]:  # rolled back, or sent by another process
            self._answers |= self._target.run(read_receipts(missing))
        # Without a worker, a full page of unconfirmed rows would hold back its lines for good.
        durabilities = {entry.job.durability for entry in entries}
        blocking = [job for job in blocking if job.durability in durabilities]
        return blocking + [job for job in durable if job.receipt in ids]

    def relay_if_due(self) -> None:
        """Call it after a commit, because no worker may know this database. Sends one page, and logs errors."""
        state, now, confirmed = self._table.state, time.monotonic(), frozenset(self._confirmed)
        is_due = confirmed not in state.relayed_at or now - state.relayed_at[confirmed] >= RELAY_EVERY_S
        if self._failures or not is_due or now < state.paused_until:
            return
        state.relayed_at[confirmed] = now
        try:
            self.relay()
        except Exception as error:
            _log.warning("cannot send the jobs that are left in the table %s: %s", TABLE_NAME, error)
        if self._outages:
            state.paused_until = time.monotonic() + _PAUSE_AFTER_OUTAGE_S

    def relay(self) -> int | None:
        """Sends the rows that are left. Logs the oldest one that stays, and returns its `created_at`."""
        after_id, now = 0, time.time()
        durable: list[NewJob] = []
        unfinished: list[Row] = []
        while True:
            # A row from the future is due too, so that a wrong clock delays no job.
            page = takewhile(lambda row: abs(now - row.created_at) >= RELAY_EVERY_S, self._table.read_page(after_id))
            rows = list(page)
            durable += self._send(self._decode(rows))[: MAX_BULK - len(durable)]
            unfinished += [row._replace(job=b"") for row in rows if row.receipt in self._causes]
            self._answers.clear()
            if len(rows) < MAX_ROWS or not self._is_worker:
                break
            after_id = rows[-1].id
        # A commit waits for the copies of other jobs only if its own copy has just arrived.
        confirmable = [job for job in durable if self._is_worker or job.durability in self._confirmed]
        self._confirm(confirmable, _RELAY_JOURNAL_WAIT_S)
        if (oldest := next((row for row in unfinished if row.receipt in self._causes), None)) is None:
            return None
        self._report(oldest)
        return oldest.created_at

    def _report(self, row: Row) -> None:
        state, now = self._table.state, time.monotonic()
        if state.reported_at is None or now - state.reported_at >= _REPORT_EVERY_S:
            state.reported_at = now
            age_s, cause = time.time() - row.created_at, self._causes[row.receipt]
            _log.error("row %d of the table %s has waited for %d s: %s", row.id, TABLE_NAME, age_s, cause)

    def _decode(self, rows: Iterable[Row]) -> list[_Entry]:
        """Returns the rows that this process may send."""
        entries = []
        for row in rows:
            is_foreign = row.redis != self._target.address
            try:
                job = decode_job(row)
            except (msgspec.MsgspecError, BadInput) as error:
                self._keep(row.id, row.receipt, None if is_foreign else row.line, f"its job is unreadable: {error}")
                continue
            is_known = job.type in self._types
            if not is_foreign or (is_known and abs(time.time() - row.created_at) >= ADOPT_AFTER_S):
                entries.append(_Entry(row.id, row.line, job))
            else:
                self._keep(row.id, row.receipt, row.line if is_known else None, f"it is for {job.type} on {row.redis}")
        return entries

    def _send(self, entries: Sequence[_Entry]) -> list[NewJob]:
        """Stores the jobs and deletes their rows. Returns the durable jobs, whose rows stay until `_confirm`."""
        by_queue: dict[str, list[_Entry]] = {}
        for entry in entries:
            by_queue.setdefault(entry.job.queue, []).append(entry)
        for queue, of_queue in by_queue.items():
            self._store(queue, of_queue)
        durable, done = [], []
        for job in (entry.job for entry in entries if entry.job.receipt in self._answers):
            if job.durability in _DURABLE and self._answers[job.receipt].enqueued.answer is not ResultCode.REFUSED:
                self._causes[job.receipt] = "Redis has its job, but its durability is not confirmed"
                durable.append(job)
            else:
                done.append(job.receipt)
        if done:
            self._table.delete(done)
        return durable

    def _store(self, queue: str, entries: Sequence[_Entry]) -> None:
        if self._held_from:
            self._causes |= {entry.job.receipt: _BEHIND for entry in entries if self._is_held(entry)}
            entries = [entry for entry in entries if not self._is_held(entry)]
        jobs, stored = [_without_wait(entry.job) for entry in entries], dict[int, Stored]()
        if jobs and queue not in self._failures:
            try:
                if outage := self._find_outage(queue):
                    self._failures[queue] = outage
                else:
                    self._target.run(enqueue_with_times(jobs, stored))
            except LeaseforgeError as error:
                self._failures[queue] = error
                if isinstance(error, StoreUnavailable) and not isinstance(error, StoreAccessDenied):
                    self._outages[queue] = error
        if failure := self._failures.get(queue):
            for entry in entries:
                self._keep(entry.id, entry.job.receipt, entry.line, failure)
            return
        for position, job in enumerate(jobs):
            self._answers[job.receipt] = stored[position]
            if stored[position].enqueued.answer is ResultCode.REFUSED:
                _log.error("job %s of type %s is dropped: another job has used its idempotency key", job.id, job.type)

    def _find_outage(self, queue: str) -> StoreUnavailable | None:
        """Returns an earlier error that this queue would meet too, after another timeout."""
        failed = list(self._outages)
        if failed and self._is_worker:
            groups = self._target.run(iter(GroupByServer([queue, *failed])))
            failed = [other for group in groups if queue in group for other in group if other != queue]
        return self._outages[failed[0]] if failed else None

    def _confirm(self, durable: Sequence[NewJob], journal_timeout_s: float) -> None:
        """Waits for a replica or the journal, and deletes the rows. After a failure, it does not wait again."""
        for durability in _DURABLE:
            if not (jobs := [job for job in durable if job.durability is durability]):
                continue
            try:
                if durability not in self._unconfirmed:
                    self._wait_for_copy(jobs, journal_timeout_s)
                    self._target.run(release_receipts(jobs))
            except LeaseforgeError as error:
                self._unconfirmed[durability] = str(error).partition(". ")[0]  # without the advice to enqueue again
            receipts = [job.receipt for job in jobs]
            if failure := self._unconfirmed.get(durability):
                self._causes |= dict.fromkeys(receipts, failure)
                continue
            self._confirmed.add(durability)
            self._table.delete(receipts)
            for receipt in receipts:
                del self._causes[receipt]

    def _wait_for_copy(self, jobs: Sequence[NewJob], journal_timeout_s: float) -> None:
        try:
            self._target.run(confirm_durability(jobs, journal_timeout_s))
        except BadInput as error:  # the journal is off, so the rows would stay for good
            _log.error("%d committed job(s) are stored only in Redis: %s", len(jobs), error)

    def _keep(self, row_id: int, receipt: str, line: int | None, cause: object) -> None:
        self._causes[receipt] = cause
        if line is not None:
            self._held_from[line] = min(row_id, self._held_from.get(line, row_id))

    def _is_held(self, entry: _Entry) -> bool:
        return entry.id > self._held_from.get(entry.line, entry.id)


def _without_wait(job: NewJob) -> NewJob:
    return replace(job, durability=Durability.LOCAL, holds_receipt=True) if job.durability in _DURABLE else job
