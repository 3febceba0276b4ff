"""Limits of tasks that run in a child process, and how that process imports them."""

import importlib
import sys
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from types import ModuleType
from typing import Any

import msgspec

from leaseforge.model.limits import MAX_CPU_S, MAX_MEMORY_MB

_MAIN = "__main__"


class ImportPath(msgspec.Struct, frozen=True):
    """The name of a module and the path of an attribute in it, such as 'Class.method'."""

    module: str
    attribute: str

    def __str__(self) -> str:
        return f"{self.module}:{self.attribute}"


def find_import_path(value: object, *, modules: Iterable[str] = (), attribute: str = "") -> ImportPath | None:
    """Returns where another process can import this object from, or None.

    Searches the imported modules: `modules` first, and there `attribute` first. Never returns `__main__`, because
    that is a different module in another process.
    """
    preferred = [module for module in modules if module != _MAIN]
    for module in preferred:
        if attribute and _get_attribute(sys.modules.get(module), attribute) is value:
            return ImportPath(module, attribute)
    for module in (*preferred, *list(sys.modules)):
        loaded = sys.modules.get(module)
        # multiprocessing lists the main program under a second name.
        if loaded is sys.modules.get(_MAIN) or not isinstance(loaded, ModuleType):
            continue
        for name, candidate in list(vars(loaded).items()):
            if candidate is value:
                return ImportPath(module, name)
    return None


def import_object(path: ImportPath) -> object:
    """Imports an object. Raises AttributeError if the module has no such attribute, and any error of the import."""
    value: object = importlib.import_module(path.module)
    for name in path.attribute.split("."):
        value = getattr(value, name)
    return value


def _get_attribute(value: object, path: str) -> object:
    for name in path.split("."):
        value = getattr(value, name, None)
    return value


@dataclass(frozen=True, slots=True)
class Isolation:
    """Limits of an attempt in a child process. None means no limit.

    `memory_mb` is the address space in MiB that an attempt may add; beyond it, the attempt gets a MemoryError. `cpu_s`
    is its processor time in seconds; beyond it, the process is killed.
    """

    memory_mb: int | None = None
    cpu_s: int | None = None
    gets_sigterm: bool = False
    """For adapters: before the process is killed, SIGTERM raises SystemExit. Then the process is replaced."""

    def problems(self) -> list[str]:
        """Returns a message for each invalid limit, with the name of the argument of `@task`."""
        limits: tuple[tuple[str, object, int], ...] = (
            ("memory_mb", self.memory_mb, MAX_MEMORY_MB),
            ("cpu_time", self.cpu_s, MAX_CPU_S),
        )
        return [
            f"{name} must be a whole number from 1 to {high}, not {value!r}"
            for name, value, high in limits
            if value is not None and (isinstance(value, bool) or not isinstance(value, int) or not 1 <= value <= high)
        ]


class TaskReference(msgspec.Struct, frozen=True):
    """The module and name from which a child process imports a task.

    `task` is the task or its undecorated function. `app` is the App of the worker, if it has one. The task of a
    TaskSource is looked up in `source` first, which may need `module` imported. Only such a task can lack `task`.
    """

    name: str
    task: ImportPath | None
    app: ImportPath | None
    takes_context: bool = True
    source: ImportPath | None = None
    module: str = ""


class TaskNotImportable(Exception):
    """A child process cannot import a task or its App. The message says why."""


def find_source_path(source: object) -> ImportPath | None:
    """Returns where the program has a TaskSource. Our own modules get theirs only while the program runs."""
    modules = [name for name in list(sys.modules) if name.partition(".")[0] != "leaseforge"]
    path = find_import_path(source, modules=modules)
    return path if path is not None and path.module in modules else None


def task_reference(
    name: str, task: object, function: Callable[..., Any], app: object | None, source: ImportPath | None = None
) -> TaskReference:
    """Returns where a child process imports a task from. Raises TaskNotImportable.

    If only the function of a task is importable, the child process creates the task again. That works only for a task
    without its own middleware and without `retry_on`.
    """
    unwrapped: Any = function
    while isinstance(unwrapped, partial):
        unwrapped = unwrapped.func
    module, qualname = getattr(unwrapped, "__module__", None) or "", getattr(unwrapped, "__qualname__", "")
    task_path = find_import_path(task, modules=(module,), attribute=qualname)
    if task_path is None and not getattr(task, "middleware", ()) and getattr(task, "retry_on", None) is None:
        task_path = find_import_path(function, modules=(module,), attribute=qualname)
    if task_path is None and (source is None or module == _MAIN):
        raise TaskNotImportable(_explain_not_importable(module, qualname))
    app_path = None if app is None else find_import_path(app, modules=(module,))
    if app is not None and app_path is None:
        raise TaskNotImportable("assign the App to a variable at the top level of a module, not of the main program")
    return TaskReference(name, task_path, app_path, getattr(task, "takes_context", True), source, module)


def _explain_not_importable(module: str, qualname: str) -> str:
    if module == "__main__":
        return "it is defined in the main program; move it to another module"
    if "<lambda>" in qualname or "<locals>" in qualname:
        return "it is a lambda or defined inside a function; define it at the top level of a module"
    return f"module '{module}' has no attribute with this task"
