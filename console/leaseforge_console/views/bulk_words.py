"""Bulk operations in an operator's words: what is done, to which jobs, and how far it is."""

from dataclasses import dataclass

from leaseforge.bulk.model import BulkAction, BulkOperation, BulkRequest, BulkState
from leaseforge.jobs import JobState
from leaseforge_console.filters import plural

DELAYED = (JobState.SCHEDULED, JobState.RETRYING)


@dataclass(frozen=True, slots=True)
class Verb:
    """An action in its forms: `Retry` 3 jobs, 3 `retried`, `retrying` 3 jobs."""

    now: str
    done: str
    doing: str


VERBS = {
    BulkAction.RETRY: Verb("Retry", "retried", "retrying"),
    BulkAction.REQUEUE: Verb("Requeue", "requeued", "requeuing"),
    BulkAction.CANCEL: Verb("Cancel", "cancelled", "cancelling"),
    BulkAction.DELETE: Verb("Delete", "deleted", "deleting"),
    BulkAction.PROMOTE: Verb("Promote", "promoted", "promoting"),
    BulkAction.RESTORE: Verb("Restore", "restored", "restoring"),
    BulkAction.ERASE: Verb("Erase", "erased", "erasing"),
    BulkAction.MOVE: Verb("Move", "moved", "moving"),
    BulkAction.REPRIORITISE: Verb("Reprioritise", "reprioritised", "reprioritising"),
    BulkAction.RESCHEDULE: Verb("Reschedule", "rescheduled", "rescheduling"),
}
FAILURES = {
    "unique_key_taken": "another job holds the unique key",
    "invalid_transition": "no payload is left",
    "follows_batch": "it is the final job of a batch",
    "fault": "a fault inside Redis",
}
# The colour of a state's badge, and its sign.
_LOOKS = {
    BulkState.COLLECTING: ("scheduled", "scheduled"),
    BulkState.READY: ("ready", "ready"),
    BulkState.RUNNING: ("running", "running"),
    BulkState.PAUSED: ("paused", "paused"),
    BulkState.STOPPED: ("dead", "warn"),
    BulkState.DONE: ("completed", "completed"),
    BulkState.ABORTED: ("cancelled", "cancelled"),
    BulkState.FAILED: ("dead", "dead"),
}
_STATE_WORDS = {BulkState.COLLECTING: "counting", BulkState.READY: "not started"}


@dataclass(frozen=True, slots=True)
class StateBadge:
    """How far an operation is, as a badge."""

    word: str
    tone: str
    icon: str


def state_badge(operation: BulkOperation) -> StateBadge:
    """The badge of an operation's state."""
    state = operation.state
    tone, icon = _LOOKS[state]
    dropped = state is BulkState.ABORTED and not operation.run
    return StateBadge("dropped" if dropped else _STATE_WORDS.get(state, state.value), tone, icon)


def noun(order: BulkRequest) -> str:
    """What its jobs are called."""
    states = order.states
    if len(states) == 1:
        return f"{states[0]} job"
    return "delayed job" if set(states) == set(DELAYED) else "job"


def jobs_of(operation: BulkOperation) -> str:
    """`306 dead jobs`."""
    return plural(operation.counts.total, noun(operation.order))


def title(operation: BulkOperation) -> str:
    """`Retry 306 dead jobs`; without the number while that is not known."""
    verb = VERBS[operation.order.action].now
    if operation.state is BulkState.COLLECTING:
        return f"{verb} {noun(operation.order)}s"
    return f"{verb} {jobs_of(operation)}"


def scope(order: BulkRequest) -> tuple[tuple[str, str], ...]:
    """What the jobs have in common, as label and value."""
    query = order.query
    rows = [("Queue", ", ".join(query.values("queue")) or "all queues")]
    if len(order.groups) > 1:
        rows.append(("Failed with", f"one of {plural(len(order.groups), 'ticked error')}"))
    elif groups := query.values("group"):
        rows.append(("Failed with", order.about or f"the error of group {' or '.join(groups)}"))
    # The title names a single state.
    described = {"queue", "group", "id"} | ({"state"} if len(order.states) == 1 else set())
    if others := [str(term) for term in query.terms if term.sign or term.name not in described]:
        rows.append(("Matching", " ".join(others)))
    if ids := query.values("id"):
        rows.append(("Chosen", f"{plural(len(ids), 'job')} by hand"))
    return tuple(rows)


_PLAIN = ("Queue", "Failed with", "Chosen")


def scope_line(order: BulkRequest) -> str:
    """The same on one line."""
    return " · ".join(value if label in _PLAIN else f"{label.lower()} {value}" for label, value in scope(order))
