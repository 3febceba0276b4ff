"""Runs tasks in tests, without Redis.

    result = run_task(send_email, {"to": "ada@example.com"})
    assert result.state is JobState.COMPLETED

`leaseforge.testing.fixtures` has pytest fixtures for tests that need a server.
"""

from leaseforge.testing.eager import EagerClient
from leaseforge.testing.task_runner import TaskNotCompleted, TaskResult, run_task, run_task_async

__all__ = ["EagerClient", "TaskNotCompleted", "TaskResult", "run_task", "run_task_async"]
