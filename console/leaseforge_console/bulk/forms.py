"""Reads the two forms of an operation: which jobs to change, and how to run it."""

from collections.abc import Sequence
from dataclasses import replace

from leaseforge.features.bulk.model import (
    RUN_ACTIONS,
    WATCHED_ACTIONS,
    BulkAction,
    BulkChange,
    BulkGroup,
    BulkOperation,
    BulkPace,
    BulkRequest,
)
from leaseforge.model import limits
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.query import ANY_CHILD, MAX_QUERY_LENGTH, JobQuery, Term, parse_query
from leaseforge_console.web.forms import FormData, parse_future_time

TRIAL_JOBS = 10
TYPE_COUNT_ABOVE = 1_000
DESTRUCTIVE = (BulkAction.DELETE, BulkAction.ERASE, BulkAction.CANCEL)
CHANGE_FIELDS = {BulkAction.MOVE: "to_queue", BulkAction.REPRIORITISE: "priority", BulkAction.RESCHEDULE: "at"}
_MIN_RATE, _MAX_RATE, _TARGET_S = 50, 500, 60
_STOP_AT = 0.2


def read_request(form: FormData, user: str) -> BulkRequest | None:
    """Returns the request for all matches of `q`, or for the selected jobs or groups. None if nothing is selected."""
    actions = form.choices("action", BulkAction)
    if len(actions) != 1:
        raise BadInput([FieldProblem("action", f"must be one of {', '.join(BulkAction)}")])
    query = parse_query(form.text("q", limit=MAX_QUERY_LENGTH))
    if form.text("all"):
        return BulkRequest(actions[0], query, user)
    if ids := form.values("id", limit=limits.MAX_OPERATION_IDS):
        # Other filters, such as a time range, could drop jobs that the user has selected.
        # The states stay, so that a selection of waiting jobs stops no running one.
        states = JobQuery(tuple(term for term in query.terms if term.name == "state"))
        query = states.narrow(queue=query.values("queue") or None, id=ids)
        return BulkRequest(actions[0], query, user)
    if groups := tuple(map(_read_group, form.values("group", limit=limits.MAX_OPERATION_GROUPS))):
        query = query.narrow(queue=[each.queue for each in groups], group=[each.group for each in groups])
        return BulkRequest(actions[0], query, user, groups=groups)
    return None


def read_only_job(form: FormData) -> str | None:
    """Returns the id of the ticked job if there is exactly one."""
    ids = form.values("id", limit=limits.MAX_OPERATION_IDS)
    return ids[0].lower() if len(ids) == 1 and not form.text("all") else None


def _read_group(text: str) -> BulkGroup:
    queue, _, key = text.partition("/")
    if not queue or not key:
        raise BadInput([FieldProblem("group", "must have the form queue/key")])
    return BulkGroup(queue, key)


def read_change(name: str, text: str) -> BulkChange:
    """Reads the new queue, priority or time. Raises BadInput."""
    if name == "at":
        return BulkChange(at=parse_future_time(text, name))
    if name == "priority":
        try:
            return BulkChange(priority=int(text))
        except ValueError as error:
            raise BadInput([FieldProblem(name, "enter a whole number")]) from error
    return BulkChange(to_queue=text)


def default_pace(operation: BulkOperation) -> BulkPace | None:
    """The pace that the dialog suggests, or None if the action starts no jobs."""
    request, total = operation.order, operation.counts.total
    if request.action not in WATCHED_ACTIONS:
        return None
    if operation.run:
        return BulkPace(request.rate_per_second, request.stop_at_failure_rate)
    rate = min(max(total // _TARGET_S, _MIN_RATE), _MAX_RATE)
    if request.action in RUN_ACTIONS:
        return BulkPace(rate, _STOP_AT, _trial_size(operation) if total > _trial_size(operation) else 0)
    return BulkPace(rate, request.stop_at_failure_rate)


def shown_pace(operation: BulkOperation, form: FormData | None) -> BulkPace | None:
    """The suggested pace, with the speed and the stop rule of the form if they are valid."""
    suggested = default_pace(operation)
    chosen = read_run(form, operation)[0] if form else None
    return replace(chosen, pause_after=suggested.pause_after) if chosen and suggested else suggested


def _trial_size(operation: BulkOperation) -> int:
    return max(TRIAL_JOBS, operation.trial_size)


def read_left_out_errors(form: FormData, operation: BulkOperation) -> list[str]:
    """Returns the error groups that the confirmation listed and the user has unticked."""
    if operation.run or not form.text("lists_errors"):
        return []
    ticked = form.values("error", limit=limits.MAX_OPERATION_GROUPS)
    return [error.group for error in operation.errors if error.group not in ticked]


def without_errors(operation: BulkOperation, groups: Sequence[str]) -> BulkRequest | None:
    """Returns the request of an operation without these error groups, or None if no job is left."""
    if groups and sum(error.count for error in operation.errors if error.group in groups) == operation.counts.total:
        return None
    request = operation.order
    if request.query.values("group"):
        terms = tuple(term for term in request.query.terms if term.name != "group" or term.value not in groups)
    else:
        terms = (*request.query.terms, *(Term("group", group, "-") for group in groups))
    if not request.groups:
        return replace(request, query=JobQuery(terms))
    kept = tuple(each for each in request.groups if each.group not in groups)
    return replace(request, query=JobQuery(terms).narrow(queue=[each.queue for each in kept]), groups=kept)


def without_children(request: BulkRequest) -> BulkRequest:
    """Returns the request without the children of steps."""
    return replace(request, query=JobQuery((*request.query.terms, Term("family", ANY_CHILD, "-"))))


def count_to_type(operation: BulkOperation) -> str:
    """The number that confirms a large destructive operation, or "" if a click is enough."""
    is_large = operation.counts.total > TYPE_COUNT_ABOVE and not operation.run
    return str(operation.counts.total) if is_large and operation.order.action in DESTRUCTIVE else ""


def read_run(form: FormData, operation: BulkOperation) -> tuple[BulkPace | None, dict[str, str]]:
    """Returns the pace, and the errors by field."""
    errors = {}
    if (count := count_to_type(operation)) and form.text("typed").replace(",", "").strip() != count:
        errors["typed"] = f"Type {count} to confirm."
    if operation.order.action not in WATCHED_ACTIONS:
        return None, errors
    rate, stop_at = form.text("rate").replace(",", "").strip(), form.text("stop_at").strip("% ")
    if not (rate.isdecimal() and 1 <= int(rate) <= limits.MAX_OPERATION_RATE):
        errors["rate"] = f"Enter a whole number from 1 to {limits.MAX_OPERATION_RATE:,}."
    if stop_at and not (stop_at.replace(".", "", 1).isdecimal() and float(stop_at) <= 100):
        errors["stop_at"] = "Enter a number from 0 to 100, or leave empty to never stop."
    if errors:
        return None, errors
    pause_after = _trial_size(operation) if form.text("how") == "trial" else 0
    return BulkPace(int(rate), float(stop_at) / 100 if stop_at else None, pause_after), errors
