"""Finds the tasks of a Django project: in `tasks.py` of each installed app, and in the modules that these import."""

import leaseforge.django.version  # noqa: F401

# isort: split

import sys
from typing import Any

import django
from django.apps import apps
from django.tasks import Task as DjangoTask
from django.utils.module_loading import autodiscover_modules

from leaseforge.django.adapter import adapt
from leaseforge.tasks.app import App
from leaseforge.tasks.definition import AnyTask, Task
from leaseforge.tasks.source import TaskSource


def import_task_modules() -> None:
    """Sets up Django if necessary, and imports the `tasks` module of each installed app."""
    if not apps.apps_ready:
        django.setup()
    autodiscover_modules("tasks")


def find_django_tasks() -> dict[str, AnyTask]:
    """Returns the adapted Django tasks of all imported modules."""
    return {_name(each.module_path): adapt(each).task for each in _variables(DjangoTask).values()}


def find_own_objects() -> dict[str, object]:
    """Returns the tasks, sources and Apps of all imported modules, and the classes of modules named `tasks`."""
    classes = {name: cls for name, cls in _variables(type).items() if "tasks" in name.split("/")[:-1]}
    return classes | _variables(Task, TaskSource, App)


def _variables(*kinds: type) -> dict[str, Any]:
    """Leaves out the variables of Leaseforge's own modules, such as the demo tasks."""
    return {
        _name(f"{module_name}.{name}"): value
        for module_name, module in list(sys.modules.items())
        if module_name.partition(".")[0] not in ("leaseforge", "leaseforge_worker", "leaseforge_cli")
        for name, value in list(getattr(module, "__dict__", {}).items())
        if issubclass(type(value), kinds)  # isinstance() would evaluate Django's lazy objects
    }


def _name(path: str) -> str:
    """Child processes import a task as `module:attribute`, where a dot would select an attribute."""
    return path.replace(".", "/")
