"""Leaseforge: background jobs on Redis with leases, fencing and a web console.

Enqueue jobs with `Client` or `AsyncClient`. Write tasks with `task` and `Context`.
"""

import importlib
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from leaseforge.app import App
    from leaseforge.bulk.model import BulkOperation
    from leaseforge.client import AsyncClient, Client
    from leaseforge.context import Context, Interrupted
    from leaseforge.errors import (
        AttemptEnded,
        BadInput,
        BatchOver,
        BulkNotFound,
        BulkNotPossible,
        ErrorGroupNotFound,
        FieldProblem,
        IdempotencyConflict,
        JobFailed,
        JobNotFound,
        JournalFull,
        LeaseforgeError,
        LifespanFailed,
        PayloadTooLarge,
        QueueNotFound,
        ScheduleInCode,
        ScheduleNotFound,
        StoreError,
        StoreFull,
        StoreUnavailable,
        StoreUnsuitable,
        TooManyFollowUps,
        UniqueKeyTaken,
        WorkerStuck,
    )
    from leaseforge.job_options import named_job
    from leaseforge.jobs import (
        Job,
        JobOptions,
        JobRef,
        JobState,
        Members,
        NewJob,
        Seconds,
    )
    from leaseforge.middleware import Middleware
    from leaseforge.queries.queues import QueueInfo
    from leaseforge.retry_policy import Retry
    from leaseforge.schedules.model import ScheduleInfo, ScheduleRun
    from leaseforge.schedules.timing import Schedule
    from leaseforge.tasks import PermanentFailure, Task, TaskError, task
    from leaseforge_worker.program import Worker

__all__ = [
    "App",
    "AsyncClient",
    "AttemptEnded",
    "BadInput",
    "BatchOver",
    "BulkNotFound",
    "BulkNotPossible",
    "BulkOperation",
    "Client",
    "Context",
    "ErrorGroupNotFound",
    "FieldProblem",
    "IdempotencyConflict",
    "Interrupted",
    "Job",
    "JobFailed",
    "JobNotFound",
    "JobOptions",
    "JobRef",
    "JobState",
    "JournalFull",
    "LeaseforgeError",
    "LifespanFailed",
    "Members",
    "Middleware",
    "NewJob",
    "PayloadTooLarge",
    "PermanentFailure",
    "QueueInfo",
    "QueueNotFound",
    "Retry",
    "Schedule",
    "ScheduleInCode",
    "ScheduleInfo",
    "ScheduleNotFound",
    "ScheduleRun",
    "Seconds",
    "StoreError",
    "StoreFull",
    "StoreUnavailable",
    "StoreUnsuitable",
    "Task",
    "TaskError",
    "TooManyFollowUps",
    "UniqueKeyTaken",
    "Worker",
    "WorkerStuck",
    "named_job",
    "task",
]

_MODULES = {
    "App": "leaseforge.app",
    "AsyncClient": "leaseforge.client",
    "AttemptEnded": "leaseforge.errors",
    "BadInput": "leaseforge.errors",
    "BatchOver": "leaseforge.errors",
    "BulkNotFound": "leaseforge.errors",
    "BulkNotPossible": "leaseforge.errors",
    "BulkOperation": "leaseforge.bulk.model",
    "Client": "leaseforge.client",
    "Context": "leaseforge.context",
    "Interrupted": "leaseforge.context",
    "FieldProblem": "leaseforge.errors",
    "IdempotencyConflict": "leaseforge.errors",
    "Job": "leaseforge.jobs",
    "JobFailed": "leaseforge.errors",
    "JobNotFound": "leaseforge.errors",
    "JobOptions": "leaseforge.jobs",
    "JobRef": "leaseforge.jobs",
    "JobState": "leaseforge.jobs",
    "JournalFull": "leaseforge.errors",
    "LeaseforgeError": "leaseforge.errors",
    "LifespanFailed": "leaseforge.errors",
    "Members": "leaseforge.jobs",
    "Middleware": "leaseforge.middleware",
    "NewJob": "leaseforge.jobs",
    "PayloadTooLarge": "leaseforge.errors",
    "PermanentFailure": "leaseforge.tasks",
    "QueueInfo": "leaseforge.queries.queues",
    "ErrorGroupNotFound": "leaseforge.errors",
    "QueueNotFound": "leaseforge.errors",
    "Retry": "leaseforge.retry_policy",
    "Schedule": "leaseforge.schedules.timing",
    "ScheduleInCode": "leaseforge.errors",
    "ScheduleInfo": "leaseforge.schedules.model",
    "ScheduleNotFound": "leaseforge.errors",
    "ScheduleRun": "leaseforge.schedules.model",
    "Seconds": "leaseforge.jobs",
    "StoreError": "leaseforge.errors",
    "StoreFull": "leaseforge.errors",
    "StoreUnavailable": "leaseforge.errors",
    "StoreUnsuitable": "leaseforge.errors",
    "Task": "leaseforge.tasks",
    "TaskError": "leaseforge.tasks",
    "TooManyFollowUps": "leaseforge.errors",
    "UniqueKeyTaken": "leaseforge.errors",
    "Worker": "leaseforge_worker.program",
    "WorkerStuck": "leaseforge.errors",
    "named_job": "leaseforge.job_options",
    "task": "leaseforge.tasks",
}
"""The module that defines each public name."""


if not TYPE_CHECKING:  # type checkers read the imports above

    def __getattr__(name: str) -> Any:
        """Imports the module of a name at first use, so that `import leaseforge` stays fast."""
        if name not in _MODULES:
            return importlib.import_module("leaseforge.compat").find_old_name(__name__, name)
        value = globals()[name] = getattr(importlib.import_module(_MODULES[name]), name)
        return value

    def __dir__() -> list[str]:
        return sorted({*globals(), *__all__})
