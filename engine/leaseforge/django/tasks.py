"""The Django tasks of a project, for a worker: `leaseforge worker leaseforge.django.tasks`.

Importing this module sets up Django and imports the `tasks` module of each installed app.
"""

import sys
import traceback
from dataclasses import replace
from typing import Any

import django
from django.core.exceptions import ImproperlyConfigured
from django.db import close_old_connections, reset_queries
from django.utils import timezone
from django.utils.module_loading import autodiscover_modules

from leaseforge.django.backend import Backend
from leaseforge.django.compat import (
    Task,
    TaskContext,
    TaskError,
    TaskResultStatus,
    normalize_json,
    signals,
    task_backends,
)
from leaseforge.django.results import DjangoTask, JobResult, Payload, to_result
from leaseforge.model.jobs import JobRef
from leaseforge.tasks.context import Context
from leaseforge.tasks.decorator import task
from leaseforge.tasks.definition import AnyTask
from leaseforge.tasks.errors import PermanentFailure


def _find_tasks() -> dict[str, DjangoTask]:
    """Returns the Django tasks of all imported modules by import path."""
    django.setup()
    autodiscover_modules("tasks")
    values = [value for module in list(sys.modules.values()) for value in getattr(module, "__dict__", {}).values()]
    # isinstance() would evaluate Django's lazy objects.
    found = {value.module_path: value for value in values if issubclass(type(value), Task)}
    if not found:
        raise ImproperlyConfigured("no Django tasks found: define them in tasks.py of an app in INSTALLED_APPS")
    return found


def _wrap(django_task: DjangoTask) -> AnyTask:
    @task(name=django_task.module_path, queue=django_task.queue_name)
    def run(ctx: Context, payload: Payload) -> Any:
        backend = task_backends[payload.backend]
        if not isinstance(backend, Backend):
            raise PermanentFailure(f"set TASKS[{payload.backend!r}]['BACKEND'] to 'leaseforge.django.Backend'")
        job = backend.client.job(JobRef(ctx.job_id, ctx.job.queue, created=False))
        # Django does the same around each request.
        reset_queries()
        close_old_connections()
        try:
            return _run_attempt(to_result(job, django_task, payload))
        finally:
            close_old_connections()

    return run


def _run_attempt(result: JobResult) -> Any:
    """Calls the task and sends Django's signals. An error in a receiver is logged and does not fail the job."""
    signals.task_started.send_robust(type(result.task.get_backend()), task_result=result)
    context = [TaskContext(task_result=result)] if result.task.takes_context else []
    try:
        value = normalize_json(result.task.call(*context, *result.args, **result.kwargs))
    except BaseException as error:
        path = f"{type(error).__module__}.{type(error).__qualname__}"
        failure = TaskError(exception_class_path=path, traceback=traceback.format_exc())
        _send_finished(result, status=TaskResultStatus.FAILED, errors=[*result.errors, failure])
        raise
    _send_finished(result, status=TaskResultStatus.SUCCESSFUL, value=value)
    return value


def _send_finished(result: JobResult, **changes: Any) -> None:
    finished = replace(result, finished_at=timezone.now(), **changes)
    signals.task_finished.send_robust(type(result.task.get_backend()), task_result=finished)


# A worker runs the tasks that it finds among the variables of a module.
globals().update({path: _wrap(django_task) for path, django_task in _find_tasks().items()})
