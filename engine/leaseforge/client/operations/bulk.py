"""Client methods for bulk operations. A server does the work; the client creates an operation and polls it."""

import math
import time
import uuid
from datetime import datetime
from functools import partial

from leaseforge.client.acknowledged import AcknowledgedJobs
from leaseforge.client.methods import operation
from leaseforge.client.plans import check_timeout
from leaseforge.client.results import FIRST_PAUSE_S, LONGEST_PAUSE_S, retry_until
from leaseforge.common.times import Seconds
from leaseforge.features.bulk import actions
from leaseforge.features.bulk.model import BulkAction, BulkChange, BulkOperation, BulkRequest, BulkState
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.query import parse_query
from leaseforge.model.states import JobState
from leaseforge.store.call import Pause, Plan

USER = "Python client"
"""Shown as the user in the console and the audit trail. No account can have this name."""


class BulkOperations:
    """Prepares and controls bulk operations."""

    _acknowledged: AcknowledgedJobs

    @operation
    def prepare_bulk(
        self,
        action: BulkAction | str,
        query: str,
        /,
        *,
        to_queue: str | None = None,
        priority: int | None = None,
        at: datetime | None = None,
        rate_per_second: int = 1000,
        stop_at_failure_rate: float | None = None,
        reason: str = "",
        timeout: Seconds | None = 60,
    ) -> Plan[BulkOperation]:
        """Counts the jobs that match a query now, for an action such as "retry". No job changes before `run_bulk`.

        "move" needs `to_queue`, "reprioritise" needs `priority`, and "reschedule" needs `at`.
        Needs a running `leaseforge server`. After `timeout`, discards the operation and raises TimeoutError.
        """
        if action not in list(BulkAction):
            raise BadInput([FieldProblem("action", f"must be one of {', '.join(BulkAction)}")])
        if not isinstance(query, str):
            raise BadInput([FieldProblem("query", 'must be a string, such as "queue:mail state:failed"')])
        if timeout is not None:
            check_timeout(timeout)
        change = BulkChange(to_queue, priority, at)
        request = BulkRequest(
            BulkAction(action), parse_query(query), USER, reason, rate_per_second, stop_at_failure_rate, change=change
        )
        operation = yield from actions.create_operation(uuid.uuid4().hex, request)
        try:
            return (yield from _wait(operation, timeout))
        except TimeoutError:  # the number of open operations is limited
            yield from actions.discard_operation(operation.id, user=USER, reason="not counted within the timeout")
            raise

    @operation
    def run_bulk(self, operation: BulkOperation | str, /) -> Plan[BulkOperation]:
        """Starts or continues an operation and returns at once. Raises BulkNotPossible if it has ended."""
        current = yield from actions.get_operation(_id_of(operation))
        order = current.order
        if order.action is BulkAction.DELETE and set(order.states) - {JobState.COMPLETED, JobState.DEAD}:
            self._acknowledged.forget_queues(*order.query.values("queue"))
        # The audit trail needs the reason again.
        return (yield from actions.run_operation(current.id, user=USER, reason=order.reason))

    @operation
    def wait_bulk(self, operation: BulkOperation | str, /, *, timeout: Seconds | None = None) -> Plan[BulkOperation]:
        """Returns an operation when it no longer runs: check its `state`. A TimeoutError does not stop it."""
        return _wait(operation, timeout)

    @operation
    def pause_bulk(self, operation: BulkOperation | str, /) -> Plan[BulkOperation]:
        """Pauses a running operation until `run_bulk`. Raises BulkNotPossible."""
        return actions.pause_operation(_id_of(operation), user=USER)

    @operation
    def abort_bulk(self, operation: BulkOperation | str, /) -> Plan[BulkOperation]:
        """Ends an operation. Jobs that it has changed stay changed. Raises BulkNotPossible."""
        return actions.abort_operation(_id_of(operation), user=USER)

    @operation
    def bulk_operation(self, operation: BulkOperation | str, /) -> Plan[BulkOperation]:
        """Returns an operation of the last 7 days with its current state and counts. Raises BulkNotFound."""
        return actions.get_operation(_id_of(operation))


def _wait(operation: BulkOperation | str, timeout: Seconds | None) -> Plan[BulkOperation]:
    """Returns an operation when it neither collects nor runs. Raises TimeoutError."""
    timeout_s = math.inf if timeout is None else check_timeout(timeout)
    deadline, pause_s = time.monotonic() + timeout_s, FIRST_PAUSE_S
    while True:
        current = yield from retry_until(deadline, partial(actions.get_operation, _id_of(operation)))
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


def _id_of(operation: object) -> str:
    if isinstance(operation, BulkOperation):
        return operation.id
    if isinstance(operation, str):
        return operation
    raise BadInput([FieldProblem("operation", f"must be a BulkOperation or its id, not {type(operation).__name__}")])
