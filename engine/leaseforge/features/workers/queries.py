"""Reads workers: one, a page or all."""

from collections.abc import Sequence
from contextlib import suppress
from typing import Any

import msgspec
from msgspec.structs import asdict, replace

from leaseforge.core.queries.jobs import Page, check_page
from leaseforge.features.workers.model import Command, WorkerInfo, WorkerReport, WorkerState, is_worker_id
from leaseforge.model import limits
from leaseforge.model.errors import WorkerNotFound
from leaseforge.model.keys import SYSTEM, worker_command_key, worker_key
from leaseforge.model.records import datetime_or_epoch
from leaseforge.store.call import Call, Plan, script_call


def list_workers(*, offset: int = 0, limit: int = limits.MAX_PAGE) -> Plan[Page[WorkerInfo]]:
    """One page of the workers, the last seen first. Lost workers stay in the list for a while."""
    check_page(offset, limit)
    return (yield from _page_call(offset, limit))


def _page_call(offset: int, limit: int) -> Call[Page[WorkerInfo]]:
    def read(raw: Sequence[Any]) -> Page[WorkerInfo]:
        now = int(raw[0])
        items = tuple(info for row in raw[2] if (info := _worker(now, *row)) is not None)
        return Page(items, raw[1], offset, limit)

    return script_call("read_workers", SYSTEM, (("offset", offset), ("limit", limit)), read)


def list_all_workers() -> Plan[list[WorkerInfo]]:
    """Up to 1,000 workers, the last seen first."""
    # One call, because a worker that reports between two pages moves to a page that was already read.
    return list((yield from _page_call(0, limits.MAX_WORKERS)).items)


def get_worker(worker_id: str) -> Plan[WorkerInfo]:
    """One worker. Raises WorkerNotFound."""
    if is_worker_id(worker_id):
        info = yield from _worker_call(worker_id)
        if info is not None:
            return info
    raise WorkerNotFound(worker_id)


def _worker_call(worker_id: str) -> Call[WorkerInfo | None]:
    def read(raw: Sequence[Any]) -> WorkerInfo | None:
        info = _worker(int(raw[0]), worker_id.encode(), raw[1], raw[2]) if raw else None
        return info and replace(info, wanted=_pending_command(raw[3]))

    return script_call(
        "read_worker",
        SYSTEM,
        (("id", worker_id),),
        read,
        worker=worker_key(worker_id),
        command=worker_command_key(worker_id),
    )


def _worker(now: int, worker_id: bytes, seen: bytes, report: bytes | None) -> WorkerInfo | None:
    try:
        decoded = msgspec.msgpack.decode(report or b"", type=WorkerReport)
    except msgspec.MsgspecError, UnicodeDecodeError:
        return None
    last_seen_ms = int(float(seen))
    state = WorkerState.LOST if now - last_seen_ms > decoded.ttl_ms else decoded.state
    fields: dict[str, Any] = asdict(decoded) | {"id": worker_id.decode("utf-8", "replace"), "state": state}
    return WorkerInfo(**fields, last_seen_at=datetime_or_epoch(last_seen_ms))


def _pending_command(stored: bytes) -> Command | None:
    _, _, command = stored.decode("ascii", "replace").partition(" ")
    with suppress(ValueError):  # the worker ignores a damaged command too
        return Command(command)
    return None
