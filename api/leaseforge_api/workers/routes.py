"""Lists workers and sends them commands: quiet, resume, stop."""

from litestar import Router, get, post
from litestar.params import FromPath, JSONBody

from leaseforge.features.workers.model import Command
from leaseforge.features.workers.queries import get_worker, list_workers
from leaseforge_api.action_access import performs
from leaseforge_api.dependencies import ActionCtx, PageDep, StoreDep
from leaseforge_api.jobs.requests import ActionRequest
from leaseforge_api.paging import PageResponse
from leaseforge_api.redaction import redact
from leaseforge_api.workers.schemas import Worker, worker
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_control.actions import catalog
from leaseforge_control.actions.context import ActionContext
from leaseforge_control.actions.workers import send_command


@get("/", summary="List workers", **permission(Permission.WORKERS_READ))
async def index(store: StoreDep, page: PageDep) -> PageResponse[Worker]:
    """Workers by last heartbeat, newest first. A worker that stopped reporting is listed as lost for a while."""
    found = await store.run(list_workers(offset=page.offset, limit=page.limit))
    return page.response([worker(info) for info in found.items], found.total)


@get("/{worker_id:str}", summary="Show a worker", **permission(Permission.WORKERS_READ))
async def show(worker_id: FromPath[str], store: StoreDep) -> Worker:
    """One worker."""
    return worker(await store.run(get_worker(worker_id)))


@post("/{worker_id:str}/quiet", summary="Quiet a worker", **performs(catalog.WORKER_QUIET, status_code=202))
async def quiet(worker_id: FromPath[str], context: ActionCtx, data: JSONBody[ActionRequest | None] = None) -> Worker:
    """Tells the worker to claim no new jobs. It obeys at its next heartbeat; then `state` changes."""
    return await _command(context, worker_id, Command.QUIET)


@post("/{worker_id:str}/resume", summary="Resume a worker", **performs(catalog.WORKER_RESUME, status_code=202))
async def resume(worker_id: FromPath[str], context: ActionCtx, data: JSONBody[ActionRequest | None] = None) -> Worker:
    """Tells the worker to claim jobs again. It obeys at its next heartbeat."""
    return await _command(context, worker_id, Command.RESUME)


@post("/{worker_id:str}/stop", summary="Stop a worker", **performs(catalog.WORKER_STOP, status_code=202))
async def stop(worker_id: FromPath[str], context: ActionCtx, data: JSONBody[ActionRequest | None] = None) -> Worker:
    """Tells the worker to finish its jobs and exit. A supervisor may start it again."""
    return await _command(context, worker_id, Command.STOP)


async def _command(context: ActionContext, worker_id: str, command: Command) -> Worker:
    """Sends the command. Returns the worker as it is until it has read the command."""
    await send_command(context, worker_id, command)
    response = worker(await context.store.run(get_worker(worker_id)))
    return redact(response, context.identity, Permission.WORKERS_READ, keep=("id", "state"))


workers_router = Router("/workers", route_handlers=[index, show, quiet, resume, stop], tags=["workers"])
