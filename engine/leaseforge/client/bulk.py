"""Bulk operations for the clients. A server does the work; the client creates an operation and polls it."""

import math
import time
import uuid
from functools import partial

from leaseforge.client.plans import check_timeout
from leaseforge.client.results import FIRST_PAUSE_S, LONGEST_PAUSE_S, retry_until
from leaseforge.features.bulk import actions
from leaseforge.features.bulk.model import BulkAction, BulkChange, BulkOperation, BulkRequest, BulkState
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.jobs import Seconds
from leaseforge.model.query import parse_query
from leaseforge.store.call import Pause, Plan

USER = "Python client"
"""Shown as the user in the console and the audit trail. No account can have this name."""


def prepare(
    action: str,
    query: str,
    change: BulkChange,
    *,
    rate: int,
    stop_at_failure_rate: float | None,
    reason: str,
    timeout: Seconds | None,
) -> Plan[BulkOperation]:
    """Creates an operation and waits for its count. Discards it after a timeout, because open ones are limited."""
    if action not in list(BulkAction):
        raise BadInput([FieldProblem("action", f"must be one of {', '.join(BulkAction)}")])
    if not isinstance(query, str):
        raise BadInput([FieldProblem("query", 'must be a string, such as "queue:mail state:failed"')])
    if timeout is not None:
        check_timeout(timeout)
    request = BulkRequest(
        BulkAction(action), parse_query(query), USER, reason, rate, stop_at_failure_rate, change=change
    )
    operation = yield from actions.create_operation(uuid.uuid4().hex, request)
    try:
        return (yield from wait(operation, timeout))
    except TimeoutError:
        yield from actions.discard_operation(operation.id, user=USER, reason="not counted within the timeout")
        raise


def wait(operation: BulkOperation | str, timeout: Seconds | None) -> Plan[BulkOperation]:
    """Returns an operation when it neither collects nor runs. Raises TimeoutError."""
    timeout_s = math.inf if timeout is None else check_timeout(timeout)
    deadline, pause_s = time.monotonic() + timeout_s, FIRST_PAUSE_S
    while True:
        current = yield from retry_until(deadline, partial(read, operation))
        if current.state not in (BulkState.COLLECTING, BulkState.RUNNING):
            return current
        remaining_s = deadline - time.monotonic()
        if remaining_s <= 0:
            raise TimeoutError(
                f"bulk operation {current.id} was still {current.state} after {timeout_s:g} s: "
                "check that `leaseforge server` is running, or raise the timeout"
            )
        yield from Pause(min(pause_s, remaining_s))
        pause_s = min(2 * pause_s, LONGEST_PAUSE_S)


def read(operation: BulkOperation | str) -> Plan[BulkOperation]:
    """Reads an operation with its current counts."""
    return actions.get_operation(_id_of(operation))


def run(operation: BulkOperation | str) -> Plan[BulkOperation]:
    """Runs an operation. Passes its reason on, so that the audit trail has it."""
    current = yield from read(operation)
    return (yield from actions.run_operation(current.id, user=USER, reason=current.order.reason))


def pause(operation: BulkOperation | str) -> Plan[BulkOperation]:
    """Pauses a running operation."""
    return actions.pause_operation(_id_of(operation), user=USER)


def abort(operation: BulkOperation | str) -> Plan[BulkOperation]:
    """Aborts an operation that has not ended."""
    return actions.abort_operation(_id_of(operation), user=USER)


def _id_of(operation: object) -> str:
    if isinstance(operation, BulkOperation):
        return operation.id
    if isinstance(operation, str):
        return operation
    raise BadInput([FieldProblem("operation", f"must be a BulkOperation or its id, not {type(operation).__name__}")])
