"""Gives a Django task the options of `leaseforge.task`."""

from collections.abc import Callable
from typing import Any

from leaseforge.tasks.errors import TaskError

_ATTRIBUTE = "leaseforge_options"
_SET_BY_DJANGO = {
    "name": "the job's type is the task's import path",
    "queue": "write @task(queue_name=...)",
    "priority": "write @task(priority=...)",
    "context": "write @task(takes_context=True)",
}


def task_options[T](**options: Any) -> Callable[[T], T]:
    """Adds options such as `retry_on`, `isolate`, `schedule` or `key`. Write it above or below Django's `@task`.

    They take precedence over the OPTIONS of the backend. Other backends, such as those for tests, ignore them.
    """
    for name in options.keys() & _SET_BY_DJANGO.keys():
        raise TaskError(f"task_options has no option {name}: {_SET_BY_DJANGO[name]}")

    def decorate(task: T) -> T:
        function: Any = getattr(task, "func", task)
        if not hasattr(function, "__code__"):
            raise TaskError(f"task_options is for Django's tasks, not {task!r}: pass the options to leaseforge.task")
        setattr(function, _ATTRIBUTE, options_of(function) | options)
        return task

    return decorate


def options_of(function: Callable[..., Any]) -> dict[str, Any]:
    """Returns the options that `task_options` gave to the function of a Django task."""
    return dict(getattr(function, _ATTRIBUTE, {}))
