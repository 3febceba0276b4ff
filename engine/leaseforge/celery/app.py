"""`Celery`: the application, with its tasks, settings and periodic jobs."""

import os
import re
import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import timedelta
from functools import cached_property, partial
from importlib import import_module
from importlib.util import find_spec
from pkgutil import resolve_name
from types import ModuleType
from typing import TYPE_CHECKING, Any

import leaseforge
from leaseforge import NewJob, Schedule, TaskSource
from leaseforge.celery import current
from leaseforge.celery.canvas import Signature
from leaseforge.celery.execution import logger
from leaseforge.celery.options import OWN_TASK_OPTIONS, STORED_OPTIONS, job_options
from leaseforge.celery.result import AsyncResult
from leaseforge.celery.schedules import to_schedule
from leaseforge.celery.serialization import add_meta
from leaseforge.celery.settings import Settings, find_route, read_routers
from leaseforge.celery.task import Task
from leaseforge.celery.unsupported import refusal, refuse_names

_Function = Callable[..., Any]
_Definition = tuple[_Function, dict[str, Any]]
_Args = Sequence[Any] | None
_Kwargs = Mapping[str, Any] | None

_shared: list[_Definition] = []
"""The functions with `@shared_task`. Every application has them."""
_creating = threading.RLock()


def shared_task(function: _Function | None = None, /, **options: Any) -> Any:
    """`Celery.task` for whichever application is the current one."""
    if function is None:
        return partial(shared_task, **options)
    definition = (function, options)
    _shared.append(definition)
    return current.Proxy(lambda: current.get_app()._find_task(definition))


class Control:
    """`app.control`."""

    def __init__(self, app: "Celery") -> None:
        self._app = app

    def revoke(self, task_id: str | Iterable[str], **options: Any) -> None:
        """See `AsyncResult.revoke`."""
        for each in task_id if isinstance(task_id, list | tuple | set) else [task_id]:
            self._app.AsyncResult(each).revoke(**options)

    if not TYPE_CHECKING:
        __getattr__ = refuse_names("Control")


