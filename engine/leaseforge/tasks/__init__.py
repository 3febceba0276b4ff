"""The API for task authors: the decorator, the context, middleware and the App."""

from leaseforge.tasks import frameworks  # noqa: F401 -- it watches for forks, also before the first `enqueue`
from leaseforge.tasks.decorator import task
from leaseforge.tasks.definition import Task
from leaseforge.tasks.errors import BadPayload, PermanentFailure, TaskError

__all__ = ["BadPayload", "PermanentFailure", "Task", "TaskError", "task"]
