"""When each release of the application first ran, and when it returned in a rollback. Workers report their release."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from datetime import datetime
from typing import Any, NamedTuple

from leaseforge.features.workers.model import WorkerInfo, WorkerState
from leaseforge.model.keys import SYSTEM
from leaseforge.model.records import datetime_or_epoch, int_or_zero, read_fields
from leaseforge.store.call import Arg, Call, Plan, fixed_key, read_key_call, script_call


class Release(NamedTuple):
    """A release and the start of its first worker."""

    at: datetime
    name: str


class Deploy(NamedTuple):
    """The first start of a release, or its return after another one."""

    at: datetime
    name: str
    is_rollback: bool = False


def record_releases(releases: Iterable[Release]) -> Call[int]:
    """Stores releases. A known release keeps its earliest time."""
    rest: list[Arg] = []
    for at, name in releases:
        rest += (name, round(at.timestamp() * 1000))
    return script_call("record_releases", SYSTEM, (), int, rest)


def record_rollbacks(workers: Iterable[WorkerInfo]) -> Call[int]:
    """Stores the release of each queue whose workers all have the same one. Call `record_releases` first.

    It goes by queue, so that applications with their own releases can share an installation.
    """
    by_queue: defaultdict[str, list[WorkerInfo]] = defaultdict(list)
    for worker in workers:
        for queue in worker.queues if worker.state is not WorkerState.LOST else ():
            by_queue[queue].append(worker)
    rest: list[Arg] = []
    for queue, serving in by_queue.items():
        first = min(serving, key=lambda worker: worker.started_ms)
        if first.release and all(worker.release == first.release for worker in serving):
            rest += (queue, first.release, first.started_ms)
    return script_call("record_rollbacks", SYSTEM, (), int, rest)


def list_releases() -> Call[list[Release]]:
    """The latest 500 releases, oldest first."""
    return _read_starts("releases")


def list_deploys() -> Plan[list[Deploy]]:
    """The latest 500 releases and 100 rollbacks, oldest first."""
    deploys = [Deploy(at, name) for at, name in (yield from list_releases())]
    for at, entry in (yield from _read_starts("rollbacks")):
        deploys.append(Deploy(at, entry.partition(" ")[2], is_rollback=True))
    return sorted(deploys)


def _read_starts(key: str) -> Call[list[Release]]:
    def read(raw: Sequence[Any]) -> list[Release]:
        return [Release(datetime_or_epoch(int_or_zero(ms)), name) for name, ms in read_fields(raw).items()]

    return read_key_call("ZRANGE", fixed_key(SYSTEM, key), -500, -1, "WITHSCORES", read=read)