class Celery(TaskSource):
    """An application. `leaseforge worker` runs its tasks and its `beat_schedule`.

    `broker` does not choose the Redis: set LEASEFORGE_REDIS_URL. Other keywords are settings.
    """

    def __init__(
        self,
        main: str | None = None,
        *,
        broker: str | None = None,
        backend: str | None = None,
        task_cls: type[Task] | str = Task,
        config_source: object = None,
        namespace: str | None = None,
        set_as_current: bool = True,
        strict_typing: bool = True,
        autofinalize: bool = True,
        **settings: Any,
    ) -> None:
        if refused := settings.keys() & {"loader", "amqp", "events", "log", "control", "fixups", "tasks"}:
            raise refusal(f"Celery({min(refused)}=...)", "remove it")
        self.main = main
        self.conf = Settings()
        self.conf.read_from(config_source, namespace)
        given = {"broker_url": broker, "result_backend": backend, **settings}
        self.conf.update({name: value for name, value in given.items() if value is not None})
        self.control = Control(self)
        self.task_cls = task_cls
        self._strict_typing = strict_typing
        self._definitions: list[_Definition] = []
        self._created: dict[int, Task] = {}
        self._tasks: dict[str, Task] = {}
        self._discoveries: list[Callable[[], list[ModuleType]]] = []
        if set_as_current:
            self.set_current()

    def set_current(self) -> None:
        """Makes this the application of `shared_task` and `current_app`."""
        current.app = self

    set_default = set_current

    def config_from_object(
        self, obj: object, silent: bool = False, force: bool = False, namespace: str | None = None
    ) -> None:
        """Reads settings from an object, a mapping or an import path, such as "django.conf:settings"."""
        self.conf.read_from(obj, namespace)

    # Tasks

    def task(self, function: _Function | None = None, /, **options: Any) -> Any:
        """Makes a function a task. It takes Celery's options, and `key`, `unique`, `isolate` and others of ours."""
        if function is None:
            return partial(self.task, **options)
        definition = (function, options)
        self._definitions.append(definition)
        return current.Proxy(partial(self._find_task, definition))

    def register_task(self, task: Any) -> Any:
        """Adds an instance or a subclass of `Task`, and returns the instance."""
        instance: Task = task() if isinstance(task, type) else task
        instance.name = instance.name or self.gen_task_name(type(instance).__name__, instance.__module__)
        instance.bind(self)
        self._tasks[instance.name] = instance
        return instance

    def finalize(self) -> None:
        """Does nothing, because a task is created at its first use."""

    def gen_task_name(self, name: str, module: str) -> str:
        """Returns the name of a task that has no option `name`."""
        return f"{self.main if module == '__main__' and self.main else module}.{name}"

    @property
    def tasks(self) -> dict[str, Task]:
        """The imported tasks by name."""
        if len(self._created) < len(_shared) + len(self._definitions):
            for definition in (*_shared, *self._definitions):
                self._find_task(definition)
        return self._tasks

    def _find_task(self, definition: _Definition) -> Task:
        if (task := self._created.get(id(definition))) is None:
            with _creating:
                task = self._created.get(id(definition)) or self._create_task(*definition)
                self._created[id(definition)] = task
        return task

    def _create_task(self, function: _Function, options: dict[str, Any]) -> Task:
        name = options.get("name") or self.gen_task_name(function.__name__, function.__module__)
        if name in self._tasks:  # as in Celery, the first one stays
            return self._tasks[name]
        base = options.get("base") or self.Task
        if not issubclass(base, Task):
            raise refusal(f"the base class {base.__name__} of task {name}", "derive it from leaseforge.celery.Task")
        own = {option: value for option, value in options.items() if option in OWN_TASK_OPTIONS}
        is_bound = bool(options.get("bind"))
        run = function if is_bound else staticmethod(function)
        attributes = {
            "typing": self._strict_typing and base.typing,
            **{option: value for option, value in options.items() if option not in ("base", "bind")},
            "task_options": {**base.task_options, **own},
            "name": name,
            "run": run,
            "_sees_request": is_bound or base is not Task,
            "__wrapped__": run,
            "__doc__": function.__doc__,
            "__module__": function.__module__,
        }
        task = type(function.__name__, (base,), attributes)()
        vars(task).update(__name__=function.__name__, __qualname__=function.__qualname__)
        self.register_task(task)
        return task  # type: ignore[no-any-return]

    def autodiscover_tasks(
        self,
        packages: Iterable[str] | Callable[[], Iterable[str]] | None = None,
        related_name: str | None = "tasks",
        force: bool = False,
    ) -> None:
        """Makes a worker import the module `tasks` of each package, by default of each installed Django app."""
        self._discoveries.append(partial(_import_related, packages, related_name))
        if force:
            _import_related(packages, related_name)

    # Calls

    def send_task(self, name: str, args: _Args = None, kwargs: _Kwargs = None, **options: Any) -> AsyncResult:
        """Enqueues a job by the name of its task. Positional arguments need the task imported."""
        if task := self.tasks.get(name):
            return Task.apply_async(task, args, kwargs, **options)  # Celery skips the method of a base class too
        job = leaseforge.default_client().enqueue(self.create_job(name, args, kwargs, options))
        return AsyncResult(job.id, app=self, job=job)

    def create_job(self, name: str, args: _Args, kwargs: _Kwargs, options: dict[str, Any]) -> NewJob:
        """Returns the job of a call without storing it."""
        if task := self.tasks.get(name):
            return task.caller.create_job(args or (), kwargs or {}, options)
        if args:
            raise refusal(f"positional arguments for the unknown task {name}", "import the task, or pass kwargs")
        self.conf.check()
        given = {option: value for option, value in options.items() if value is not None}
        meta = {option: given.pop(option) for option in STORED_OPTIONS if option in given}
        route = find_route(read_routers(self.conf.task_routes), name, args, kwargs, options)
        translated = job_options(self.conf, {"queue": self.conf.task_default_queue, **route, **given})
        return leaseforge.named_job(name, add_meta(dict(kwargs or {}), **meta), **translated)

    def signature(self, *args: Any, **options: Any) -> Signature:
        """Returns a call to make later, by the name of its task."""
        return Signature(*args, **options, app=self)

    def add_periodic_task(
        self, schedule: object, sig: Signature, args: _Args = (), kwargs: _Kwargs = None, name: str = "", **options: Any
    ) -> str:
        """Adds an entry to `beat_schedule`, and returns its name."""
        call = sig.clone(args, kwargs, **options)
        name = name or "-".join(map(str, (call.task, *call.args, *call.kwargs.values())))
        self.conf.beat_schedule[name] = {**call, "schedule": schedule}
        return name

    # For the worker

    def load_tasks(self) -> list[leaseforge.Task[Any, Any]]:
        """Sets up Django if the environment names its settings, and imports the modules with tasks."""
        if (
            os.environ.get("DJANGO_SETTINGS_MODULE")
            and find_spec("django")
            and not import_module("django.apps").apps.ready
        ):
            import_module("django").setup()
        self.conf.check()
        if self.conf.task_always_eager:
            logger.warning("the jobs of a worker ignore task_always_eager")
        listed = [[names] if isinstance(names, str) else names for names in (self.conf.imports, self.conf.include)]
        modules = [import_module(name) for names in listed for name in names]
        modules += [module for discover in self._discoveries for module in discover()]
        # These modules may have tasks that were converted to `leaseforge.task`.
        values = [value for module in modules for value in vars(module).values()]
        converted = [value for value in values if issubclass(type(value), leaseforge.Task)]
        return [*(task.leaseforge_task for task in list(self.tasks.values())), *converted]

    def load_schedules(self) -> dict[str, tuple[NewJob, Schedule]]:
        """Translates `beat_schedule`. Characters that a schedule's name cannot have become dashes."""
        schedules = {}
        for entry_name, entry in self.conf.beat_schedule.items():
            name = re.sub(r"[^A-Za-z0-9._:/-]+", "-", entry_name)
            try:
                if name in schedules:
                    raise leaseforge.TaskError(f"another entry is named {name} too")
                schedules[name] = self._translate_entry(entry)
            except (leaseforge.LeaseforgeError, TypeError) as error:
                raise leaseforge.TaskError(f"beat_schedule[{entry_name!r}]: {error}") from None
        return schedules

    def load_queues(self) -> list[str]:
        """Returns the default queue and those of `task_queues`."""
        queues = [queue if isinstance(queue, str) else queue.name for queue in self.conf.task_queues or ()]
        return [self.conf.task_default_queue, *queues]

    def _translate_entry(self, entry: Mapping[str, Any]) -> tuple[NewJob, Schedule]:
        if entry.get("relative"):
            raise refusal("relative", "remove it, because intervals are always aligned to the clock")
        if not self.conf.timezone and not self.conf.enable_utc:
            raise refusal("enable_utc=False without a time zone", "set timezone")
        options = dict(entry.get("options") or {})
        expires = options.get("expires") or getattr(self.tasks.get(entry["task"]), "expires", None)
        job = self.create_job(entry["task"], entry.get("args"), entry.get("kwargs"), options)
        if isinstance(expires, int | float | timedelta):  # it counts from each run
            job.expires_at = None
            job.expires_ms = round(1000 * (expires.total_seconds() if isinstance(expires, timedelta) else expires))
        return job, to_schedule(entry["schedule"], self.conf.timezone or "UTC")

    # These two hide the classes of the same names, so they come last.

    @cached_property
    def Task(self) -> Any:
        """The base class of this application's tasks. You may assign another one."""
        return resolve_name(self.task_cls) if isinstance(self.task_cls, str) else self.task_cls

    def AsyncResult(self, id: object) -> AsyncResult:
        """Returns the result of a job."""
        return AsyncResult(id, app=self)

    if not TYPE_CHECKING:
        __getattr__ = refuse_names("Celery")


def _import_related(
    packages: Iterable[str] | Callable[[], Iterable[str]] | None, related_name: str | None
) -> list[ModuleType]:
    modules = []
    if not packages:
        has_django = find_spec("django") and (apps := import_module("django.apps").apps).apps_ready
        packages = [config.name for config in apps.get_app_configs()] if has_django else []
    for package in packages() if callable(packages) else packages:
        name = f"{package}.{related_name}" if related_name else package
        try:
            modules.append(import_module(name))
        except ModuleNotFoundError as error:
            # Like Celery, look further up: the name may be that of an AppConfig, or of a package that was removed.
            if error.name == package and "." in package:
                modules += _import_related([package.rpartition(".")[0].removesuffix(".apps")], related_name)
            elif error.name != name:
                raise
    return modules
