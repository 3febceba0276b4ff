"""What `@task(isolate=True)` takes, and how a task is found again by another process."""

import sys
from functools import partial
from types import ModuleType
from typing import Any

import pytest

from leaseforge import App, Middleware
from leaseforge.model.limits import MAX_CPU_S, MAX_MEMORY_MB
from leaseforge.tasks.decorator import task
from leaseforge.tasks.errors import TaskError
from leaseforge.tasks.isolation import ImportPath, Isolation, TaskReference, find_import_path, import_object
from leaseforge.tasks.registry import Registry

HERE = __name__


class Noted(Middleware):
    """A middleware that can be found."""


noted = Noted()
app = App(middleware=[Noted()])


def plain(ctx: Any) -> str:
    return "plain"


@task(isolate=True, memory_mb=100, cpu_time=5)
def top(ctx: Any) -> str:
    return "top"


@task(name="other.name", isolate=True, middleware=[noted])
async def renamed(ctx: Any, payload: int) -> int:
    return payload


class Grouped:
    """A namespace of tasks."""

    @task(name="grouped", isolate=True)
    @staticmethod
    def inner(ctx: Any) -> str:
        return "inner"


alias = task(name="partly", isolate=True)(partial(plain))


def test_limits_belong_to_the_task() -> None:
    assert top.isolation == Isolation(memory_mb=100, cpu_s=5)
    assert renamed.isolation == Isolation()
    assert task(plain).isolation is None
    assert task(isolate=True, memory_mb=MAX_MEMORY_MB, cpu_time=MAX_CPU_S)(plain).isolation is not None


@pytest.mark.parametrize(
    ("options", "word"),
    [
        ({"memory_mb": 0}, "memory_mb must be a whole number from 1 to 1048576, not 0"),
        ({"memory_mb": MAX_MEMORY_MB + 1}, "memory_mb must"),
        ({"memory_mb": 1.5}, "not 1.5"),
        ({"cpu_time": True}, "cpu_time must be a number of seconds or a timedelta, not True"),
        ({"cpu_time": -1, "memory_mb": "1"}, "memory_mb must.*cpu_time must"),
        ({"isolate": False, "cpu_time": 1}, "need isolate=True"),
        ({"isolate": False, "memory_mb": 1}, "need isolate=True"),
        ({"isolate": 1}, "isolate must be True or False, not 1"),
    ],
)
def test_limits_that_make_no_sense_are_refused(options: dict[str, Any], word: str) -> None:
    with pytest.raises(TaskError, match=word):
        task(**{"isolate": True} | options)(plain)


@pytest.mark.parametrize(("one", "attribute"), [(top, "top"), (renamed, "renamed"), (Grouped.inner, "Grouped.inner")])
def test_a_task_is_found_where_it_is_written(one: Any, attribute: str) -> None:
    [found] = Registry([one]).task_references()

    assert found == TaskReference(one.name, ImportPath(HERE, attribute), None, module=HERE)
    assert import_object(found.task) is one


def test_a_task_is_found_where_it_is_kept() -> None:
    [found] = Registry([alias]).task_references()

    assert found.task == ImportPath(HERE, "alias")


def test_a_task_made_of_an_importable_function_is_found_by_that() -> None:
    [found] = Registry([task(name="made", isolate=True)(plain)]).task_references()

    assert found == TaskReference("made", ImportPath(HERE, "plain"), None, module=HERE)


def test_the_app_is_found_if_there_is_one() -> None:
    [found] = Registry([top], app=app).task_references()
    [own] = Registry([renamed]).task_references()

    assert found.app == ImportPath(HERE, "app")
    assert own.app is None


def test_tasks_without_isolation_need_no_import_path() -> None:
    def local(ctx: Any) -> None: ...

    assert Registry([task(local)]).task_references() == ()


def test_a_made_task_with_middleware_of_its_own_must_be_kept_somewhere() -> None:
    made = task(name="made", isolate=True, middleware=[noted])(plain)

    with pytest.raises(TaskError, match=r"'made' cannot run in a child process: module '.*' has no attribute"):
        Registry([made]).task_references()


def test_a_task_in_the_main_module_has_no_import_path(monkeypatch: pytest.MonkeyPatch) -> None:
    main = ModuleType("__main__")
    value = object()
    vars(main)["value"] = value
    monkeypatch.setitem(sys.modules, "__main__", main)
    monkeypatch.setitem(sys.modules, "__mp_main__", main)

    assert find_import_path(value, modules=("__main__",), attribute="value") is None


@pytest.mark.parametrize(
    "place", [ImportPath("no_such_module", "x"), ImportPath(HERE, "no_such"), ImportPath(HERE, "plain.no.such")]
)
def test_importing_a_missing_object_raises(place: ImportPath) -> None:
    with pytest.raises((ImportError, AttributeError)):
        import_object(place)
