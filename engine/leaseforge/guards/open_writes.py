"""Finds the writes that the function of a step does not commit. The `StepWatcher` of each framework reports them.

A stored step never runs again, so its writes must not roll back.
"""

import re
from collections.abc import Callable
from contextvars import ContextVar
from typing import Self

from leaseforge.guards.failed_commits import FailedCommits
from leaseforge.tasks.frameworks import StepWatcher, list_frameworks

_COMMENTS_AND_STRINGS = re.compile(r"--[^\n]*|/\*.*?\*/|'[^']*'", re.DOTALL)
_WRITE = re.compile(
    r"""(?:^|;) [\s(]* (?: INSERT | UPDATE | DELETE | MERGE | REPLACE | TRUNCATE | CALL | ALTER | DROP | NOTIFY
                         | CREATE (?!\s+TEMP) ) \b
      | [()] \s* (?: INSERT \s+ INTO | UPDATE \s | DELETE \s+ FROM | MERGE \s+ INTO )  # in or after WITH""",
    re.IGNORECASE | re.VERBOSE,
)

current_step: ContextVar[StepWrites | None] = ContextVar("step_writes", default=None)


class StepWrites:
    """Watches the function of one step. Enter it around the call, in the task's thread."""

    def __init__(self) -> None:
        self.pending: dict[object, Callable[[], bool]] = {}
        """For each transaction with writes of the step: whether it is still open."""
        self.commits = FailedCommits()
        self.is_running = True
        self.watchers: list[StepWatcher] = []

    def __enter__(self) -> Self:
        current_step.set(self)
        self.watchers = [watcher for framework in list_frameworks() if (watcher := framework.watch_step())]
        return self

    def __exit__(self, *_: object) -> None:
        self.is_running = False
        current_step.set(None)
        for watcher in self.watchers:
            watcher.close()

    def find_problem(self, *, is_parallel: bool) -> str | None:
        """Returns why the step must not be stored, or None. `is_parallel`: other steps are running."""
        has_unsent = any(watcher.has_unsent_changes(is_parallel=is_parallel) for watcher in self.watchers)
        if has_unsent or any(is_open() for is_open in list(self.pending.values())):
            return (
                "leaves writes or jobs in an open database transaction, which a wait or a failure would roll back: "
                "commit inside the function of the step, remove any transaction around it, and retry the job"
            )
        if self.commits.has_lost_writes:
            return (
                "has caught a database error inside its transaction, so Postgres rolled back its writes at the commit: "
                "catch the error outside the transaction or a savepoint, and retry the job"
            )
        return None


def note_write(transaction: object, is_open: Callable[[], bool]) -> None:
    """Notes work that waits for a commit. The running step is not stored if `is_open` is true when it returns."""
    if (step := current_step.get()) is not None:
        step.pending[transaction] = is_open


def is_write(sql: object) -> bool:
    """Returns whether a statement changes the database."""
    return _WRITE.search(_COMMENTS_AND_STRINGS.sub(" ", str(sql))) is not None
