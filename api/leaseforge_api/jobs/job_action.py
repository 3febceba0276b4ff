"""Runs an action on the job that a route's path names, once for each Idempotency-Key."""

import uuid
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from litestar.di import Provide
from litestar.params import FromPath
from msgspec import structs

from leaseforge.core.queries.jobs import get_job
from leaseforge.model.errors import JobNotFound
from leaseforge.model.jobs import Job
from leaseforge.model.states import ResultCode
from leaseforge_api.dependencies import ActionCtx
from leaseforge_api.jobs.requests import IdempotencyKey
from leaseforge_api.jobs.schemas import JobResponse, changed_job_response
from leaseforge_control.actions.context import ActionContext

_SENT_FIELDS = {"reprioritise": ("priority",), "reschedule": ("scheduled_at", "due_at")}
"""The fields that an action sets from its request. The response has them even if the caller may not read the job."""


@dataclass(frozen=True, slots=True)
class JobAction:
    """The job to act on, and the key that the caller sent."""

    id: str
    context: ActionContext
    key: str | None

    async def run(self, name: str, action: Callable[..., Awaitable[ResultCode]]) -> Job:
        """Runs an action of `leaseforge_control.actions.jobs` and returns the job as it was before.

        The same key again changes nothing. It counts only for this caller, this job and this `name`.
        """
        creator = self.context.identity.creator
        key = f"{name}\0{creator}\0{self.id}\0{self.key}" if self.key else uuid.uuid4().hex
        before = await self.context.limited_store.run(get_job(self.id, with_deleted=True))
        await action(self.context, self.id, queue=before.queue, action_id=uuid.uuid5(uuid.NAMESPACE_OID, key).hex)
        return before

    async def run_and_show(self, name: str, action: Callable[..., Awaitable[ResultCode]]) -> JobResponse:
        """Does the same and returns the job afterwards.

        If someone deleted the job in the meantime, returns it as it was before, with status `gone`.
        """
        identity, store = self.context.identity, self.context.store
        before = await self.run(name, action)
        try:
            job = await store.run(get_job(self.id, queue=before.queue))
            return await changed_job_response(identity, job, before=before, sent=_SENT_FIELDS.get(name, ()))
        except JobNotFound:
            return structs.replace(await changed_job_response(identity, before, before=before), status="gone")


def _job_action(job_id: FromPath[str], context: ActionCtx, idempotency_key: IdempotencyKey = None) -> JobAction:
    return JobAction(job_id, context, idempotency_key)


JOB_ACTION = {"job": Provide(_job_action, sync_to_thread=False)}
"""Dependencies of routers whose routes take a `job: JobAction`."""
