"""Repairs a queue's search index and type counts after another program has changed its keys."""

from collections import Counter
from dataclasses import dataclass
from typing import Any

from leaseforge.model.keys import queue_key
from leaseforge.model.states import JobState
from leaseforge.store.call import Call, Plan, script_call

PAGE_SIZE = 500


@dataclass(frozen=True, slots=True)
class Reindexed:
    """The number of jobs read, and the states that keep their old counts because the queue changed meanwhile."""

    jobs: int
    uncounted: tuple[JobState, ...]


def reindex_queue(queue: str) -> Plan[Reindexed]:
    """Writes index entries and type counts from the job records. Changes no job and is safe while workers run."""
    jobs = 0
    uncounted = []
    found: Counter[bytes] = Counter()
    sizes: dict[bytes, int] = {}
    for state in JobState:
        progress = b""
        while True:
            progress, indexed, is_counted, indexes = yield from reindex_call(queue, state, progress)
            jobs += indexed
            for name, entries, size in indexes:
                found[name] += entries
                sizes[name] = size
            if not progress:
                break
        if not is_counted:
            uncounted.append(state)
    for name, size in sizes.items():
        if size > found[name]:
            yield from prune_index(queue, name.decode(errors="replace"))
    return Reindexed(jobs, tuple(uncounted))


def reindex_call(queue: str, state: JobState, progress: bytes = b"", *, limit: int | None = None) -> Call[list[Any]]:
    """Indexes one page of a state. The header of reindex_jobs.lua describes the reply."""
    args = (("state", state.value), ("progress", progress), ("limit", limit or PAGE_SIZE))
    return script_call("reindex_jobs", queue, args, list, set=queue_key(queue, state))


def prune_index(queue: str, name: str) -> Plan[None]:
    """Removes the entries of an index, such as `tag:vip`, whose jobs do not exist."""
    cursor = b"0"
    while True:
        cursor = yield from script_call(
            "prune_index",
            queue,
            (("cursor", cursor), ("limit", PAGE_SIZE)),
            bytes,
            set=queue_key(queue, f"index:{name}"),
        )
        if cursor == b"0":
            return
