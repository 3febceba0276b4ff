"""Writes to the job's log what `AsyncResult` shows besides the result: states, and the arguments of an exception."""

from contextlib import suppress
from typing import Any

import leaseforge
from leaseforge.celery.serialization import add_meta, take_meta
from leaseforge.celery.settings import logger
from leaseforge.model.limits import MAX_LOG_LINE_BYTES
from leaseforge.model.payloads import decode_result, encode_json

# lib/details.lua keeps the lines that start with these texts when Redis is short of memory.
_STATE_LINE = "state: "
_ERROR_LINE = "arguments of the error: "


def report_state(ctx: leaseforge.Context, state: str, meta: object) -> None:
    """Writes a state, and shows `current` of `total` as progress. Raises EncodeError."""
    start = f"{_STATE_LINE}{state} "
    if not _write(ctx, start, repr(meta) if isinstance(meta, BaseException) else meta):
        logger.warning("results do not show the meta of the state %s: the limit is %s bytes", state, MAX_LOG_LINE_BYTES)
        ctx.log(start + "{}")
    match meta:
        case {"current": int(current) | float(current), "total": int(total) | float(total)} if 0 <= current <= total:
            ctx.progress(100 * current / total if total else 0, state)


def read_state(line: str) -> tuple[str, Any] | None:
    """Returns the state and the meta of a line from `report_state`, or None for another line."""
    if not line.startswith(_STATE_LINE):
        return None
    state, _, text = line.removeprefix(_STATE_LINE).partition(" {")
    return state, _read("{" + text)


def report_error_arguments(ctx: leaseforge.Context, error: BaseException) -> None:
    """Writes the arguments of an exception, unless its message has them all."""
    with suppress(Exception):  # they need not be JSON, and the class may override anything
        # The `args` of an OSError lack its file names.
        args = error.__reduce__()[1] if isinstance(error, OSError) else error.args
        if args and args != (str(error),):
            _write(ctx, _ERROR_LINE, args)


def read_error_arguments(line: str) -> list[Any] | None:
    """Returns the arguments of a line from `report_error_arguments`, or None for another line."""
    args = _read(line.removeprefix(_ERROR_LINE)) if line.startswith(_ERROR_LINE) else None
    return args if isinstance(args, list) else None


def _write(ctx: leaseforge.Context, start: str, value: object) -> bool:
    """Returns False if the line would be too long."""
    line = start.encode() + encode_json(add_meta({"value": value}))
    if fits := len(line) <= MAX_LOG_LINE_BYTES:
        ctx.log(line.decode())
    return fits


def _read(text: str) -> Any:
    fields = decode_result(text.encode())
    if not isinstance(fields, dict):  # the log has masked a secret
        return None
    take_meta(fields)
    return fields.get("value")
