"""Finds the jobs that are meant for a newer version of their task, so that a deploy drops no new field."""

import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any

import msgspec

from leaseforge.model.payload_shape import Shape, find_new_names, find_removed_names
from leaseforge.model.task_options import TaskCatalog, TaskVersion, VersionState

_RESTART_MS = 60_000
"""A version counts for this long after its last worker has stopped, because that worker may be restarting."""
_UNREADABLE = (msgspec.MsgspecError, UnicodeDecodeError, RecursionError)


@dataclass(frozen=True, slots=True)
class ChangedTask:
    """A task of this worker whose other versions have other parameters or fields."""

    shape: Shape
    started_ms: int
    """When the first running worker with this shape started."""
    older: tuple[TaskVersion, ...]
    newer: tuple[tuple[TaskVersion, Shape], ...]

    def find_new_names(self, payload: bytes, queue: str, *, with_defaults: bool) -> set[str]:
        """Returns the names in a payload that this worker lacks, and that a newer version in this queue has."""
        return self._find_names(payload, queue, partial(find_new_names, with_defaults=with_defaults))

    def find_removed_names(self, payload: bytes, queue: str) -> set[str]:
        """Returns the names that this worker misses in a payload, and that a newer version in this queue lacks too."""
        return self._find_names(payload, queue, find_removed_names)

    def _find_names(self, payload: bytes, queue: str, find: Callable[[Any, Shape, Shape], set[str]]) -> set[str]:
        shapes = [shape for version, shape in self.newer if version.serves(queue) and _takes_jobs(version)]
        try:
            value = msgspec.json.decode(payload) if shapes else None
        except _UNREADABLE:
            return set()
        return {name for each in shapes for name in find(value, self.shape, each)}


def find_changed_tasks(shapes: Mapping[str, Shape], catalog: TaskCatalog) -> dict[str, ChangedTask]:
    """Compares a worker's tasks with those that are published. Outside a deploy, it returns none."""
    changed = {}
    for name, shape in shapes.items():
        names = shape.cut().list_names()
        versions = list(_read_shapes(filter(_takes_jobs, catalog.versions.get(name, ()))))
        if others := [(version, each) for version, each in versions if each.list_names() != names]:
            own = [version for version, each in versions if each.list_names() == names]
            started_ms = min((version.started_ms for version in own), default=0)
            older = [version for version, _ in others if version.started_ms <= started_ms]
            newer = [(version, each) for version, each in others if version.started_ms > started_ms]
            changed[name] = ChangedTask(shape, started_ms, tuple(older), tuple(newer))
    return changed


def _takes_jobs(version: TaskVersion) -> bool:
    return version.state < VersionState.STOPPED or time.time() * 1000 < version.stopped_ms + _RESTART_MS


def _read_shapes(versions: Iterable[TaskVersion]) -> Iterable[tuple[TaskVersion, Shape]]:
    for version in versions:
        try:
            yield version, msgspec.json.decode(version.shape, type=Shape)
        except _UNREADABLE:  # missing or damaged
            continue
