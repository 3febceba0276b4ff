"""The exceptions of tasks."""

from leaseforge.model.errors import LeaseforgeError


class TaskError(LeaseforgeError):
    """A task is not defined correctly. The message names the task and the reason."""


class BadPayload(LeaseforgeError):
    """The payload does not match the task's annotation. The job fails without retries."""


class PermanentFailure(Exception):
    """Raise this in a task to fail the job without further retries."""
