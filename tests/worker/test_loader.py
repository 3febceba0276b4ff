"""Loading an author's tasks, and saying in one line why they cannot be loaded."""

import sys
from collections.abc import Callable, Iterator
from contextvars import copy_context
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from leaseforge.tasks.errors import TaskError
from leaseforge.tasks.registry import Registry
from leaseforge_worker.demo.tasks import TASKS as DEMO
from leaseforge_worker.loader import LoadError, load_tasks

Write = Callable[[str, str], None]

GOOD = "from leaseforge import task\n@task\nasync def send(ctx, payload): ...\n@task(name='b.two')\ndef two(ctx): ...\n"


@pytest.fixture
def write(tmp_path: Path) -> Iterator[Write]:
    """Writes modules of an author's folder; they are forgotten afterwards."""
    modules, path = set(sys.modules), list(sys.path)

    def write(name: str, source: str) -> None:
        file = tmp_path / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(source)

    yield write
    sys.path[:] = path
    for name in set(sys.modules) - modules:
        del sys.modules[name]


def test_a_modules_tasks_are_found(write: Write, tmp_path: Path) -> None:
    write("author_good.py", GOOD)

    assert load_tasks(["author_good"], folder=tmp_path).names() == ("b.two", "send")


def test_lazy_imports_hide_neither_tasks_nor_the_app(write, tmp_path):
    write("author_mail.py", GOOD)
    write("author_app.py", "from leaseforge import App\napp = App()\n")
    write(
        "author_lazy.py",
        "lazy from missing import not_installed\nlazy from author_app import app\nlazy from author_mail import send\n",
    )

    with pytest.warns(UserWarning, match="author_lazy.not_installed is skipped"):
        registry = load_tasks(["author_lazy"], folder=tmp_path)

    assert (registry.names(), registry.app) == (("send",), sys.modules["author_app"].app)


@pytest.mark.parametrize(
    "statement", ["author_torch", "author_torch as torch", "author_torch.nn", "author_torch.nn as nn", "not_installed"]
)
def test_a_lazily_imported_module_stays_lazy(write, tmp_path, statement):
    write("author_torch/__init__.py", "")
    write("author_torch/nn.py", "")
    write("author_lazy.py", f"{GOOD}lazy import {statement}\n")

    assert load_tasks(["author_lazy"], folder=tmp_path).names() == ("b.two", "send")
    assert "author_torch" not in sys.modules


def test_a_lazy_import_of_a_broken_app_stops_the_start(write, tmp_path):
    write("author_app.py", "import not_installed\n")
    write("author_lazy.py", GOOD + "lazy from author_app import app\n")

    with pytest.raises(LoadError, match="needs 'not_installed'"):
        load_tasks(["author_lazy"], folder=tmp_path)


def test_one_task_or_a_list_may_be_named(write: Write, tmp_path: Path) -> None:
    write("author_named.py", GOOD + "some = [two]\n")

    assert load_tasks(["author_named:send"], folder=tmp_path).names() == ("send",)
    assert load_tasks(["author_named:some"], folder=tmp_path).names() == ("b.two",)


def test_modules_in_packages_and_several_at_once_are_found(write: Write, tmp_path: Path) -> None:
    write("author_pkg/__init__.py", "")
    write("author_pkg/mail.py", GOOD)
    write("author_more.py", "from leaseforge import task\n@task\ndef three(ctx): ...\n")

    assert load_tasks(["author_pkg.mail", "author_more"], folder=tmp_path).names() == ("b.two", "send", "three")


def test_a_task_imported_into_two_modules_is_one_task(write: Write, tmp_path: Path) -> None:
    write("author_one.py", GOOD)
    write("author_both.py", "from author_one import send\n")

    assert load_tasks(["author_one", "author_both"], folder=tmp_path).names() == ("b.two", "send")


def test_a_type_that_only_type_checkers_import_stops_the_start(write: Write, tmp_path: Path) -> None:
    write("author_typed.py", "from leaseforge import task\n@task\ndef send(id: 'UUID'): ...\n")

    with pytest.raises(LoadError, match=r"task 'send'.*`id`: name 'UUID' is not defined.*`lazy import`"):
        load_tasks(["author_typed"], folder=tmp_path)


