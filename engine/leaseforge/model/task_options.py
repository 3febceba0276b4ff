"""The rule by which a job gets the options of its task, and the options that tasks publish for jobs by name."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from datetime import datetime
from enum import IntEnum
from fnmatch import fnmatchcase
from functools import lru_cache, partial
from typing import Any, Literal, Self
from uuid import UUID

import msgspec

from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.job_request import NewJob, copy_job
from leaseforge.model.options import OPTIONS, find_conflicts, to_fields, without_options
from leaseforge.model.validation import list_options, set_options

DEFAULT_QUEUE = "default"
EVERY_QUEUE = "*"

FieldKind = Literal["str", "int", "lax_int", "uuid", "any"]
"""`lax_int` also reads `"7"` and `7.0`, as Pydantic does."""
_FIELD_TYPES: dict[FieldKind, Any] = {"str": str, "int": int, "lax_int": int, "uuid": UUID, "any": str | int | float}
_split_object = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode
_split_array = msgspec.json.Decoder(list[msgspec.Raw]).decode


class Computed(msgspec.Struct, frozen=True, omit_defaults=True):
    """A task's function for `key`, `unique` or `cost`.

    If it returns one field of the payload unchanged, `paths` are the places where that field can be.
    """

    paths: tuple[tuple[str | int, ...], ...] = ()
    kind: FieldKind = "any"
    default: str | int | float | None = None

    @property
    def name(self) -> str:
        """The field as messages name it, or '' if only the task's code can compute the value."""
        return ".".join(map(str, self.paths[0])) if self.paths else ""

    def read(self, payload: bytes) -> Any:
        """Returns the value of the field, or None if it is missing or has another type."""
        for path in self.paths:
            try:
                raw: bytes | msgspec.Raw = b"{}" if path and payload in (b"", b"null") else payload
                for step in path:
                    raw = _split_array(raw)[step] if isinstance(step, int) else _split_object(raw)[step]
                return msgspec.json.decode(raw, type=_FIELD_TYPES[self.kind], strict=self.kind != "lax_int")
            except LookupError:
                continue
            except msgspec.MsgspecError, UnicodeDecodeError, RecursionError:
                return None
        return self.default


class TaskOptions(msgspec.Struct, frozen=True, omit_defaults=True, cache_hash=True):
    """The options that a task declares for its jobs."""

    app: str = ""
    """The top-level package of the task."""
    queue: str = DEFAULT_QUEUE
    priority: int = 0
    key: str | Computed | None = None
    key_limit: int | None = None
    ordered: bool = False
    cost: float | Computed | None = None
    unique: str | Computed | None = None
    debounce_ms: int | None = None
    debounce_for_ms: int | None = None
    expires_ms: int | None = None
    expires_at: datetime | None = None
    has_max_attempts: bool = False
    has_priority: bool = False
    """True if the task sets its priority, even to 0."""
    allowed_queues: tuple[str, ...] = ()
    """The patterns of the worker's guards that allow the task in other queues."""
    on_failure: str | None = None
    guarded_queues: tuple[str, ...] = ()
    """For a task with `on_failure`: the patterns of all guards of the worker."""

    @property
    def effective_key_limit(self) -> int | None:
        """The number of its jobs with one key that may run at once."""
        return 1 if self.ordered else self.key_limit

    def read_key(self, payload: bytes) -> str | None:
        """Returns the key of a job with this payload. None if it is missing, or only the task's code can compute it."""
        return _to_key("key", self.key.read(payload) if isinstance(self.key, Computed) else self.key)

    def is_refused_in(self, queue: str) -> bool:
        """Returns whether `guarded_queues` keep the task out of a queue."""
        if not self.guarded_queues or queue == self.queue:
            return False
        matches = partial(fnmatchcase, queue)
        return any(map(matches, self.guarded_queues)) and not any(map(matches, self.allowed_queues))

    @classmethod
    def of(cls, declared: Mapping[str, Any], **facts: Any) -> Self:
        """Creates it from a mapping of options."""
        return cls(**{_PUBLISHED[name]: value for name, value in declared.items()}, **facts)


_PUBLISHED = {
    name: published
    for name, option in OPTIONS.items()
    for published in (name, option.field)
    if published in TaskOptions.__struct_fields__
}
"""The options that a task stores with its jobs, and their fields in `TaskOptions`."""
DECLARED_OPTIONS = frozenset(_PUBLISHED) - {"queue", "priority"}
"""Those of them that a plain job lacks."""


@lru_cache(maxsize=1024)
def _list_declared(task: TaskOptions) -> frozendict[str, Any]:
    values = ((name, getattr(task, _PUBLISHED[name])) for name in _PUBLISHED if name != "queue")
    has_zero = {"cost": task.cost == 0, "priority": task.has_priority}
    return frozendict({name: value for name, value in values if value or has_zero.get(name)})


