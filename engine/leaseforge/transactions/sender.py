"""Moves committed rows from the table to Redis."""

import logging
import time
from collections.abc import Callable, Container, Iterable, Sequence
from dataclasses import dataclass
from itertools import batched, groupby, takewhile
from operator import attrgetter
from typing import Any, NamedTuple

import msgspec

from leaseforge.core.transitions.enqueue.calls import Stored, enqueue_with_times, read_receipts
from leaseforge.model.errors import BadInput, LeaseforgeError, StoreUnavailable
from leaseforge.model.job_request import NewJob
from leaseforge.model.limits import MAX_BULK
from leaseforge.model.states import ResultCode
from leaseforge.transactions.dialects import TABLE_NAME
from leaseforge.transactions.rows import Row, decode_job, find_line
from leaseforge.transactions.table import MAX_ROWS, Table

RELAY_EVERY_S = 5
"""A relay also leaves younger rows to the process that wrote them."""
ADOPT_AFTER_S = 30
"""A row for another address waits this long for the workers of that Redis."""
_REPORT_EVERY_S = 60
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

    Use one sender for one commit, or for one pass of a relay. In an outage, only a worker tries each queue.
    """

    def __init__(self, table: Table, target: Target, *, is_worker: bool = False) -> None:
        self._table, self._target, self._is_worker = table, target, is_worker
        self._types = target.types if is_worker else _committed_types
        self._answers: dict[str, Stored] = {}
        self._causes: dict[str, object] = {}
        """For each row that stays, by its receipt: why."""
        self._held_from: dict[int | None, int] = {}
        """For each line with a row that stays: the id of the first such row."""
        self._failures: dict[object, LeaseforgeError] = {}

    def send_commit(self, jobs: Sequence[NewJob], *, has_all_rows: bool = False) -> dict[str, Stored | None]:
        """Sends the rows of these jobs after their commit, and logs errors. Returns the answers by receipt.

        The answer is None if the row stays for a relay. A job that was rolled back is left out.
        `has_all_rows` says that the rows were written just before COMMIT, so that none was rolled back.
        """
        _committed_types.update(job.type for job in jobs if job.task is not None)
        try:
            for page in batched(jobs, MAX_BULK, strict=False):
                if has_all_rows and all(find_line(job) is None for job in page):
                    self._send([_Entry(0, None, job) for job in page])
                else:
                    self._send_own(page)
        except Exception as error:
            self._causes |= {job.receipt: error for job in jobs}
        receipts = [job.receipt for job in jobs]
        if waiting := [each for each in receipts if each in self._causes and each not in self._answers]:
            message = "%d committed job(s) wait in the table %s, and will be sent later: %s"
            _log.warning(message, len(waiting), TABLE_NAME, self._causes[waiting[0]])
        return dict.fromkeys(waiting) | {each: self._answers[each] for each in receipts if each in self._answers}

    def _send_own(self, jobs: Sequence[NewJob]) -> None:
        ids = self._table.find_ids([job.receipt for job in jobs])
        entries = [_Entry(ids[job.receipt], find_line(job), job) for job in jobs if job.receipt in ids]
        if lines := {entry.line for entry in entries if entry.line is not None}:
            earlier = self._table.read_earlier(lines, ids.values())
            if len(earlier) == MAX_ROWS:  # there may be more, so only these can go
                self._send(self._decode([row for row in earlier if row.id < min(ids.values())]))
                self._held_from |= dict.fromkeys(lines, 0)
            else:
                entries += self._decode(earlier)
        self._send(sorted(entries, key=attrgetter("id")))
        if missing := [job for job in jobs if job.receipt not in ids]:  # rolled back, or sent by another process
            self._answers |= self._target.run(read_receipts(missing))

    def relay_if_due(self) -> None:
        """Call it after a commit, because no worker may know this database. Sends one page, and logs errors."""
        state, now = self._table.state, time.monotonic()
        if self._failures or (state.relayed_at is not None and now - state.relayed_at < RELAY_EVERY_S):
            return
        state.relayed_at = now
        try:
            self.relay()
        except Exception as error:
            _log.warning("cannot send the jobs that are left in the table %s: %s", TABLE_NAME, error)

    def relay(self) -> int | None:
        """Sends the rows that are left. Logs the oldest one that stays, and returns its `created_at`."""
        after_id, now = 0, time.time()
        oldest: Row | None = None
        while True:
            # A row from the future is due too, so that a wrong clock delays no job.
            page = takewhile(lambda row: abs(now - row.created_at) >= RELAY_EVERY_S, self._table.read_page(after_id))
            rows = list(page)
            self._send(self._decode(rows))
            oldest = oldest or next((row for row in rows if row.receipt in self._causes), None)
            self._answers.clear()
            if len(rows) < MAX_ROWS or not self._is_worker:
                break
            after_id = rows[-1].id
        if oldest is None:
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

    def _send(self, entries: Sequence[_Entry]) -> None:
        by_queue: dict[str, list[_Entry]] = {}
        for entry in entries:
            by_queue.setdefault(entry.job.queue, []).append(entry)
        for queue, of_queue in by_queue.items():
            for durability, group in groupby(of_queue, key=lambda entry: entry.job.durability):
                self._store((queue, durability), list(group))
        if sent := [entry.job.receipt for entry in entries if entry.job.receipt in self._answers]:
            self._table.delete(sent)

    def _store(self, scope: object, entries: Sequence[_Entry]) -> None:
        """`scope` names the jobs that would meet the same error."""
        if self._held_from:
            self._causes |= {entry.job.receipt: _BEHIND for entry in entries if self._is_held(entry)}
            entries = [entry for entry in entries if not self._is_held(entry)]
        jobs, stored = [entry.job for entry in entries], dict[int, Stored]()
        if jobs and scope not in self._failures and None not in self._failures:
            try:
                self._target.run(enqueue_with_times(jobs, stored))
            except LeaseforgeError as error:
                self._failures[None if isinstance(error, StoreUnavailable) and not self._is_worker else scope] = error
        if failure := self._failures.get(scope) or self._failures.get(None):
            for entry in entries:
                self._keep(entry.id, entry.job.receipt, entry.line, failure)
            return
        for position, job in enumerate(jobs):
            self._answers[job.receipt] = stored[position]
            if stored[position].enqueued.answer is ResultCode.REFUSED:
                _log.error("job %s of type %s is dropped: another job has used its idempotency key", job.id, job.type)

    def _keep(self, row_id: int, receipt: str, line: int | None, cause: object) -> None:
        self._causes[receipt] = cause
        if line is not None:
            self._held_from[line] = min(row_id, self._held_from.get(line, row_id))

    def _is_held(self, entry: _Entry) -> bool:
        return entry.id > self._held_from.get(entry.line, entry.id)
