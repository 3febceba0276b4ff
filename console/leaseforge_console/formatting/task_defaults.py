"""Describes the options that a job inherits from its task, in the forms for a job and a schedule."""

import math
from collections.abc import Iterator
from dataclasses import dataclass

from leaseforge.core.catalog.task_catalog import read_catalog
from leaseforge.model.errors import BadInput
from leaseforge.model.task_options import Computed, TaskOptions, choose_queue, find_options
from leaseforge.store.async_store import Store
from leaseforge_console.formatting.filters import duration, exact, number

_ASK = "Required. Enter it below: only the task's code can compute it."


@dataclass(frozen=True, slots=True)
class TaskDefaults:
    """The inherited options as pairs of label and text. `task` is None if no worker has published one that applies."""

    facts: tuple[tuple[str, str], ...] = ()
    task: TaskOptions | None = None

    def own_key(self, key: str | None, payload: bytes) -> str:
        """Returns a job's key, unless the task would give it the same one. An edited payload then changes it."""
        return "" if key is None or (self.task and self.task.read_key(payload) == key) else key

    def own_cost(self, cost: float | None, payload: bytes) -> str:
        """Does the same for its cost."""
        inherited = _read(self.task.cost, payload) if self.task else None
        is_inherited = isinstance(inherited, int | float) and math.ceil(inherited or 1) == math.ceil(cost or 1)
        is_default = cost == 1 and (self.task is None or self.task.cost is None)
        return "" if cost is None or is_inherited or is_default else str(math.ceil(cost))


async def read_task_defaults(store: Store, job_type: str, queue: str, *, is_schedule: bool = False) -> TaskDefaults:
    """Describes a job of this type. `queue` is empty if the form names none."""
    versions = (await store.run(read_catalog([job_type]))).versions.get(job_type, ()) if job_type else ()
    if not versions:
        return TaskDefaults()
    try:
        chosen = queue or choose_queue(job_type, versions)
    except BadInput:
        return TaskDefaults((("Queue", "Required. Several applications have a task of this name."),))
    task = find_options(versions, chosen)
    if task is None:
        return TaskDefaults((("Queue", f"{versions[0].options.queue}. In {chosen}, no option of the task applies."),))
    facts = [] if queue else [("Queue", chosen)]
    return TaskDefaults((*facts, *_list_facts(task, is_schedule=is_schedule)), task)


def _list_facts(task: TaskOptions, *, is_schedule: bool) -> Iterator[tuple[str, str]]:
    if task.priority:
        yield "Priority", str(task.priority)
    key_limit = task.effective_key_limit
    if key_limit or task.key not in (None, Computed()):
        yield "Key", _describe(task.key)
    if key_limit:
        order = ", in order" if task.ordered and not is_schedule else ""
        yield "Key limit", f"{number(key_limit)} at a time{order}"
    if task.cost is not None:
        yield "Cost", _describe(task.cost)
    if not is_schedule and (task.unique is not None or task.debounce_ms):
        yield "Unique key", _describe(task.unique)
    if not is_schedule and task.debounce_ms:
        yield "Debounce", duration(task.debounce_ms / 1000)
    if task.expires_ms:
        yield "Expires after", duration(task.expires_ms / 1000)
    if task.expires_at:
        yield "Expires at", exact(task.expires_at)


def _describe(value: str | float | Computed | None) -> str:
    if isinstance(value, Computed) and value.paths:
        return f"The payload's field {value.name}" if value.name else "The payload"
    if value is None or isinstance(value, Computed):
        return _ASK
    return value if isinstance(value, str) else number(math.ceil(value))


def _read(value: str | float | Computed | None, payload: bytes) -> object:
    return value.read(payload) if isinstance(value, Computed) else value
