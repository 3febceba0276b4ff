"""The way from tasks to the default client, and the job that `task.enqueue` returns."""

import os
import sys

from leaseforge.common.times import Seconds
from leaseforge.model.hints import CELERY_RESULT_ATTRIBUTES, explain_missing_attributes
from leaseforge.model.job_request import JobRef, Out
lazy from leaseforge.client import default  # defining a task needs no client
lazy from leaseforge.django.connections import note_inherited_transactions


def _note_inherited_transactions() -> None:
    """Defined here, because a program can fork before its first `enqueue` loads the other modules."""
    if "django.db" in sys.modules:
        note_inherited_transactions()


os.register_at_fork(after_in_child=_note_inherited_transactions)


class JobHandle(JobRef[Out]):
    """A job that the default client stored. It can wait for its result, and works wherever a `JobRef` does."""

    def result(self, timeout: Seconds | None = None) -> Out:
        """Waits for the job and returns its result, decoded as the task's return type.

        Raises JobFailed if the job is dead or cancelled, and TimeoutError after `timeout`. A timeout cancels nothing.
        A job that waits for Django's commit is stored first.
        """
        return default.result(self, timeout)

    async def aresult(self, timeout: Seconds | None = None) -> Out:  # noqa: ASYNC109
        """`result` for asyncio."""
        return await default.aresult(self, timeout)


explain_missing_attributes(JobHandle, CELERY_RESULT_ATTRIBUTES)
