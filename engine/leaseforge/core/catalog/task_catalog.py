"""Publishes and reads the options of tasks, for jobs that are created by name. See publish_task_options.lua."""

import time
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache
from hashlib import sha256

import msgspec

from leaseforge.model.errors import ScriptFault
from leaseforge.model.keys import SYSTEM
from leaseforge.model.payload_shape import Shape
from leaseforge.model.task_options import EVERY_QUEUE, TaskCatalog, TaskOptions, TaskVersion, VersionState
from leaseforge.store.call import Call, Plan, fixed_key, read_key_call, script_call
lazy from leaseforge.store.base_store import BaseStore

REUSE_S = 1.0
"""A store asks at most this often whether the catalog has changed."""
SHORT_REUSE_S = 0.1
"""The same for a job of an unknown type, whose first worker may just have started."""
_MAX_CATALOGS = 8
_DAMAGE = (msgspec.MsgspecError, UnicodeDecodeError, KeyError)
_decode_options = msgspec.json.Decoder(TaskOptions).decode

_catalogs: dict[str, TaskCatalog] = {}
"""By revision, which differs between installations."""
_NO_TASKS = TaskCatalog()


class _Version(msgspec.Struct):
    start: int
    stop: int
    state: VersionState

    def rank(self) -> tuple[int, int]:
        """Of running versions the newest comes first, and of the others the one that ran last."""
        return self.state, -(self.start if self.state < VersionState.STOPPED else self.stop)


class _Content(msgspec.Struct):
    tasks: dict[str, str]
    """The options and the `shape` as JSON text, which the script compares."""
    queues: dict[str, int]


class _WithShape(msgspec.Struct):
    shape: msgspec.Raw = msgspec.Raw()


class Publication:
    """The options and the shapes of a worker's tasks, and the queues that it serves."""

    def __init__(
        self, tasks: Mapping[str, TaskOptions], queues: Sequence[str], shapes: Mapping[str, Shape] = frozendict()
    ) -> None:
        encoded, identity = {}, []
        for name in sorted(tasks):
            options, shape = msgspec.to_builtins(tasks[name]), shapes.get(name, Shape()).cut()
            encoded[name] = msgspec.json.encode(options | {"shape": shape}).decode()
            identity.append((name, options, shape.list_names()))
        self._version = sha256(msgspec.json.encode(identity)).hexdigest()[:16]
        self._content = msgspec.json.encode(_Content(encoded, dict.fromkeys(queues, 1)))

    def call(self, worker: str, *, ttl_ms: int, age_ms: int = 0, with_content: bool = True) -> Call[str]:
        """Returns the revision of the catalog, or '' if the call must be repeated with its content."""
        content = self._content if with_content else b""
        args = (("version", self._version), ("worker", worker), ("ttl_ms", ttl_ms), ("age_ms", age_ms))
        workers = fixed_key(SYSTEM, f"task-workers:{self._version}")
        return script_call(
            "publish_task_options", SYSTEM, (*args, ("content", content)), bytes.decode, task_workers=workers
        )


def read_catalog(job_types: Collection[str] = (), copy: TaskCatalog | None = None) -> Plan[TaskCatalog]:
    """Returns a recent catalog, or `copy`. If that lacks one of the job types, it returns a more recent one."""
    catalog = copy or (yield from read_recent_catalog(REUSE_S))
    if all(job_type in catalog.versions for job_type in job_types):
        return catalog
    return (yield from read_recent_catalog(SHORT_REUSE_S))


def find_cached_catalog(store: BaseStore, job_type: str, copy: TaskCatalog | None = None) -> TaskCatalog | None:
    """Returns the result of `read_catalog` for one job type, or None if that needs Redis."""
    if copy and job_type in copy.versions:
        return copy
    if (revision := store.find_cached(_revision_call(REUSE_S))) is None:
        return None
    catalog = _catalogs.get(revision.result) if revision.result else _NO_TASKS
    if catalog and (job_type in catalog.versions or time.monotonic() < revision.read_at + SHORT_REUSE_S):
        return catalog
    return None


def read_recent_catalog(reuse_s: float) -> Plan[TaskCatalog]:
    """Returns the catalog as it was at most `reuse_s` ago. A damaged one is empty, so that it stops no new jobs."""
    try:
        revision = yield _revision_call(reuse_s)
    except ScriptFault:
        return _NO_TASKS
    return _catalogs.get(revision) or (yield from load_catalog(revision))


def load_catalog(revision: str) -> Plan[TaskCatalog]:
    """Returns the catalog of this revision or a later one."""
    if not revision:
        return _NO_TASKS
    catalog = yield from read_key_call("HGETALL", fixed_key(SYSTEM, "types"), read=_read_catalog)
    if len(_catalogs) >= _MAX_CATALOGS:
        _catalogs.clear()
    _catalogs[revision] = catalog
    return catalog


@cache
def _revision_call(reuse_s: float) -> Call[str]:
    call = read_key_call("HGET", fixed_key(SYSTEM, "types"), "revision", read=lambda raw: raw.decode(errors="replace"))
    return replace(call, cache_key="task catalog", reuse_s=reuse_s)


def _read_catalog(raw: Sequence[bytes]) -> TaskCatalog:
    fields = dict(zip(raw[::2], raw[1::2], strict=True))
    versions: dict[str, _Version] = {}
    with suppress(*_DAMAGE):
        versions = msgspec.json.decode(fields[b"versions"], type=dict[str, _Version])
    by_type: dict[str, tuple[TaskVersion, ...]] = {}
    later_queues: set[str] = set()
    later_tasks: set[tuple[str, str]] = set()
    for name in sorted(versions, key=lambda name: versions[name].rank()):
        with suppress(*_DAMAGE):
            content, state = msgspec.json.decode(fields[name.encode()], type=_Content), versions[name].state
            options = {job_type: _decode_options(text) for job_type, text in content.tasks.items()}
            served, tasks = frozenset(content.queues), {(task.app, job_type) for job_type, task in options.items()}
            has_successor = EVERY_QUEUE in later_queues or tasks <= later_tasks
            for job_type, task in options.items():
                later = by_type.get(job_type, ())
                shares_queue = task.queue in later_queues or any(each.options.queue in served for each in later)
                is_replaced = state >= VersionState.STOPPED and (has_successor or shares_queue)
                shape = bytes(msgspec.json.decode(content.tasks[job_type], type=_WithShape).shape)
                version = TaskVersion(
                    task, served, state, is_replaced, shape, versions[name].start, versions[name].stop
                )
                by_type[job_type] = (*later, version)
            later_queues |= served
            later_tasks |= tasks
    return TaskCatalog(fields.get(b"revision", b"").decode(errors="replace"), by_type)
