"""Routes that show, configure, pause, resume and purge queues."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Annotated

from litestar import Router, get, patch, post
from litestar.params import FromPath, JSONBody, QueryParameter
from msgspec import UNSET, structs

from leaseforge.core.queries.held_keys import HeldKey, list_held_keys
from leaseforge.core.queries.jobs import list_jobs
from leaseforge.core.queries.queues import get_queue, list_queues
from leaseforge.features.search.composition import Composition, get_composition
from leaseforge.features.statistics.history import get_rates
from leaseforge.features.workers.queries import list_all_workers
from leaseforge.model.query import state_named
from leaseforge.model.states import JobState
from leaseforge.store.async_store import Store
from leaseforge_api.action_access import performs
from leaseforge_api.dependencies import ActionCtx, IdentityDep, PageDep, ReaderDep, StoreDep
from leaseforge_api.field_types import StateName
from leaseforge_api.jobs.requests import IdempotencyKey
from leaseforge_api.jobs.schemas import JobResponse, listed_job_response
from leaseforge_api.paging import PageResponse
from leaseforge_api.queues.schemas import (
    ConfigureRequest,
    ForgiveResponse,
    PurgeRequest,
    PurgeResponse,
    Queue,
    QueueAction,
    QueuePauseRequest,
    QueuePurgeCutoff,
    queue,
)
from leaseforge_api.redaction import hide_fields, sent_fields
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_control.actions import catalog
from leaseforge_control.actions.context import ActionContext
from leaseforge_control.actions.queues import configure_queue, forgive_debt, pause_queue, purge_queue, resume_queue
from leaseforge_control.live.snapshot import Snapshot
from leaseforge_control.live.snapshot_cache import read_snapshot
from leaseforge_control.masking import has_secret
from leaseforge_control.reads.limited_store import whole_store

State = Annotated[StateName, QueryParameter(name="state", description="Jobs in this state.")]


@get("/", summary="List queues", **permission(Permission.QUEUES_READ))
async def index(store: StoreDep, page: PageDep) -> PageResponse[Queue]:
    """The caller's queues by name."""
    snapshot = await read_snapshot(store)
    infos = snapshot.queues
    shown = page.slice(infos)
    rates = await store.run(get_rates([info.name for info in shown]))
    return page.response([queue(info, rate, snapshot) for info, rate in zip(shown, rates, strict=True)], len(infos))


@get("/{name:str}", summary="Show a queue", **permission(Permission.QUEUES_READ))
async def show(name: FromPath[str], store: StoreDep) -> Queue:
    """One queue."""
    return await _shown(store, name)


@get("/{name:str}/jobs", summary="List a queue's jobs", **permission(Permission.JOBS_READ))
async def jobs(
    name: FromPath[str], store: StoreDep, page: PageDep, identity: IdentityDep, in_state: State = "ready"
) -> PageResponse[JobResponse]:
    """The queue's jobs in one state, without payloads.

    Ready jobs are in claim order, scheduled and retrying ones by due time, running ones by lease expiry, finished ones
    newest first.
    """
    await store.run(get_queue(name))
    found = await store.run(list_jobs(name, state_named(in_state), offset=page.offset, limit=page.limit))
    return page.response([listed_job_response(identity, job) for job in found.items], found.total)


@get("/{name:str}/composition", summary="Show a queue's composition", **permission(Permission.JOBS_READ))
async def composition(name: FromPath[str], reader: ReaderDep, in_state: State = "ready") -> Composition:
    """The most frequent types of the queue's jobs in one state; tags, keys, creators and priorities from a sample."""
    found = await reader.run(get_composition(name, state_named(in_state)))
    return replace(found, tags=tuple(tag for tag in found.tags if not has_secret(tag.value)))


@get("/{name:str}/held-keys", summary="List a queue's held keys", **permission(Permission.JOBS_READ))
async def held_keys(name: FromPath[str], store: StoreDep, page: PageDep) -> PageResponse[HeldKey]:
    """The keys with held jobs, the key with the most jobs first."""
    found = await store.run(list_held_keys(name, offset=page.offset, limit=page.limit))
    return page.response(list(found.items), found.total)