class VersionState(IntEnum):
    """The state of the workers that have one version of the tasks. A lower one takes precedence."""

    RUNNING = 0
    STARTING = 1
    """For a moment, so that all readers know of the version before its queues get jobs."""
    STOPPED = 2
    GONE = 3
    """Stopped more than an hour ago."""


class TaskVersion(msgspec.Struct, frozen=True, cache_hash=True):
    """A task as some workers have published it. `served` are their queues."""

    options: TaskOptions
    served: frozenset[str]
    state: VersionState = VersionState.RUNNING
    is_replaced: bool = False
    """True if its workers have stopped, and later ones have all their tasks or share a queue for this task.

    Otherwise it may belong to a service that restarts or has scaled to zero. Two services can share a package name.
    """
    shape: bytes = b""
    """The `Shape` of its payload as JSON, which only workers decode. Empty if it is not published."""
    started_ms: int = 0
    stopped_ms: int = 0
    """Valid once its workers have stopped."""

    def serves(self, queue: str) -> bool:
        """Returns whether such a worker has taken jobs of this queue."""
        return queue in self.served or EVERY_QUEUE in self.served

    def applies_in(self, queue: str) -> bool:
        """In any other queue, the name may mean a task of another application."""
        return queue == self.options.queue or self.serves(queue)


class TaskCatalog(msgspec.Struct, frozen=True):
    """The versions of each job type that workers have published. The one that takes precedence comes first."""

    revision: str = ""
    versions: dict[str, tuple[TaskVersion, ...]] = {}

    def find_required_queue(self, job_type: str, queue: str, has_queue: Callable[[str], bool]) -> str | None:
        """Returns the task's own queue, if a caller who lacks it must not run the task in `queue`."""
        versions = self.versions.get(job_type, ())
        current = _current_versions(versions)
        if not any(each.applies_in(queue) for each in current):
            # The queue may belong to an application whose workers start only when it has jobs.
            current += [each for each in versions if not each.is_replaced and each.applies_in(queue)]
        tasks = [version.options for version in [each for each in current if each.applies_in(queue)] or current]
        for task in tasks:
            is_allowed_here = any(fnmatchcase(queue, pattern) for pattern in task.allowed_queues)
            if task.queue == DEFAULT_QUEUE or has_queue(task.queue) or is_allowed_here:
                return None
        return tasks[0].queue if tasks else None


def _current_versions(versions: Iterable[TaskVersion]) -> list[TaskVersion]:
    """Returns those that run, and the last one of each application that has stopped within the hour."""
    current: list[TaskVersion] = []
    for version in versions:
        is_other_app = not version.is_replaced and all(version.options.app != each.options.app for each in current)
        if not current or version.state < VersionState.STOPPED or (is_other_app and version.state < VersionState.GONE):
            current.append(version)
    return current


def choose_queue(job_type: str, versions: tuple[TaskVersion, ...], fallback: str = DEFAULT_QUEUE) -> str:
    """Returns the queue for a job that names none. Raises BadInput if several applications have the task.

    The job stays in `fallback` if a worker has the task there, and the task has no other queue that was ever served.
    """
    if len(versions) == 1:
        return _choose_queue_of_app(versions[0].options.queue, versions, fallback)
    if any(each.options.queue == fallback and each.serves(fallback) and not each.is_replaced for each in versions):
        return fallback
    by_app: dict[str, str] = {}
    for version in _current_versions(versions):
        app = version.options.app
        if app not in by_app:
            own = [each for each in versions if each.options.app == app]
            by_app[app] = _choose_queue_of_app(version.options.queue, own, fallback)
    queues = set(by_app.values())
    if not queues or fallback in queues:
        return fallback
    if len(queues) > 1:
        raise BadInput([FieldProblem("queue", f"is required: several applications have a task '{job_type}'")])
    return queues.pop()


def _choose_queue_of_app(declared: str, versions: Iterable[TaskVersion], fallback: str) -> str:
    has_fallback = False
    for version in versions:
        if declared != DEFAULT_QUEUE and version.serves(declared):
            return declared
        has_fallback = has_fallback or version.serves(fallback)
    return fallback if has_fallback else declared


def find_options(versions: Iterable[TaskVersion], queue: str) -> TaskOptions | None:
    """Returns the options of the task that a job in this queue means."""
    for version in versions:
        if version.applies_in(queue):
            return version.options
    return None


