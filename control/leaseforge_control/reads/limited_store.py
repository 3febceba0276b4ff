"""Redis as a limited caller sees it: the other queues do not exist.

Each read of all queues starts with the list of their names, so a shorter list narrows all of them. Workers, incidents,
bulk operations and the totals of statistics are stored outside the queues, and each has a rule here.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from msgspec import structs

from leaseforge.core.queries.queues import list_queue_names
from leaseforge.features.bulk.fields import operation_from
from leaseforge.features.bulk.model import BulkRequest
from leaseforge.features.workers.model import WorkerInfo
from leaseforge.model.errors import LeaseforgeError
from leaseforge.model.keys import SYSTEM, system_key
from leaseforge.model.limits import MAX_OPERATIONS
from leaseforge.store.async_store import Store
from leaseforge.store.call import Arg, Call, Pipeline, Plan, PlanItem, Watch, fixed_key
from leaseforge.store.server_report import ServerReport
from leaseforge_auth.access.queues import ALL_QUEUES, Queues, covers
from leaseforge_auth.errors import QueueNotPermitted
from leaseforge_control.incidents.model import Incident, IncidentRecord
from leaseforge_control.incidents.store import MAX_CLOSED
from leaseforge_control.reads.limited_totals import add_up, reads_totals
from leaseforge_control.records import decode_record

type _Patterns = tuple[str, ...]


class LimitedStore(Store):
    """A view of `whole` for reads. A call for another queue raises QueueNotPermitted.

    Actions need the whole store, because a change can reach the relatives of a job in any queue.
    """

    def __init__(self, whole: Store, queues: _Patterns) -> None:
        # It has no connections, so each method that it does not pass on fails.
        self.whole = whole
        self.queues = queues
        self.address = whole.address

    async def run[T](self, work: Call[T] | Plan[T]) -> T:
        """Executes one call or a plan within the queues."""
        return await self.whole.run(_limit_plan(self.queues, iter(work)))

    async def ping(self) -> None:
        """Checks once that the server answers."""
        await self.whole.ping()

    async def infos(self) -> list[dict[str, Any]]:
        """The replies of INFO."""
        return await self.whole.infos()

    async def servers(self) -> list[ServerReport]:
        """The state of each server."""
        return await self.whole.servers()


def limit_store(store: Store, queues: Queues) -> Store:
    """Returns the view for a caller with these queues."""
    return store if queues is None else LimitedStore(whole_store(store), queues)


def whole_store(store: Store) -> Store:
    """Returns the store with all queues."""
    return store.whole if isinstance(store, LimitedStore) else store


def limit_worker(queues: Queues, worker: WorkerInfo) -> WorkerInfo:
    """Removes the other queues and their jobs. The slots and the number of all running jobs stay."""
    own = tuple(name for name in worker.queues if name == ALL_QUEUES or covers(queues, name))
    # The log of a crash may quote any of its jobs.
    has_only_own = all(covers(queues, name) for name in worker.queues or [ALL_QUEUES])
    abandoned = tuple(job for job in worker.abandoned if covers(queues, job.queue))
    attempts = worker.attempts
    return structs.replace(
        worker,
        queues=own,
        types=worker.types if own or worker.has_all_queues else (),
        running=tuple(job for job in worker.running if covers(queues, job.queue)),
        abandoned=abandoned,
        abandoned_count=len(abandoned),
        last_log=worker.last_log if has_only_own else "",
        attempts=attempts
        and structs.replace(attempts, types=tuple(each for each in attempts.types if covers(queues, each.queue))),
    )


def has_incident(queues: Queues, incident: Incident) -> bool:
    """Returns whether an incident is about one of these queues, or about the whole installation."""
    return not incident.queue or covers(queues, incident.queue)


def touched_queues(request: BulkRequest) -> tuple[str, ...]:
    """The queues of the selected jobs or else `ALL_QUEUES`, and the target of a move. Seeing it needs all of them."""
    return (*(request.query.values("queue") or [ALL_QUEUES]), *filter(None, [request.change.to_queue]))


def _limit_plan[T](queues: _Patterns, plan: Plan[T]) -> Plan[T]:
    try:
        item = next(plan)
        while True:
            try:
                reply = yield from _run_item(queues, item)
            except LeaseforgeError as error:
                item = plan.throw(error)
            else:
                item = plan.send(reply)
    except StopIteration as end:
        result: T = end.value
        return result


def _run_item(queues: _Patterns, item: PlanItem) -> Plan[Any]:
    match item:
        case Call() if reads_totals(item):
            return (yield from add_up(item, (yield from _limit_plan(queues, list_queue_names()))))
        case Call():
            return (yield _limit_call(queues, item))
        case Pipeline(calls) if any(map(reads_totals, calls)):
            replies = []
            for call in calls:
                replies.append((yield from _run_item(queues, call)))  # noqa: PERF401 -- a comprehension cannot yield
            return replies
        case Pipeline(calls):
            return (yield Pipeline([_limit_call(queues, call) for call in calls]))
        case Watch(call_for=call_for):
            return (yield replace(item, call_for=lambda subscriber: _limit_call(queues, call_for(subscriber))))
    return (yield item)


def _limit_call(queues: _Patterns, call: Call[Any]) -> Call[Any]:
    for _, key in call.keys:
        queue = key.partition("{")[2].partition("}")[0]
        if queue != SYSTEM and not covers(queues, queue):
            if call.script.name == "read_job":  # such as the parent of a visible job
                return replace(call, read=lambda _: None)
            raise QueueNotPermitted(queue, queues)
    return _limit_shared_data(queues, call)


def _limit_shared_data(queues: _Patterns, call: Call[Any]) -> Call[Any]:
    """Limits the replies of the calls that read data of several queues."""
    args, keys = dict(call.args), dict(call.keys)
    limit = partial(limit_worker, queues)

    def is_own_record(stored: bytes) -> bool:
        record = decode_record(stored, IncidentRecord)
        return record is not None and has_incident(queues, record.incident)

    def is_own_operation(row: Any) -> bool:
        operation = operation_from(*row) if row else None
        return operation is not None and all(covers(queues, name) for name in touched_queues(operation.order))

    match call.script.name:
        case "read_queues":
            return _then(call, lambda names: [name for name in names if covers(queues, name)])
        case "read_worker":
            return _then(call, lambda worker: worker and limit(worker))
        case "read_workers":
            return _then(call, lambda page: replace(page, items=tuple(map(limit, page.items))))
        case "read_key" if keys["any"] == fixed_key(SYSTEM, "open"):
            return _then(call, lambda records: list(filter(is_own_record, records)))
        case "read_closed_incidents":
            page = slice(int(args["first"]), int(args["last"]) + 1)
            return _filter_page(call, page, is_own_record, first=0, last=MAX_CLOSED - 1)
        case "read_key" if keys["any"].startswith(system_key("bulk:")):
            return _then(call, lambda row: row if is_own_operation(row) else None)
        case "bulk_list":
            page = slice(int(args["offset"]), int(args["offset"]) + int(args["limit"]))
            return _filter_page(call, page, is_own_operation, offset=0, limit=MAX_OPERATIONS)
    return call


def _filter_page(call: Call[Any], page: slice, is_own: Callable[[Any], bool], **whole_list: Arg) -> Call[Any]:
    """Reads the whole list, so that the total and the pages count only visible rows."""

    def cut(reply: tuple[int, Sequence[Any]]) -> tuple[int, list[Any]]:
        rows = list(filter(is_own, reply[1]))
        return len(rows), rows[page]

    return _then(replace(call, args=tuple((dict(call.args) | whole_list).items())), cut)


def _then(call: Call[Any], change: Callable[[Any], object]) -> Call[Any]:
    return replace(call, read=lambda raw: change(call.read(raw)))