IN_CLASSES = """
from leaseforge import task
class Mail:
    @staticmethod
    @task(isolate=True)
    def send(): ...
    class Inner:
        @task
        @staticmethod
        async def fetch(): ...
"""


def test_tasks_in_classes_are_found(write: Write, tmp_path: Path) -> None:
    write("author_class.py", IN_CLASSES)

    tasks = load_tasks(["author_class"], folder=tmp_path)

    assert [(task.name, task.is_async) for task in tasks] == [("send", False), ("fetch", True)]


def test_a_task_in_a_class_does_not_take_the_name_of_another(write: Write, tmp_path: Path) -> None:
    write("author_clash.py", IN_CLASSES + "@task\ndef send(): ...\n")

    with pytest.raises(LoadError, match=r"two tasks are named 'send': author_clash\.send and author_clash\.Mail\.send"):
        load_tasks(["author_clash"], folder=tmp_path)


def test_the_given_folder_comes_first(write: Write, tmp_path: Path) -> None:
    write("worker.py", GOOD)
    write("auth.py", "MARK = 1\n")

    assert load_tasks(["worker"], folder=tmp_path).names() == ("b.two", "send")
    assert sys.path[0] == str(tmp_path)


@pytest.mark.parametrize(
    ("source", "target", "line"),
    [
        (None, "author_missing", "no module named 'author_missing' here"),
        ("", "author_x.inner", "no module named 'author_x.inner'|not a package"),
        ("import author_nowhere\n", "author_x", r"module 'author_x' needs 'author_nowhere', .*author_x\.py, line 1"),
        ("x = 1 / 0\n", "author_x", r"cannot be imported: ZeroDivisionError: .*author_x\.py, line 1"),
        ("def broken(:\n", "author_x", r"cannot be imported: SyntaxError: .*author_x\.py, line 1"),
        ("import sys\nsys.exit(3)\n", "author_x", r"ended the program while it was imported \(sys\.exit\(3\)\)"),
        ("x = 1\n", "author_x", "module 'author_x' has no tasks"),
        ("x = 1\n", "author_x:y", "module 'author_x' has no 'y'"),
        ("x = 1\n", "author_x:x", "'author_x:x' is not a task"),
        (GOOD, "author x", "is not a module name"),
        (GOOD, "", "is not a module name"),
        (GOOD, "author_x.py", "'author_x.py' is a path, not a module name: write `author_x`$"),
        (GOOD, "./author_x.py:send", "write `author_x:send`$"),
        (None, "author_pkg/mail.py", "write `author_pkg.mail`$"),
        (None, "author_pkg/", "write `author_pkg`$"),
        (None, "../author_x.py", "is not a module name: write it like"),
        (GOOD + "@task(max_retries=3)\ndef t(): ...\n", "author_x", r"use max_attempts.*author_x\.py, line 6\)$"),
        (GOOD + "@task(max_attempts=-1)\ndef t(): ...\n", "author_x", r"max_attempts .*author_x\.py, line 6\)$"),
        ("import json\njson.loads('{')\n", "author_x", r"JSONDecodeError: .*author_x\.py, line 2\)$"),
        (
            "from leaseforge import task\n@task\ndef t(ctx, b, c): ...\n",
            "author_x",
            "module 'author_x': task 't' must take",
        ),
        (GOOD + "@task(name='send')\ndef other(ctx): ...\n", "author_x", "two tasks are named 'send'"),
    ],
)
def test_a_load_error_is_reported_in_one_line(
    write: Write, tmp_path: Path, source: str | None, target: str, line: str
) -> None:
    if source is not None:
        write("author_x.py", source)

    with pytest.raises(LoadError, match=line) as told:
        load_tasks([target], folder=tmp_path)

    assert "\n" not in str(told.value)


def test_an_error_deeper_in_the_authors_code_is_placed_there(write: Write, tmp_path: Path) -> None:
    write("author_outer.py", "import author_inner\n")
    write("author_inner.py", "\n\nraise RuntimeError('no config')\n")

    with pytest.raises(LoadError, match=r"RuntimeError: no config \(.*author_inner\.py, line 3\)"):
        load_tasks(["author_outer"], folder=tmp_path)


