"""The audit entry for a finished run of a bulk operation."""

import uuid

from leaseforge.features.bulk.model import BulkState
from leaseforge.features.bulk.rounds import BulkProgress
from leaseforge_auth.audit.entries import MAX_REASON, Entry, Result, Step
from leaseforge_control.actions.bulk import audit_fields


def bulk_audit_entry(work: BulkProgress) -> Entry:
    """Builds the entry with the counts. Its id depends on the run only, so a duplicate entry can be recognised."""
    operation, counts = work.operation, work.counts()
    is_good = operation.state is not BulkState.FAILED
    detail = {
        "state": operation.state,
        "action": operation.order.action,
        "total": counts.total,
        "done": counts.done,
        "changed": counts.changed,
        "gone": counts.gone,
        "failed": dict(counts.failed),
        "run": operation.run,
        **audit_fields(operation.order.query),
    }
    scope = {"type": work.job_type, "queue": operation.queues[0] if len(operation.queues) == 1 else ""}
    detail |= {name: value for name, value in scope.items() if value}
    return Entry(
        id=uuid.uuid5(uuid.NAMESPACE_OID, f"{operation.id} {operation.run} {operation.state}").hex,
        step=Step.OUTCOME,
        at_ms=0,
        action="bulk.run",
        user=operation.run_by or "",
        target=operation.id,
        reason=operation.run_reason[:MAX_REASON],
        began_at_ms=round(operation.started_at.timestamp() * 1000) if operation.started_at else 0,
        result=Result.OK if is_good else Result.FAILED,
        status=200 if is_good else 500,
        detail=detail | ({"error": operation.error} if operation.error else {}),
    )