@patch("/{name:str}", summary="Change a queue's limits", **performs(catalog.QUEUE_CONFIGURE))
async def configure(name: FromPath[str], data: JSONBody[ConfigureRequest], context: ActionCtx) -> Queue:
    """Changes the queue's concurrency limit, rate limit and retention. Changes apply at once."""
    await configure_queue(context, name, data.changes())
    return await _changed(context, name, limits=sent_fields(data))


@post("/{name:str}/pause", summary="Pause a queue", **performs(catalog.QUEUE_PAUSE))
async def pause(name: FromPath[str], context: ActionCtx, data: JSONBody[QueuePauseRequest | None] = None) -> Queue:
    """Stops claims from the queue, or of one key. Running jobs continue. A second pause replaces the end."""
    await pause_queue(context, name, data.until if data else None, _key_of(data))
    return await _changed(context, name, key=_key_of(data))


@post("/{name:str}/resume", summary="Resume a queue", **performs(catalog.QUEUE_RESUME))
async def resume(name: FromPath[str], context: ActionCtx, data: JSONBody[QueueAction | None] = None) -> Queue:
    """Lets workers claim jobs of the queue, or of one key, again. Resuming the queue leaves its keys paused."""
    await resume_queue(context, name, _key_of(data))
    return await _changed(context, name, key=_key_of(data))


@post("/{name:str}/forgive", summary="Forgive a debt", **performs(catalog.QUEUE_FORGIVE))
async def forgive(
    name: FromPath[str], context: ActionCtx, data: JSONBody[QueueAction | None] = None
) -> ForgiveResponse:
    """Ends the wait that a job's cost has caused for the queue, or for one key. The rate stays."""
    return ForgiveResponse(await forgive_debt(context, name, _key_of(data)))


@post("/{name:str}/purge", summary="Purge a queue", **performs(catalog.QUEUE_PURGE))
async def purge(
    name: FromPath[str],
    store: StoreDep,
    context: ActionCtx,
    data: JSONBody[PurgeRequest | None] = None,
    idempotency_key: IdempotencyKey = None,
) -> PurgeResponse:
    """Deletes the queue's ready and held jobs: those that existed at `frozen`, or those that exist now."""
    info = await store.run(get_queue(name))
    frozen = data.frozen if data and data.frozen is not UNSET else QueuePurgeCutoff(info.sequence, info.as_of_ms)
    erase = data is not None and data.erase
    purged = await purge_queue(
        context, name, sequence=frozen.sequence, as_of_ms=frozen.as_of_ms, erase=erase, idempotency_key=idempotency_key
    )
    return PurgeResponse(purged.removed, purged.restorable, purged.operation)


def _key_of(data: QueueAction | None) -> str | None:
    return None if data is None or data.key is UNSET else data.key


async def _changed(context: ActionContext, name: str, *, limits: Iterable[str] = (), key: str | None = None) -> Queue:
    """Shows a caller who may not read queues only the pause, and the `limits` or the `key` of the request."""
    response = await _shown(context.store, name)
    if context.identity.can(Permission.QUEUES_READ):
        return response
    keep = ["name", "paused", "paused_until", *(f"limits.{limit}" for limit in limits)]
    if paused_keys := [each for each in response.paused_keys if each.key == key]:
        response = structs.replace(response, paused_keys=paused_keys)
        keep += "paused_keys.key", "paused_keys.until"
    return hide_fields(response, keep)


async def _shown(store: Store, name: str) -> Queue:
    info = await store.run(get_queue(name))
    # Only all queues together tell which claimed jobs have a slot.
    whole = whole_store(store)
    infos = await whole.run(list_queues()) if info.counts[JobState.RUNNING] else [info]
    snapshot = Snapshot.of(infos, await whole.run(list_all_workers()))
    [rate] = await store.run(get_rates([name]))
    return queue(next((each for each in snapshot.queues if each.name == name), info), rate, snapshot)


queues_router = Router(
    "/queues",
    route_handlers=[index, show, jobs, composition, held_keys, configure, pause, resume, forgive, purge],
    tags=["queues"],
)
