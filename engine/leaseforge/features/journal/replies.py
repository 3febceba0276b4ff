"""Gives waiting parents the outcomes of children that only Postgres still has.

Queues are copied one after another, so Postgres can have the end of a child but not the reply in its parent. A
completed job is not restored, so the workers' check of children would find nothing.
"""

from collections.abc import Sequence

import msgspec

from leaseforge.core.queries.steps import read_job_steps
from leaseforge.core.transitions.steps.calls import receive_replies_call
from leaseforge.core.transitions.steps.children import search_all_queues
from leaseforge.features.journal.changes import JobRecord
from leaseforge.features.journal.postgres import Connection
from leaseforge.features.journal.tables import find_ended, find_waiting_parents, read_jobs
from leaseforge.model.states import JobState
from leaseforge.model.steps import StepError
from leaseforge.store.async_store import Store
from leaseforge.values.changed_types import add_mark


async def restore_replies(store: Store, connection: Connection, queue: str, ids: Sequence[str]) -> None:
    """Stores the lost replies of those of the jobs that wait for children. Safe to repeat."""
    open_children = await _read_open_children(store, queue, await find_waiting_parents(connection, queue, ids))
    for child_queue, parents in open_children.items():
        ended = await find_ended(connection, child_queue, list(parents))
        in_redis = await store.run(search_all_queues(ended))  # these may have been retried or moved since
        lost = [job_id for job_id in ended if job_id not in in_redis]
        async for child, _ in read_jobs(connection, child_queue, lost):
            await store.run(receive_replies_call(queue, [(parents[child.id], child.id, _outcome(child))]))


async def _read_open_children(store: Store, queue: str, parents: Sequence[str]) -> dict[str, dict[str, str]]:
    """Returns the parent of each child without an outcome, by the child's queue and id."""
    found: dict[str, dict[str, str]] = {}
    for parent in parents:
        stored = await store.run(read_job_steps(queue, parent, with_values=False))
        for step in stored.steps.values() if stored else ():
            for child in step.children:
                if child.state == "open":
                    found.setdefault(child.queue, {})[child.id] = parent
    return found


def _outcome(child: JobRecord) -> bytes:
    """Builds the reply as `outcome_of` in children.lua does."""
    state = child.fields["state"]
    if state == JobState.DEAD.encode():
        kind, message = (child.fields.get(name, b"").decode(errors="replace") for name in ("error_kind", "error"))
        return state + b" " + msgspec.json.encode(StepError(kind, message))
    if state == JobState.CANCELLED.encode() and child.fields.get("reason") == b"expired":
        return state + b" " + msgspec.json.encode(StepError("expired", "the child job has expired"))
    result = child.result if state == JobState.COMPLETED.encode() else None
    return add_mark(state + b" " + (result or b""), child.fields.get("changed_types", b"").decode(errors="replace"))
