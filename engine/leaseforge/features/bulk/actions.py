"""Creates, lists, runs, pauses and aborts bulk operations.

A new operation first collects the jobs that match its query, and can then be run. It changes each job once, and skips
jobs that have ended, left the query or were changed by another action. `rounds.py` has the rounds of the runner.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from leaseforge.core.queries.jobs import Page, check_page
from leaseforge.core.queries.queues import get_queue
from leaseforge.core.transitions.actions.jobs import due_time_problems, priority_problems
from leaseforge.features.bulk.calls import (
    ALL,
    OPEN,
    change_state_call,
    create_call,
    halt_call,
    list_operations_call,
    read_operation_call,
)
from leaseforge.features.bulk.fields import operation_from, pace_fields, request_fields
from leaseforge.features.bulk.model import (
    ACTION_STATES,
    WATCHED_ACTIONS,
    BulkAction,
    BulkOperation,
    BulkPace,
    BulkRequest,
    BulkState,
    sum_progress,
)
from leaseforge.features.search.spelling import resolve_query
from leaseforge.model import limits
from leaseforge.model.errors import (
    BadInput,
    BulkNotFound,
    BulkNotPossible,
    FieldProblem,
    IdempotencyConflict,
    TooManyOperations,
    TooManyOwnOperations,
)
from leaseforge.model.names import queue_name_problem
from leaseforge.model.query import MAX_QUERY_LENGTH
from leaseforge.model.states import ResultCode
from leaseforge.store.call import Pipeline, Plan, ReplicaWait, replicated

MAX_ID_BYTES = 64


@dataclass(frozen=True, slots=True)
class OpenOperations:
    """Counts of unfinished operations, and of those that stopped because too many jobs failed again."""

    unfinished: int = 0
    stopped: int = 0


def create_operation(operation_id: str, order: BulkRequest, *, is_draft: bool = False) -> Plan[BulkOperation]:
    """Creates an operation for the jobs that match now. It collects them until its state is `ready`.

    Until a draft runs, it is not listed, and a new operation discards it if there are too many.
    A repeated call with the same id returns the same operation. Raises BadInput, QueueNotFound, TooManyOperations,
    TooManyOwnOperations, or IdempotencyConflict if the id was used with a different action or query.
    """
    order = replace(order, query=(yield from resolve_query(order.query)))
    check_request(order)
    # Excluded queues too: with a typo, the operation would change the jobs that it should leave out.
    for queue in sorted({term.value for term in order.query.terms if term.name == "queue"}):
        yield from get_queue(queue)
    if order.change.to_queue is not None:
        yield from get_queue(order.change.to_queue)
    fields = request_fields(order) | ({"draft": "1"} if is_draft else {})
    answer, own = yield from replicated(create_call(operation_id, fields, user=order.created_by))
    if answer is ResultCode.REFUSED:
        refusal = TooManyOwnOperations if len(own) >= limits.MAX_OPERATIONS_OF_ONE else TooManyOperations
        raise refusal(own)
    operation = yield from get_operation(operation_id)
    existing = operation.order
    is_same = (existing.action, existing.query, existing.change) == (order.action, order.query, order.change)
    if answer is ResultCode.DUPLICATE and not is_same:
        raise IdempotencyConflict(operation_id, operation.id)
    return operation


def get_operation(operation_id: str) -> Plan[BulkOperation]:
    """Returns an operation. Raises BulkNotFound."""
    if _is_operation_id(operation_id):
        row = yield from read_operation_call(operation_id)
        operation = operation_from(*row) if row is not None else None
        if operation is not None:
            return operation
    raise BulkNotFound(operation_id)


def list_operations(
    states: Sequence[str] = (), *, offset: int = 0, limit: int = 50, with_drafts: bool = False
) -> Plan[Page[BulkOperation]]:
    """Returns the operations of the last 7 days, newest first, or only those in `states`.

    `states` can contain BulkState values, and DROPPED for operations that were aborted before they ran. ABORTED then
    means operations that were aborted after they started.
    """
    check_page(offset, limit)
    total, rows = yield from list_operations_call(
        ALL, offset=offset, limit=limit, states=states, with_drafts=with_drafts
    )
    operations = tuple(operation for row in rows if (operation := operation_from(*row)) is not None)
    return Page(operations, total, offset, limit)


def count_open_operations() -> Plan[OpenOperations]:
    """Counts the unfinished operations, without drafts."""
    open_states = [state for state in BulkState if not state.is_over]
    calls = [
        list_operations_call(OPEN, offset=0, limit=0, states=states) for states in (open_states, [BulkState.STOPPED])
    ]
    (unfinished, _), (stopped, _) = yield from Pipeline(calls)
    return OpenOperations(unfinished, stopped)


def run_operation(
    operation_id: str, *, user: str, reason: str = "", pace: BulkPace | None = None
) -> Plan[BulkOperation]:
    """Runs an operation that is ready, paused or stopped. `pace` replaces its rate and its failure limit.

    Raises BulkNotFound, BulkNotPossible, or BadInput for an invalid pace.
    """
    fields = {"pause_after": str(max(pace.pause_after, 0) if pace else 0)}
    if pace is not None:
        operation = yield from get_operation(operation_id)
        order = replace(
            operation.order,
            rate_per_second=pace.rate_per_second,
            stop_at_failure_rate=pace.stop_at_failure_rate,
        )
        _raise_if_any(_pace_problems(order))
        fields |= pace_fields(order)
    yield from _change_state(operation_id, "run", user, reason, fields)
    return (yield from get_operation(operation_id))


def pause_operation(operation_id: str, *, user: str, reason: str = "") -> Plan[BulkOperation]:
    """Pauses a running operation. It changes no further jobs after this returns.

    Raises BulkNotFound or BulkNotPossible.
    """
    run = yield from _change_state(operation_id, "pause", user, reason)
    return (yield from _halt(operation_id, run))


def abort_operation(operation_id: str, *, user: str, reason: str = "") -> Plan[BulkOperation]:
    """Aborts an operation. It changes no further jobs after this returns. Changes that were made remain.

    Raises BulkNotFound or BulkNotPossible.
    """
    run = yield from _change_state(operation_id, "abort", user, reason)
    return (yield from _halt(operation_id, run))


def discard_operation(operation_id: str, *, user: str, reason: str = "") -> Plan[BulkOperation]:
    """Aborts an operation that was never run. `reason` is stored as its error.

    Raises BulkNotFound, or BulkNotPossible if it was run.
    """
    yield from _change_state(operation_id, "discard", user, reason, {"error": reason} if reason else {})
    return (yield from get_operation(operation_id))


def check_request(order: BulkRequest) -> None:
    """Raises BadInput with all invalid fields of the request."""
    _raise_if_any(_request_problems(order))


def _raise_if_any(problems: Iterator[FieldProblem]) -> None:
    if all_problems := list(problems):
        raise BadInput(all_problems)


def _change_state(
    operation_id: str, verb: str, user: str, reason: str, fields: Mapping[str, str] | None = None
) -> Plan[int]:
    """Changes the state of an operation and returns the number of its last run."""
    if not _is_operation_id(operation_id):
        raise BulkNotFound(operation_id)
    if len(reason) > limits.MAX_REASON:
        raise BadInput([FieldProblem("reason", f"must have at most {limits.MAX_REASON} characters")])
    call = change_state_call(operation_id, verb, user=user, reason=reason, fields=fields)
    answer, state, run = yield from replicated(call)
    if answer is ResultCode.NOT_FOUND:
        raise BulkNotFound(operation_id)
    if answer is ResultCode.CONFLICT:
        raise BulkNotPossible(operation_id, state, verb)
    return run


def _halt(operation_id: str, run: int) -> Plan[BulkOperation]:
    """Stops the run in every queue, because the runner may not know yet. Returns the operation with current counts."""
    operation = yield from get_operation(operation_id)
    if operation.state not in (BulkState.PAUSED, BulkState.ABORTED) or not operation.run:
        return operation
    calls = [replicated(halt_call(queue, operation_id, run), ReplicaWait.IN_CLUSTER) for queue in operation.queues]
    replies = yield from Pipeline(calls)
    if any(reply.result != ResultCode.OK for reply in replies):
        return operation
    return replace(
        operation, counts=sum_progress([reply.progress for reply in replies], searched=operation.counts.searched)
    )


def _is_operation_id(text: str) -> bool:
    return 0 < len(text) <= MAX_ID_BYTES and text.isascii() and text.isalnum()


def _request_problems(order: BulkRequest) -> Iterator[FieldProblem]:
    if not order.query.terms:
        yield FieldProblem("q", "must say which jobs to change, for example queue:mail state:dead")
    elif not order.states:
        possible = " or ".join(f"state:{state}" for state in ACTION_STATES[order.action])
        yield FieldProblem("q", f"matches no job to {order.action}: use {possible}")
    if len(str(order.query)) > MAX_QUERY_LENGTH:
        yield FieldProblem("q", f"must be at most {MAX_QUERY_LENGTH:,} characters")
    if len(order.reason) > limits.MAX_REASON:
        yield FieldProblem("reason", f"must have at most {limits.MAX_REASON} characters")
    yield from _pace_problems(order)
    yield from _change_problems(order)


def _change_problems(order: BulkRequest) -> Iterator[FieldProblem]:
    change = order.change
    for name, action in {
        "to_queue": BulkAction.MOVE,
        "priority": BulkAction.REPRIORITISE,
        "at": BulkAction.RESCHEDULE,
    }.items():
        is_given = getattr(change, name) is not None
        if is_given != (order.action is action):
            yield FieldProblem(name, f"can only be used with {action}" if is_given else f"is required to {action} jobs")
    if change.to_queue is not None and (problem := queue_name_problem(change.to_queue)):
        yield FieldProblem("to_queue", problem)
    if change.priority is not None:
        yield from priority_problems(change.priority)
    if change.at is not None:
        yield from due_time_problems(change.at)


def _pace_problems(order: BulkRequest) -> Iterator[FieldProblem]:
    if type(order.rate_per_second) is not int or not 1 <= order.rate_per_second <= limits.MAX_OPERATION_RATE:
        yield FieldProblem("rate_per_second", f"must be a whole number from 1 to {limits.MAX_OPERATION_RATE:,}")
    if order.stop_at_failure_rate is not None:
        if order.action not in WATCHED_ACTIONS:
            yield FieldProblem("stop_at_failure_rate", f"can only be used with {', '.join(WATCHED_ACTIONS)}")
        if not 0 <= order.stop_at_failure_rate <= 1:
            yield FieldProblem("stop_at_failure_rate", "must be from 0 to 1")
