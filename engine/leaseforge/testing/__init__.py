"""Runs tasks in tests, without Redis.

    result = run_task(send_email, {"to": "ada@example.com"})
    assert result.state is JobState.COMPLETED

`leaseforge.testing.fixtures` has pytest fixtures for tests that need a server.
"""

from functools import partial
from typing import TYPE_CHECKING

from leaseforge.compat import find_old_name
from leaseforge.model.compat import add_old_attribute
from leaseforge.model.jobs import to_ms
from leaseforge.testing.eager import EagerClient
from leaseforge.testing.task_runner import TaskNotCompleted, TaskResult, run_task, run_task_async

__all__ = ["EagerClient", "TaskNotCompleted", "TaskResult", "run_task", "run_task_async"]

if not TYPE_CHECKING:
    __getattr__ = partial(find_old_name, __name__)
    add_old_attribute(TaskResult, "retry_in_ms", "retry_in, in seconds", lambda result: to_ms(result.retry_in))
