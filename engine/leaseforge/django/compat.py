"""Django's tasks framework: part of Django since 6.0, and the package django-tasks before that."""

from typing import TYPE_CHECKING

import django

from leaseforge.client.django_aliases import HAS_TASKS_FRAMEWORK

if not HAS_TASKS_FRAMEWORK:
    raise ImportError("leaseforge.django.Backend needs Django 6.0 or newer, or: pip install 'django-tasks>=0.12'")

if TYPE_CHECKING or django.VERSION < (6, 0):
    from django_tasks import signals, task_backends
    from django_tasks.backends.base import BaseTaskBackend
    from django_tasks.base import Task, TaskContext, TaskError, TaskResult, TaskResultStatus
    from django_tasks.exceptions import TaskException, TaskResultDoesNotExist
    from django_tasks.utils import normalize_json
else:
    from django.tasks import signals, task_backends
    from django.tasks.backends.base import BaseTaskBackend
    from django.tasks.base import Task, TaskContext, TaskError, TaskResult, TaskResultStatus
    from django.tasks.exceptions import TaskException, TaskResultDoesNotExist
    from django.utils.json import normalize_json

__all__ = [
    "BaseTaskBackend",
    "Task",
    "TaskContext",
    "TaskError",
    "TaskException",
    "TaskResult",
    "TaskResultDoesNotExist",
    "TaskResultStatus",
    "normalize_json",
    "signals",
    "task_backends",
]
