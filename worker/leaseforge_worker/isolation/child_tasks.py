"""Imports the isolated tasks in a child process."""

import importlib
import sys
from collections.abc import Sequence

from leaseforge.model.job_request import AttemptLimits
from leaseforge.tasks.app import App
from leaseforge.tasks.definition import AnyTask, FunctionTask, Task
from leaseforge.tasks.errors import TaskError
from leaseforge.tasks.isolation import TaskReference, import_object
from leaseforge.tasks.registry import Registry
from leaseforge.tasks.source import TaskSource, link_sources


def import_tasks(references: Sequence[TaskReference]) -> Registry:
    """Imports the tasks with their App and their sources. Raises TaskError if they differ from the worker's."""
    path = references[0].app
    app = App() if path is None else import_object(path)
    if not isinstance(app, App):
        raise TaskError(f"{path} is not an App in the child process")
    registry = Registry(app=app)
    found = _load_sources(references, registry.sources)
    for reference in references:
        task = found.get(reference.name) or _import_task(reference)
        registry.add(task)
        if reference.name not in registry:
            raise TaskError(f"{reference.task} is named '{task.name}' in the child process, not '{reference.name}'")
    for module in {reference.module for reference in references} & sys.modules.keys():
        # isinstance would evaluate lazy objects, such as Django's settings.
        tasks = [value for value in vars(sys.modules[module]).values() if issubclass(type(value), Task)]
        registry.other_tasks |= {task.name: task for task in tasks}
    return registry


def _load_sources(references: Sequence[TaskReference], loaded: list[TaskSource]) -> dict[str, AnyTask]:
    """Returns the tasks of the sources by name, and adds the sources to `loaded`.

    The sources come before the modules of their tasks, because these may need a framework that a source sets up.
    """
    paths = dict.fromkeys(reference.source for reference in references if reference.source)
    sources = [source for source in map(import_object, paths) if isinstance(source, TaskSource)]
    link_sources(sources)
    found = _collect_tasks(sources, loaded)
    if missing := [each.module for each in references if each.source and each.name not in found]:
        for module in missing:
            importlib.import_module(module)
        loaded.clear()
        found = _collect_tasks(sources, loaded)
    return found


def _collect_tasks(items: Sequence[AnyTask | TaskSource], loaded: list[TaskSource]) -> dict[str, AnyTask]:
    found: dict[str, AnyTask] = {}
    for item in items:
        if not isinstance(item, TaskSource):
            found.setdefault(item.name, item)
        elif not any(item is source for source in loaded):
            loaded.append(item)
            found = _collect_tasks(list(item.load_tasks()), loaded) | found
    return found


def _import_task(reference: TaskReference) -> AnyTask:
    if reference.task is None:
        raise TaskError(
            f"task '{reference.name}' does not exist after importing {reference.source} and {reference.module}: "
            "create it when one of them is imported"
        )
    task = import_object(reference.task)
    if isinstance(task, Task):
        return task
    if not callable(task):
        raise TaskError(f"{reference.task} is not a task in the child process")
    return (Task if reference.takes_context else FunctionTask)(task, name=reference.name, options=AttemptLimits())