def has_open_queue(job: NewJob, parent_queue: str = DEFAULT_QUEUE) -> bool:
    """Returns whether the caller has named no queue. A program can also set it after it has created the job."""
    return "queue" in job.inherits and job.queue in (DEFAULT_QUEUE, parent_queue)


def without_duplicate_rules(job: NewJob) -> NewJob:
    """For a schedule, a child or the `then` of a batch: it inherits no `unique`, `debounce` or `ordered`."""
    return replace(job, inherits=job.inherits - {"unique", "ordered"}) if job.inherits else job


def merge_options(
    job_type: str, declared: Mapping[str, Any], given: Mapping[str, Any], compute: Callable[[str], Any]
) -> dict[str, Any]:
    """Returns the options that a task adds to those of a caller. `compute` runs its function for an option.

    A unique key starts with the task's name, because the tasks of a queue share its unique keys.
    """
    added = {}
    for name, value in declared.items():
        if name not in given:
            value = compute(name) if callable(value) or type(value) is Computed else value
            added[name] = f"{job_type}:{value}" if name == "unique" and value else value
    return added


def apply_options(
    job: NewJob, task: TaskOptions | None, queue: str, compute: Callable[[str], Any] | None = None
) -> NewJob:
    """Returns a job by name in `queue`, with the options of its task wherever the caller has set none. Raises BadInput.

    With the task's code at hand, `compute` returns the value of its function for an option, or None.
    """
    added = {} if task is None else _inherit_options(job, task, queue, compute)
    has_task_limit = task is not None and task.has_max_attempts and "max_attempts" in job.inherits
    if not added and not has_task_limit and queue == job.queue:
        return job
    completed = copy_job(job)
    completed.queue, completed.inherits = queue, frozenset()
    completed.as_sent = {"queue": job.queue} | {field: getattr(job, field) for field in to_fields(added)}
    if has_task_limit:  # the worker applies it
        completed.as_sent["options"], completed.options = job.options, replace(job.options, max_attempts=None)
    return set_options(completed, added) if added else completed


def _inherit_options(
    job: NewJob, task: TaskOptions, queue: str, compute: Callable[[str], Any] | None
) -> dict[str, Any]:
    declared: Mapping[str, Any] = _list_declared(task)
    if task.is_refused_in(queue):  # the caller could run the hook past the guard
        declared = without_options(declared, ["on_failure"])
    if not declared:
        return {}
    given = list_options(job)
    if job.priority:
        given["priority"] = job.priority
    usable = _find_usable(job, declared, given)
    added = merge_options(job.type, usable, given, partial(_compute_for_payload, job, declared, compute))
    needed = {OPTIONS[name].needs for name in added}
    if added.get("key", "") is None and "key" not in needed:  # the job then has no fairness key
        del added["key"]
    problems = [
        FieldProblem(name, _describe_missing(job.type, declared.get(name), is_in_worker=compute is not None))
        for name in ("key", "cost", "unique")
        if (name in added or name in needed) and added.get(name) is None and name not in given
    ]
    if problems:
        raise BadInput(problems)
    return added


def _find_usable(job: NewJob, declared: Mapping[str, Any], given: Mapping[str, Any]) -> Mapping[str, Any]:
    """Leaves out the options that the caller has declined, or that cannot be combined with the caller's."""
    left_out = {"priority", "key", "ordered", "unique"} - job.inherits
    if given:
        conflicts = find_conflicts({**declared, **given})
        left_out.update(each.other if each.name in given else each.name for each in conflicts)
    if "ordered" in left_out and "ordered" in declared and "one_at_a_time" in job.inherits:
        declared = {**declared, "key_limit": 1}  # a job that cannot keep the order still runs alone
    return without_options(declared, left_out) if left_out else declared


def _compute_for_payload(
    job: NewJob, declared: Mapping[str, Any], compute: Callable[[str], Any] | None, name: str
) -> Any:
    """Returns None for a key that is missing or invalid."""
    value = declared[name].read(job.full_payload or job.payload) if compute is None else compute(name)
    return value if name == "cost" else _to_key(name, value)


def _to_key(name: str, value: Any) -> str | None:
    key_type = OPTIONS[name].type
    value = key_type.to_plain(str(value) if type(value) in (int, UUID) else value)
    return None if key_type.check(name, value) else value


def _describe_missing(job_type: str, function: Computed | None, *, is_in_worker: bool) -> str:
    if function is None:
        return f"is required: the other options of task '{job_type}' need it"
    if function.name:
        return f"is required: task '{job_type}' takes it from `{function.name}`, which is missing or invalid"
    if function.paths or is_in_worker:
        return f"is required: task '{job_type}' cannot compute it from this payload"
    return f"is required: task '{job_type}' computes it with a function that only its workers can run"
