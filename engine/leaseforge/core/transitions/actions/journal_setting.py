"""Turns the journal on and off, and lets producers wait until Postgres has their jobs."""

import time
from collections.abc import Collection

from leaseforge.core.queries.journal import is_journal_on, parse_setting, read_journal_call, system_setting_call
from leaseforge.core.queries.queues import list_queue_names
from leaseforge.model import limits
from leaseforge.model.errors import BadInput, FieldProblem, JournalLate
from leaseforge.model.keys import SYSTEM
from leaseforge.model.states import ResultCode
from leaseforge.store.call import Call, Pause, Pipeline, Plan, read_result_code, script_call

TIMEOUT_S = 10.0
FIRST_PAUSE_S = 0.02
LONGEST_PAUSE_S = 0.25


def enable_journal(*, max_entries: int, when_full: str) -> Plan[None]:
    """Turns the journal on in all queues, and in new ones. Safe to repeat; also changes the limits.

    `max_entries` limits the entries of each queue that Postgres does not have yet. An entry takes about 40 bytes a job.
    If the stream is full, `refuse` refuses new jobs with JournalFull, and `accept` drops the oldest entries: the writer
    then copies the whole queue again.
    """
    problems = []
    if when_full not in ("refuse", "accept"):
        problems.append(FieldProblem("when_full", "must be refuse or accept"))
    if not limits.MIN_JOURNAL_ENTRIES <= max_entries <= limits.MAX_JOURNAL_ENTRIES:
        allowed = f"{limits.MIN_JOURNAL_ENTRIES:,} to {limits.MAX_JOURNAL_ENTRIES:,}"
        problems.append(FieldProblem("max_entries", f"must be {allowed}"))
    if problems:
        raise BadInput(problems)
    yield from _set_everywhere(f"{when_full}:{max_entries}")


def disable_journal() -> Plan[None]:
    """Turns the journal off and deletes the streams. Safe to repeat."""
    yield from _set_everywhere("off")


def adopt_journal_setting(queue: str, *, is_known: bool = False) -> Plan[bool]:
    """Turns the journal on in a new queue if it is on in the others. Returns whether it is on.

    Does nothing before the queue has had a job, unless it `is_known`: Redis has lost a queue that Postgres has.
    """
    setting = yield from system_setting_call()
    if parse_setting(setting)[1] == 0:
        return False
    return (yield from queue_setting_call(queue, setting, is_known=is_known, is_new=True)) is ResultCode.OK


def _set_everywhere(setting: str) -> Plan[None]:
    # New queues read the setting after they are in the list, so none is missed.
    yield from script_call("set_journal", SYSTEM, (("setting", setting),), read_result_code)
    names = yield from list_queue_names()
    yield from Pipeline([queue_setting_call(name, setting) for name in names])


def queue_setting_call(queue: str, setting: str, *, is_known: bool = False, is_new: bool = False) -> Call[ResultCode]:
    """Changes the journal of one queue: ok, or not_found if it never had a job and is not `is_known`."""
    args = (("setting", setting), ("is_known", int(is_known)), ("is_new", int(is_new)))
    return script_call("set_queue_journal", queue, args, read_result_code)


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
                "the same idempotency key: the job is stored only once"
            )
        yield from Pause(pause_s)
        pause_s = min(1.5 * pause_s, LONGEST_PAUSE_S)
