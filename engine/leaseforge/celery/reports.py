"""Stores what `AsyncResult` shows besides the result: a task's state, and the arguments of its exception."""

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

import leaseforge
from leaseforge.celery.serialization import add_meta, take_meta
from leaseforge.model.limits import LARGE_VALUE_BYTES, MAX_ERROR_ARGS_BYTES
from leaseforge.tasks.current import run_state
from leaseforge.values.payloads import decode_result, encode_json

_ERROR_LINE = "arguments of the error: "


@dataclass(frozen=True, slots=True)
class Dropped:
    """Stands for a meta that is not stored."""

    reason: str


def report_state(ctx: leaseforge.Context, state: str, meta: object) -> None:
    """Stores a state, and shows `current` of `total` as progress. Raises EncodeError."""
    stored = encode_json(add_meta({"state": state, "meta": repr(meta) if isinstance(meta, BaseException) else meta}))
    if len(stored) > LARGE_VALUE_BYTES:  # as with a result, only the caller that wants the value fails
        stored = encode_json(add_meta({"state": state}, dropped=f"it is larger than {LARGE_VALUE_BYTES // 1024} KiB"))
    run_state(ctx).report_value("task_state", stored)
    match meta:
        case {"current": int(current) | float(current), "total": int(total) | float(total)} if 0 <= current <= total:
            ctx.progress(100 * current / total if total else 0, state)


def read_state(stored: bytes) -> tuple[str, Any]:
    """Returns the state and the meta from `report_state`. The meta is a `Dropped` if it is not stored."""
    fields, own = _read(stored)
    return str(fields.get("state")), Dropped(own["dropped"]) if "dropped" in own else fields.get("meta")


def report_error_arguments(ctx: leaseforge.Context, error: BaseException) -> None:
    """Stores the arguments of an exception, unless its message has them all."""
    with suppress(Exception):  # they need not be JSON, and the class may override anything
        # The `args` of an OSError lack its file names.
        args = error.__reduce__()[1] if isinstance(error, OSError) else error.args
        stored = encode_json(add_meta({"value": args}))
        if args and args != (str(error),) and len(stored) <= MAX_ERROR_ARGS_BYTES:
            run_state(ctx).report_value("error_args", stored)


def read_error_arguments(stored: bytes) -> list[Any] | None:
    """Returns the arguments from `report_error_arguments`."""
    args = _read(stored)[0].get("value")
    return args if isinstance(args, list) else None


def find_logged_arguments(lines: Iterable[str]) -> bytes:
    """A record without `error_args` may have them in a line of its log."""
    return next((line.removeprefix(_ERROR_LINE).encode() for line in lines if line.startswith(_ERROR_LINE)), b"")


def _read(stored: bytes) -> tuple[dict[str, Any], dict[str, Any]]:
    fields = decode_result(stored)
    return (fields, take_meta(fields)) if isinstance(fields, dict) else ({}, {})
