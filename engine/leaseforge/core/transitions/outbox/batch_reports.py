"""Reports a queue's counts of batch members to the queue of the batch's `then` job, its home.

In Redis Cluster one script cannot write to two queues. Reports may be lost, late or repeated.
"""

from collections.abc import Sequence
from typing import NamedTuple

from leaseforge.model.errors import StoreError
from leaseforge.store.call import Arg, Call, Plan, ReplicaWait, replicated, script_call

_PAGE = 200
_MAX_PAGES = 50


class Report(NamedTuple):
    """One queue's counts of a batch. `rev` rises with each change."""

    batch: str
    rev: int
    open: int
    completed: int
    dead: int
    cancelled: int
    removed: int


def batch_name(home: str, batch_id: str) -> str:
    """The name of a batch in Redis."""
    return f"{home}/{batch_id}"


def home_of(batch: str) -> str:
    """The home queue in the name of a batch."""
    return batch.partition("/")[0]


def report_batch(queue: str, batch: str, wait: ReplicaWait | None = None) -> Plan[None]:
    """Reports one batch now.

    After adding members to `queue`, call it before you give up your own count. Otherwise the batch may end too early.
    """
    if home_of(batch) != queue:
        reports = yield from read_reports_call(queue, batch)
        yield from replicated(receive_reports_call(home_of(batch), queue, reports), wait)


def report_batches(queue: str) -> Plan[int]:
    """Sends up to 10,000 due reports of a queue and returns their number. Safe to repeat.

    If one home queue fails, the others get their reports before the StoreError is raised.
    """
    sent = 0
    failure: StoreError | None = None
    for _ in range(_MAX_PAGES):
        due = yield from read_reports_call(queue)
        by_home: dict[str, list[Report]] = {}
        for report in due:
            by_home.setdefault(home_of(report.batch), []).append(report)
        for home, reports in by_home.items():
            try:
                answers = yield from replicated(receive_reports_call(home, queue, reports), ReplicaWait.IN_CLUSTER)
            except StoreError as error:
                failure = error
                answers = ["failed"] * len(reports)
            yield from mark_reported_call(queue, reports, answers)
        if failure:
            raise failure
        sent += len(due)
        if len(due) < _PAGE:
            break
    return sent


def read_reports_call(queue: str, batch: str = "") -> Call[list[Report]]:
    """Reads the report of one batch, or a page of the reports that are due."""
    return script_call(
        "read_reports",
        queue,
        (("batch", batch), ("limit", _PAGE)),
        lambda raw: [Report(name.decode(errors="replace"), *numbers) for name, *numbers in raw],
    )


def receive_reports_call(home: str, source: str, reports: Sequence[Report]) -> Call[list[str]]:
    """Delivers reports of the queue `source`. Returns `waiting` or `over` for each."""
    rest: list[Arg] = [value for report in reports for value in report]
    return script_call(
        "receive_reports", home, (("source", source),), lambda raw: [answer.decode() for answer in raw], rest
    )


def mark_reported_call(queue: str, reports: Sequence[Report], answers: Sequence[str]) -> Call[None]:
    """Sets the time of the next report of each batch from its answer: `waiting`, `over` or `failed`."""
    rest: list[Arg] = []
    for report, answer in zip(reports, answers, strict=True):
        rest += [report.batch, report.rev, answer]
    return script_call("mark_reported", queue, (), lambda _: None, rest)
