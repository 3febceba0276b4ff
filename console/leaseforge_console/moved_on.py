"""What an operator is told when a job has moved on since it was shown: how it stands now, and what was not done."""

from collections.abc import Awaitable, Callable
from typing import Any, NoReturn

from litestar import Response

from leaseforge.errors import InvalidTransition
from leaseforge.jobs import Job, ResultCode
from leaseforge.queries.jobs import get_job
from leaseforge_console.context import RequestContext
from leaseforge_console.views.job_asks import late


class MovedOn(InvalidTransition):
    """The job's state did not allow the action any more; says how it stands, and what was not done.

    `answer` is what is shown instead of the page of an error, None for that page.
    """

    answer: Response[Any] | None = None

    def __init__(self, job: Job, action: str, told: str) -> None:
        super().__init__(job.id, job.state, action)
        self.job = job
        self.told = told

    def __str__(self) -> str:
        return self.told


Otherwise = Callable[[RequestContext, MovedOn], Awaitable[Response[Any] | None]]
"""How it is answered that a job has moved on."""


async def refuse(ctx: RequestContext, moved: MovedOn, otherwise: Otherwise | None) -> NoReturn:
    """Raises it with its answer: exception handlers cannot wait for one."""
    moved.answer = await otherwise(ctx, moved) if otherwise else None
    raise moved


async def carried_out(
    ctx: RequestContext, job_id: str, action: Awaitable[ResultCode], *, undone: str, otherwise: Otherwise | None = None
) -> bool:
    """Runs an action of `leaseforge_api.actions.jobs`. Returns False if the same form did it before.

    `undone` completes "the job was not ..." for MovedOn, which is raised if the job's state has changed.
    """
    try:
        answer = await action
    except InvalidTransition as error:
        job = await ctx.store.run(get_job(job_id))
        moved = MovedOn(job, error.action, late(job, (await ctx.snapshot()).now, undone))
        await refuse(ctx, moved, otherwise)
    return answer is not ResultCode.ALREADY_DONE
