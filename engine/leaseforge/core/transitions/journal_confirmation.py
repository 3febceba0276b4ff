"""Lets producers wait until Postgres has their jobs."""

import time
from collections.abc import Collection

from leaseforge.core.queries.journal import is_journal_on, read_journal_call
from leaseforge.model.errors import BadInput, FieldProblem, JournalLate
from leaseforge.store.call import Pause, Pipeline, Plan

TIMEOUT_S = 10.0
FIRST_PAUSE_S = 0.02
LONGEST_PAUSE_S = 0.25


def check_journal_is_on() -> Plan[None]:
    """Raises BadInput if jobs are not copied to Postgres. Call it before you store jobs that must be there."""
    if not (yield from is_journal_on()):
        message = "cannot be journal while the journal is off: turn it on with `leaseforge journal enable`"
        raise BadInput([FieldProblem("durability", message)])


def wait_for_postgres(queues: Collection[str], *, timeout_s: float = TIMEOUT_S) -> Plan[None]:
    """Waits until Postgres has all changes of these queues up to now. Raises JournalLate after `timeout_s`."""
    calls = [read_journal_call(queue) for queue in queues]
    latest = [state.last for state in (yield from Pipeline(calls))]
    deadline, pause_s = time.monotonic() + timeout_s, FIRST_PAUSE_S
    while True:
        states = yield from Pipeline(calls)
        # Before the first copy of a new queue, `copied` is empty.
        if all(state.copied and state.has_copied(entry) for state, entry in zip(states, latest, strict=True)):
            return
        if time.monotonic() >= deadline:
            raise JournalLate(
                f"The job is stored in Redis, but was not copied to Postgres within {timeout_s:g} s. To try again, use "
                "the same id or idempotency key: the job is stored only once"
            )
        yield from Pause(pause_s)
        pause_s = min(1.5 * pause_s, LONGEST_PAUSE_S)