def test_module_named_py_is_not_taken_for_a_file(write: Write, tmp_path: Path) -> None:
    write("author_pkg/__init__.py", "")
    write("author_pkg/py.py", GOOD)

    assert load_tasks(["author_pkg.py"], folder=tmp_path).names() == ("b.two", "send")


def test_two_modules_with_tasks_of_one_name_are_refused(write: Write, tmp_path: Path) -> None:
    write("author_a.py", GOOD)
    write("author_b.py", GOOD)

    with pytest.raises(LoadError, match=r"two tasks are named 'send': author_a\.send and author_b\.send"):
        load_tasks(["author_a", "author_b"], folder=tmp_path)


HOOKS = (
    "from leaseforge import App, Middleware\n"
    "class Hooks(Middleware):\n"
    "    def __init__(self, name): self.name = name\n"
    "    def before(self, ctx): ctx.append(self.name)\n"
)


def around(registry: Registry, name: str) -> list[str]:
    seen: list[str] = []
    call: Any = registry.handler(name)
    ctx = SimpleNamespace(append=seen.append, _run=SimpleNamespace(steps=None), _claimed=SimpleNamespace(context=""))
    copy_context().run(call, ctx, None)
    return seen


@pytest.mark.parametrize(
    ("imported", "targets", "app", "hooks"),
    [
        ("app", ["author_tasks"], None, ["outer", "inner"]),
        ("app", ["author_tasks:t"], "author_hooks:app", ["outer", "inner"]),
        ("unused", ["author_tasks"], "author_hooks:app", ["outer", "inner"]),
        ("unused", ["author_tasks"], "author_hooks", ["outer", "inner"]),
        ("unused", ["author_tasks", "author_hooks"], None, ["outer", "inner"]),
    ],
)
def test_app_chooses_the_middleware(
    write: Write, tmp_path: Path, imported: str, targets: list[str], app: str | None, hooks: list[str]
) -> None:
    write("author_hooks.py", HOOKS + "unused = Hooks('x')\napp = App(middleware=[Hooks('outer'), Hooks('inner')])\n")
    write("author_tasks.py", GOOD + f"from author_hooks import {imported}\n@task\ndef t(ctx): ...\n")

    assert around(load_tasks(targets, app=app, folder=tmp_path), "t") == hooks


def test_middleware_that_nothing_uses_stops_the_start(write: Write, tmp_path: Path) -> None:
    write("author_tasks.py", HOOKS + GOOD + "audit = Hooks('audit')\n")

    with pytest.raises(LoadError, match=r"no task uses the middleware author_tasks\.audit: add it to App"):
        load_tasks(["author_tasks"], folder=tmp_path)


@pytest.mark.parametrize("target", ["author_tasks", "author_tasks:send"])
@pytest.mark.parametrize(
    "other",
    [
        "@task(middleware=[audit])\ndef t(ctx): ...\n",
        "class Reports:\n    @staticmethod\n    @task(middleware=[audit])\n    def t(ctx): ...\n",
    ],
    ids=["function", "class"],
)
def test_middleware_of_another_task_is_no_mistake(write: Write, tmp_path: Path, target: str, other: str) -> None:
    write("author_tasks.py", HOOKS + GOOD + "audit = Hooks('audit')\n" + other)

    assert "send" in load_tasks([target], folder=tmp_path)


@pytest.mark.parametrize(
    ("targets", "app", "message"),
    [
        (["author_a"], None, "no tasks in author_a"),
        (["author_a", "author_b"], None, "one App, but found author_a:app and author_b:app"),
        (["author_b"], "author_a:app", "one App, but found author_a:app and author_b:app"),
        (["author_b"], "author_b:send", "is not a leaseforge.App"),
        (["author_b"], "json", "is not a leaseforge.App"),
        (["author_b:app"], None, "write only 'author_b'"),
    ],
)
def test_a_wrong_app_is_refused(
    write: Write, tmp_path: Path, targets: list[str], app: str | None, message: str
) -> None:
    write("author_a.py", HOOKS + "app = App()\n")
    write("author_b.py", HOOKS + GOOD + "app = App()\n")

    with pytest.raises(LoadError, match=message):
        load_tasks(targets, app=app, folder=tmp_path)


