"""What task authors use: the decorator, the context, middleware and the App."""

from leaseforge.tasks.definition import BadPayload, PermanentFailure, Task, TaskError, task

__all__ = ["BadPayload", "PermanentFailure", "Task", "TaskError", "task"]
