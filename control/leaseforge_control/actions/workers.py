"""Commands to a worker."""

from leaseforge.features.workers.model import Command
from leaseforge.features.workers.registration import command_worker
from leaseforge.model.errors import WorkerNotFound
from leaseforge.observability import log_events
from leaseforge_control.actions.context import ActionContext


async def send_command(context: ActionContext, worker_id: str, command: Command) -> None:
    """Leaves a command that the worker reads at its next heartbeat. Raises WorkerNotFound."""
    if not await context.store.run(command_worker(worker_id, command)):
        raise WorkerNotFound(worker_id)
    context.finish(log_events.WORKER_COMMANDED, worker=worker_id, command=command)
