"""Leaseforge: background jobs on Redis with leases, fencing and a web console.

Enqueue jobs with `Client` or `AsyncClient`. Write tasks with `task` and `Context`.
"""

import importlib
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from leaseforge.client import AsyncClient, Client
    from leaseforge.core.queries.queues import QueueInfo
    from leaseforge.features.bulk.model import BulkOperation
    from leaseforge.features.schedules.model import ScheduleInfo, ScheduleRun
    from leaseforge.model.errors import (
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
    from leaseforge.model.job_options import named_job
    from leaseforge.model.jobs import Job, JobOptions, JobRef, JobState, Members, NewJob, Seconds
    from leaseforge.model.retry_policy import Retry
    from leaseforge.model.schedule import Schedule
    from leaseforge.tasks.app import App
    from leaseforge.tasks.context import Context, Interrupted
    from leaseforge.tasks.definition import PermanentFailure, Task, TaskError, task
    from leaseforge.tasks.middleware import Middleware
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
    "App": "leaseforge.tasks.app",
    "AsyncClient": "leaseforge.client",
    "AttemptEnded": "leaseforge.model.errors",
    "BadInput": "leaseforge.model.errors",
    "BatchOver": "leaseforge.model.errors",
    "BulkNotFound": "leaseforge.model.errors",
    "BulkNotPossible": "leaseforge.model.errors",
    "BulkOperation": "leaseforge.features.bulk.model",
    "Client": "leaseforge.client",
    "Context": "leaseforge.tasks.context",
    "Interrupted": "leaseforge.tasks.context",
    "FieldProblem": "leaseforge.model.errors",
    "IdempotencyConflict": "leaseforge.model.errors",
    "Job": "leaseforge.model.jobs",
    "JobFailed": "leaseforge.model.errors",
    "JobNotFound": "leaseforge.model.errors",
    "JobOptions": "leaseforge.model.jobs",
    "JobRef": "leaseforge.model.jobs",
    "JobState": "leaseforge.model.jobs",
    "JournalFull": "leaseforge.model.errors",
    "LeaseforgeError": "leaseforge.model.errors",
    "LifespanFailed": "leaseforge.model.errors",
    "Members": "leaseforge.model.jobs",
    "Middleware": "leaseforge.tasks.middleware",
    "NewJob": "leaseforge.model.jobs",
    "PayloadTooLarge": "leaseforge.model.errors",
    "PermanentFailure": "leaseforge.tasks.definition",
    "QueueInfo": "leaseforge.core.queries.queues",
    "ErrorGroupNotFound": "leaseforge.model.errors",
    "QueueNotFound": "leaseforge.model.errors",
    "Retry": "leaseforge.model.retry_policy",
    "Schedule": "leaseforge.model.schedule",
    "ScheduleInCode": "leaseforge.model.errors",
    "ScheduleInfo": "leaseforge.features.schedules.model",
    "ScheduleNotFound": "leaseforge.model.errors",
    "ScheduleRun": "leaseforge.features.schedules.model",
    "Seconds": "leaseforge.model.jobs",
    "StoreError": "leaseforge.model.errors",
    "StoreFull": "leaseforge.model.errors",
    "StoreUnavailable": "leaseforge.model.errors",
    "StoreUnsuitable": "leaseforge.model.errors",
    "Task": "leaseforge.tasks.definition",
    "TaskError": "leaseforge.tasks.definition",
    "TooManyFollowUps": "leaseforge.model.errors",
    "UniqueKeyTaken": "leaseforge.model.errors",
    "Worker": "leaseforge_worker.program",
    "WorkerStuck": "leaseforge.model.errors",
    "named_job": "leaseforge.model.job_options",
    "task": "leaseforge.tasks.definition",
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
