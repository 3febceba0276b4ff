"""Enqueues Django tasks as jobs and reads their results."""

import leaseforge.django.version  # noqa: F401

# isort: split

import sys
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from typing import Any

import msgspec
from django.tasks import Task, signals
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.exceptions import TaskResultDoesNotExist
from django.utils.module_loading import autodiscover_modules

from leaseforge.client import Client, eager_mode
from leaseforge.common.times import from_unix_ms
from leaseforge.core.transitions.enqueue.calls import Stored, enqueue_with_times
from leaseforge.django.adapter import adapt, new_result, task_job
from leaseforge.django.aliases import check_options
from leaseforge.django.clients import client_for
from leaseforge.django.results import DjangoTask, JobResult, Payload, to_django_time, to_result
from leaseforge.django.transactions import find_transaction
from leaseforge.model.errors import JobNotFound
from leaseforge.model.job_request import JobRef, NewJob
from leaseforge.tasks.codec import EMPTY_PAYLOADS
from leaseforge.transactions.pending_jobs import PendingJob, check_order


class TaskWithJobs(DjangoTask):
    """A Django task of this backend. It has the method `job`, as the tasks of Leaseforge do."""

    __slots__ = ()
    job = task_job


class Backend(BaseTaskBackend):
    """Stores each call of a Django task as a job. The job's type is the task's import path."""

    task_class: Any = TaskWithJobs
    supports_defer = True
    supports_async_task = True
    supports_get_result = True
    supports_priority = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        check_options(alias, self.options)

    @property
    def client(self) -> Client:
        """The client for this backend's Redis, for example to cancel a job."""
        return client_for(self.options)

    def enqueue(self, task: DjangoTask, args: Any, kwargs: Any) -> JobResult:
        """Stores a job. Raises TypeError for arguments that are not JSON, and the errors of `Client.enqueue`.

        Inside a transaction, `enqueued_at` is None until the commit stores the job.
        """
        self.validate_task(task)
        # The result comes first, because it converts the arguments to JSON values. That is slow for large ones.
        result = new_result(task, "", Payload(args, kwargs, self.alias))
        job = adapt(task).create_job(task, Payload(result.args, result.kwargs, self.alias), self.options)
        object.__setattr__(result, "id", job.id)
        eager = eager_mode.find_client(self.options.get("eager"), self.options.get("eager_copies_variables"))
        transaction = find_transaction(self.options)
        if transaction is None:
            if job.ordered:
                check_order(job)
            if eager is None:
                stored: dict[int, Stored] = {}
                self.client.run(enqueue_with_times([job], stored))
                self._note_stored(job, result, stored[0])
            else:
                self._run_eagerly(eager, job, result)
        elif eager is None:
            store = self.client.store
            object.__setattr__(result, "id", transaction.index.preview(job, store).id)
            transaction.add(PendingJob.to_store(job, result, store, partial(self._note_stored, job, result)))
        else:
            transaction.add(PendingJob.to_run(job, result, partial(self._run_eagerly, eager, job, result)))
        return result

    def _note_stored(self, job: NewJob[Any], result: JobResult, stored: Stored) -> None:
        job_id, created_at = stored.enqueued.id, from_unix_ms(stored.at_ms)
        if job_id not in (job.id, job.shared_id):  # the option `unique` found an earlier job
            with suppress(JobNotFound):
                created_at = self.client.job(JobRef(job_id, job.queue, created=False)).created_at or created_at
        object.__setattr__(result, "id", job_id)
        object.__setattr__(result, "enqueued_at", to_django_time(created_at))
        signals.task_enqueued.send(type(self), task_result=result)

    def _run_eagerly(self, client: Client, job: NewJob[Any], result: JobResult) -> None:
        object.__setattr__(result, "enqueued_at", to_django_time(datetime.now(UTC)))
        signals.task_enqueued.send(type(self), task_result=result)
        client.enqueue(replace(job, task=adapt(result.task).task_for_tests))
        result.update(to_result(client.job(job.id), result.task, Payload(result.args, result.kwargs, self.alias)))

    def get_result(self, result_id: str) -> JobResult:
        """Reads a job. Raises TaskResultDoesNotExist if it is unknown, has expired or is not a Django task."""
        try:
            job = self.client.job(str(result_id))
            stored = job.payload or b""
            is_empty = stored in EMPTY_PAYLOADS
            payload = Payload(backend=self.alias) if is_empty else msgspec.json.decode(stored, type=Payload)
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
