"""Django tasks for test_django.py. Django needs its settings before a task is defined."""

from typing import TYPE_CHECKING

import django
from django.core.exceptions import PermissionDenied

from leaseforge.django.compat import TaskContext

if TYPE_CHECKING or django.VERSION < (6, 0):
    from django_tasks import task
else:
    from django.tasks import task


@task()
def add(a: int, b: int) -> int:
    return a + b


@task()
async def add_async(a: int, b: int) -> int:
    return a + b


@task(takes_context=True)
def fail_once(context: TaskContext) -> str:
    if context.attempt == 1:
        raise PermissionDenied("try again")
    return context.task_result.id


@task()
def return_too_much() -> str:
    return "x" * 300_000
