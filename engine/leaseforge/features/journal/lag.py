"""The lag of Postgres behind Redis, for metrics, health checks and pages."""

from dataclasses import dataclass

from leaseforge.core.queries.journal import is_journal_on
from leaseforge.features.journal.changes import journal_state
from leaseforge.store.call import Plan


@dataclass(frozen=True, slots=True)
class JournalLag:
    """The lag of all queues together.

    `when_full` is `refuse` or `accept` (what happens to new jobs when `max_entries` changes of a queue wait), or empty
    while the journal is off. `behind_s` is the age of the oldest of the `waiting` changes.
    """

    when_full: str = ""
    max_entries: int = 0
    waiting: int = 0
    behind_s: float = 0.0

    @property
    def is_on(self) -> bool:
        """True if jobs are copied to Postgres."""
        return bool(self.when_full)


def read_journal_lag() -> Plan[JournalLag]:
    """Reads how far Postgres is behind."""
    if not (yield from is_journal_on()):
        return JournalLag()
    state = yield from journal_state()
    return JournalLag(
        when_full=state.when_full,
        max_entries=state.max_entries,
        waiting=state.waiting,
        behind_s=state.behind_s,
    )