def test_middleware_that_a_task_cannot_wait_for_is_reported_in_one_line(write: Write, tmp_path: Path) -> None:
    write(
        "author_hooks.py", HOOKS + "    async def after(self, ctx, result): ...\napp = App(middleware=[Hooks('a')])\n"
    )
    write("author_tasks.py", GOOD)

    with pytest.raises(LoadError, match=r"task 'b\.two' is a `def` task and cannot await Hooks\.after"):
        load_tasks(["author_hooks", "author_tasks"], folder=tmp_path)


def test_tasks_that_join_an_authors_later_are_left_alone(write: Write, tmp_path: Path) -> None:
    write(
        "author_hooks.py", HOOKS + "    async def after(self, ctx, result): ...\napp = App(middleware=[Hooks('a')])\n"
    )
    write("author_tasks.py", "from leaseforge import task\n@task\nasync def t(ctx, payload): ...\n")

    registry = load_tasks(["author_hooks", "author_tasks"], folder=tmp_path)
    for one in DEMO:
        registry.add(one, with_app_middleware=False)

    assert set(registry.names()) == {"t", *(one.name for one in DEMO)}
    with pytest.raises(TaskError, match="cannot await"):
        Registry(DEMO, app=registry.app)


def test_task_below_another_decorator_causes_a_warning(write: Write, tmp_path: Path) -> None:
    logged = "import functools\ndef logged(f): return functools.wraps(f)(lambda: f())\n"
    write("author_hidden.py", f"{GOOD}{logged}@logged\n@task\ndef hidden(): ...\nalias = logged(two)\n")

    with pytest.warns(UserWarning, match="task 'hidden' .* put @task above") as caught:
        load_tasks(["author_hidden"], folder=tmp_path)

    assert len(caught) == 1


REMIND = "from leaseforge import task\n@task({})\ndef remind(): ...\n"


def test_imported_task_whose_jobs_another_one_would_run_is_refused(write, tmp_path):
    write("author_billing.py", REMIND.format(""))
    write("author_mail.py", "import author_billing\n" + REMIND.format(""))

    with pytest.raises(LoadError, match=r"run the jobs of author_billing\.remind with author_mail\.remind"):
        load_tasks(["author_mail"], folder=tmp_path)


def test_imported_task_in_a_class_is_refused_too(write, tmp_path):
    write("author_billing.py", "from leaseforge import task\nclass Bills:\n @staticmethod\n @task\n def remind(): ...")
    write("author_mail.py", "import author_billing\n" + REMIND.format(""))

    with pytest.raises(LoadError, match=r"run the jobs of author_billing\.Bills\.remind with author_mail\.remind"):
        load_tasks(["author_mail"], folder=tmp_path)


def test_file_that_is_imported_by_two_paths_is_no_conflict(write, tmp_path):
    write("author_billing.py", REMIND.format(""))
    write("author_mail.py", "import author_alias\nfrom author_billing import remind\n")
    (tmp_path / "author_alias.py").symlink_to("author_billing.py")

    assert load_tasks(["author_mail"], folder=tmp_path).names() == ("remind",)


@pytest.mark.parametrize("options", ["queue='other'", "name='billing.remind'"])
def test_imported_task_with_another_queue_or_name_is_no_conflict(write, tmp_path, options):
    write("author_billing.py", REMIND.format(options))
    write("author_mail.py", "import author_billing\n" + REMIND.format(""))

    assert load_tasks(["author_mail"], folder=tmp_path).names() == ("remind",)


@pytest.mark.parametrize("name", [one.name for one in DEMO])
def test_task_may_have_the_name_of_a_demo_task(write, tmp_path, name):
    write("author_demo.py", f"from leaseforge import task\n@task\ndef {name}(): ...\n")

    assert load_tasks(["author_demo"], folder=tmp_path).names() == (name,)


def test_unique_key_that_names_an_argument_is_refused(write, tmp_path):
    write("author_export.py", "from leaseforge import task\n@task(unique='shop')\ndef export(shop): ...\n")

    with pytest.raises(LoadError, match="write unique=lambda shop: shop"):
        load_tasks(["author_export"], folder=tmp_path)
