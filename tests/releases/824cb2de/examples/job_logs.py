"""Middleware that adds more fields to all log lines of a task: `leaseforge worker job_logs --queues default`.

The App applies it to all tasks of the worker. For your own tasks: `leaseforge worker mytasks --app job_logs`.
"""

import structlog

from leaseforge import App, Context, Middleware, task

log = structlog.get_logger()


class JobLines(Middleware):
    """Adds the queue and the attempt to log lines. The worker already adds `job_id` and `type`."""

    def before(self, ctx: Context) -> None:
        """Binds the values for this attempt only: each attempt has separate context variables."""
        structlog.contextvars.bind_contextvars(queue=ctx.job.queue, attempt=ctx.attempt)


job_lines = JobLines()
app = App(middleware=[job_lines])


@task
async def greet(name: str) -> str:
    """Logs a line, which contains these fields."""
    log.info("greeting", length=len(name))
    return f"Hello {name}"
