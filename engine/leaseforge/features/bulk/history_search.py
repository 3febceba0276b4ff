"""Adds the jobs that only the journal still has to the operations that delete or erase.

It runs in the processes that have the journal's URL, which the runner of bulk operations may lack. The runner asks for
a search after it has searched Redis, and waits for it.
"""

import asyncio
import secrets
from contextlib import suppress

import structlog

from leaseforge.common.times import from_unix_ms
from leaseforge.core.catalog.search_fields import read_declared_fields
from leaseforge.core.queries.queues import list_queue_names
from leaseforge.features.bulk.calls import OPEN, collect_history_call, list_operations_call, report_history_call
from leaseforge.features.bulk.fields import operation_from
from leaseforge.features.bulk.model import BulkOperation, BulkState, HistorySearch
from leaseforge.features.journal.candidates import find_candidates
from leaseforge.features.journal.migrate import check_schema
from leaseforge.features.journal.postgres import connect
from leaseforge.features.search.matcher import pack_matcher
from leaseforge.model import limits
from leaseforge.model.errors import JournalUnavailable, LeaseforgeError, ScriptFault
from leaseforge.observability import log_events
from leaseforge.store.async_store import Store
from leaseforge.store.leader import elect_leader

_POLL_S = 0.5
_LEADER_MS = 5_000

log = structlog.get_logger()


async def run_history_searches(store: Store, dsn: str) -> None:
    """Does the searches that operations wait for, until it is cancelled. One process at a time does them."""
    holder = secrets.token_hex(8)
    searches: dict[str, asyncio.Task[None]] = {}
    async with asyncio.TaskGroup() as tasks:
        while True:
            searches = {operation_id: search for operation_id, search in searches.items() if not search.done()}
            try:
                waiting = await _list_waiting(store, holder)
                for operation_id in searches.keys() - waiting.keys():
                    searches[operation_id].cancel()
                for operation_id, operation in waiting.items():
                    await store.run(report_history_call(operation_id, {}))
                    if operation_id not in searches:
                        searches[operation_id] = tasks.create_task(_search(store, dsn, operation))
            except LeaseforgeError as error:
                if searches:
                    log.warning(log_events.BULK_LATE, error=str(error))
            await asyncio.sleep(_POLL_S)


async def _list_waiting(store: Store, holder: str) -> dict[str, BulkOperation]:
    """Returns the operations that wait for a search, or none if another process is the leader."""
    _, rows = await store.run(
        list_operations_call(OPEN, offset=0, limit=limits.MAX_PAGE, states=[BulkState.COLLECTING], with_drafts=True)
    )
    operations = filter(None, (operation_from(*row) for row in rows))
    waiting = {each.id: each for each in operations if each.history_search is HistorySearch.WANTED}
    if waiting and not await store.run(elect_leader("history", holder=holder, ttl_ms=_LEADER_MS)):
        return {}
    return waiting


async def _search(store: Store, dsn: str, operation: BulkOperation) -> None:
    with suppress(LeaseforgeError):  # Redis is away, and the search starts again afterwards
        try:
            fields = {"history_search": await _collect(store, dsn, operation), "error": ""}
        except (JournalUnavailable, ScriptFault) as error:
            fields = {"history_search": HistorySearch.FAILED, "error": str(error)}
        await store.run(report_history_call(operation.id, fields))


async def _collect(store: Store, dsn: str, operation: BulkOperation) -> str:
    """Postgres finds the candidates by one condition, and Redis tests them with the whole query. Safe to repeat."""
    request, room = operation.order, limits.MAX_OPERATION_JOBS - operation.counts.total
    declared = await store.run(read_declared_fields(request.query))
    queues = [name for name in await store.run(list_queue_names()) if request.query.allows("queue", name)]
    async with connect(dsn) as connection:
        await check_schema(connection)
        async for queue, jobs in find_candidates(
            connection,
            request.history_conditions[0],
            declared=declared,
            queues=queues,
            states=request.history_states,
            ended_by=from_unix_ms(operation.as_of_ms),
        ):
            query, states = request.query_in(queue), request.history_states
            matcher = pack_matcher(query, now_ms=operation.as_of_ms, declared=declared, states=states)
            room -= await store.run(collect_history_call(queue, operation.id, jobs, matcher=matcher, max_jobs=room))
            if room <= 0:
                return HistorySearch.CUT
    return HistorySearch.DONE
