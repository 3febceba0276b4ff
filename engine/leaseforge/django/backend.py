"""Enqueues Django tasks as jobs and reads their results."""

import atexit
import sys
from functools import cache
from typing import Any

import msgspec
from django.core.exceptions import ImproperlyConfigured
from django.utils import timezone
from django.utils.module_loading import autodiscover_modules

from leaseforge.client import Client
from leaseforge.django.compat import (
    BaseTaskBackend,
    Task,
    TaskResultDoesNotExist,
    TaskResultStatus,
    normalize_json,
    signals,
)
from leaseforge.django.results import DjangoTask, JobResult, Payload, to_result
from leaseforge.model.errors import JobNotFound

_OPTIONS = ("url", "max_attempts", "timeout", "retry_delay", "max_retry_delay", "keep_result")


class Backend(BaseTaskBackend):
    """Stores each call of a Django task as a job. The job's type is the task's import path."""

    supports_defer = True
    supports_async_task = True
    supports_get_result = True
    supports_priority = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        for name in self.options:
            if name not in _OPTIONS:
                raise ImproperlyConfigured(f"TASKS[{alias!r}] has no option {name!r}. Use {', '.join(_OPTIONS)}.")

    @property
    def client(self) -> Client:
        """The client for this backend's Redis, for example to cancel a job."""
        return _shared_client(self.options.get("url"))

    def enqueue(self, task: DjangoTask, args: Any, kwargs: Any) -> JobResult:
        """Stores a job. Raises TypeError for arguments that are not JSON, and the errors of `Client.enqueue`."""
        self.validate_task(task)
        payload = Payload(normalize_json(args), normalize_json(kwargs), self.alias)
        options = {name: value for name, value in self.options.items() if name != "url"}
        if start := task.run_after:
            options["at"] = start if timezone.is_aware(start) else timezone.make_aware(start)
        job = self.client.enqueue(task.module_path, payload, queue=task.queue_name, priority=task.priority, **options)
        result = JobResult(
            task=task,
            id=job.id,
            status=TaskResultStatus(TaskResultStatus.READY),
            enqueued_at=timezone.now(),
            started_at=None,
            last_attempted_at=None,
            finished_at=None,
            args=payload.args,
            kwargs=payload.kwargs,
            backend=self.alias,
            errors=[],
            worker_ids=[],
        )
        signals.task_enqueued.send(type(self), task_result=result)
        return result

    def get_result(self, result_id: str) -> JobResult:
        """Reads a job. Raises TaskResultDoesNotExist if it is unknown, has expired or is not a Django task."""
        try:
            job = self.client.job(str(result_id))
            payload = msgspec.json.decode(job.payload or b"", type=Payload)
        except (JobNotFound, msgspec.DecodeError) as error:
            raise TaskResultDoesNotExist(result_id) from error
        # Any producer can choose a job's type, so it must never decide which module is imported.
        module, _, name = job.type.rpartition(".")
        if module not in sys.modules:
            autodiscover_modules("tasks")
        task = getattr(sys.modules.get(module), name, None)
        if not isinstance(task, Task):
            raise TaskResultDoesNotExist(result_id)
        return to_result(job, task, payload)


@cache
def _shared_client(url: str | None) -> Client:
    """Django creates a backend for each thread and each async request. They share one connection pool."""
    client = Client(url)
    atexit.register(client.close)
    return client
