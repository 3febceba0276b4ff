"""Writes jobs as CSV (RFC 4180) or JSON Lines, with masked secrets unless the file is for an import.

Spreadsheets run cells that start with `=`, `+`, `-` or `@`, so such text gets a leading apostrophe. Some locales split
cells at `;` even inside quotes, so the same applies after `;` and line ends.

Excel needs a byte order mark to read UTF-8, and semicolons in regions that write decimal commas.
"""

import codecs
import csv
import io
import re
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from datetime import datetime
from enum import StrEnum
from functools import partial
from typing import Any, Literal

import msgspec

from leaseforge.features.search.export import export_jobs
from leaseforge.model.jobs import Job
from leaseforge.model.query import JobQuery
from leaseforge.store.async_store import Store
from leaseforge_console.formatting.filters import iso
from leaseforge_console.jobs.export_limits import SessionEnded, while_signed_in
from leaseforge_control.jobs.exported_job import export_options
from leaseforge_control.jobs.offload import content_size, run_sized
from leaseforge_control.masking import MaskedText, has_secret, masked_tag, shown

MAX_JOBS = 100_000
MAX_JOBS_WITH_PAYLOADS = 10_000
MAX_COUNT_S = 10.0
"""Browsers and proxies give up on a dialog after a minute."""

_SIGNS = "=+-@\uff1d\uff0b\uff0d\uff20"
_FORMULA = tuple(f"{_SIGNS}\t\r")
_NEW_CELL = {
    separator: re.compile(rf"([{others}\t\r\n][ \"]*)(?=[{re.escape(_SIGNS)}])")
    for separator, others in ((",", ";"), (";", ";,"))
}
_EXCEL_CELL_LENGTH = 32_767
Excel = Literal["commas", "semicolons"]
Value = str | int | list[str] | bool | msgspec.Raw | None
Writer = Callable[[Mapping[str, Value]], bytes]


class Format(StrEnum):
    """The file extension."""

    CSV = "csv"
    JSONL = "jsonl"


MEDIA_TYPES: Mapping[Format, str] = {
    Format.CSV: "text/csv",
    Format.JSONL: "application/x-ndjson",
}

COLUMNS: Mapping[str, Callable[[Job], Value]] = {
    "id": lambda job: job.id,
    "queue": lambda job: job.queue,
    "type": lambda job: job.type,
    "state": lambda job: job.state.value,
    "priority": lambda job: job.priority,
    "attempts": lambda job: job.attempts,
    "failures": lambda job: job.failures,
    "recoveries": lambda job: job.recoveries,
    "replays": lambda job: job.replays,
    "created_at": lambda job: _instant(job.created_at),
    "scheduled_at": lambda job: _instant(job.scheduled_at),
    "due_at": lambda job: _instant(job.due_at),
    "started_at": lambda job: _instant(job.started_at),
    "finished_at": lambda job: _instant(job.finished_at),
    "worker": lambda job: job.worker,
    "created_by": lambda job: job.created_by,
    "tags": lambda job: list(map(masked_tag, job.tags)),
    "reason": lambda job: job.reason,
    "error_kind": lambda job: job.error.kind if job.error else None,
    "error_message": lambda job: job.error.message if job.error else None,
}
CONTENTS = ("content_type", "payload", "payload_base64", "payload_masked", "result", "result_base64", "result_masked")


def max_jobs(*, with_content: bool) -> int:
    """Returns the number of jobs after which a file is cut."""
    return MAX_JOBS_WITH_PAYLOADS if with_content else MAX_JOBS


async def count_masked(store: Store, query: JobQuery) -> tuple[int, int, bool]:
    """Counts the jobs of a file with payloads, and those of them that cannot be imported if it is masked.

    The last value is False if the count took too long, and covers only the first jobs.
    """
    exported = masked = 0
    deadline = time.monotonic() + MAX_COUNT_S
    async for jobs in export_jobs(store, query, with_content=True, limit=MAX_JOBS_WITH_PAYLOADS):
        for job in jobs[: MAX_JOBS_WITH_PAYLOADS - exported]:
            if exported and time.monotonic() > deadline:
                return exported, masked, False
            exported += 1
            masked += await run_sized(len(job.payload or b""), _is_masked, job)
    return exported, masked, True


def _is_masked(job: Job) -> bool:
    return shown(job.payload, job.content_type).is_masked or any(map(has_secret, job.tags))


async def write_file(
    store: Store,
    query: JobQuery,
    *,
    format: Format,
    with_content: bool,
    has_ended: Callable[[], Awaitable[bool]],
    with_secrets: bool = False,
    excel: Excel | None = None,
) -> AsyncIterator[bytes]:
    """Yields the file in chunks. If it is incomplete, its last line says why.

    `with_secrets` leaves payloads and tags unmasked. Results stay masked, because an import ignores them.
    """
    write: Writer = partial(_csv_line, excel=excel) if format is Format.CSV else _json_line
    limit = max_jobs(with_content=with_content)
    names = [*COLUMNS, *(CONTENTS if with_content else ())]
    if format is Format.CSV:
        yield (codecs.BOM_UTF8 if excel else b"") + write({name: name for name in names})
    written = 0
    try:
        async for jobs in while_signed_in(export_jobs(store, query, with_content=with_content, limit=limit), has_ended):
            fitting = jobs[: limit - written]
            written += len(fitting)
            if not with_content:
                yield b"".join([write(_values(job, format)) for job in fitting])
            else:
                for job in fitting:
                    yield await run_sized(
                        content_size(job), _line_with_content, job, format, write, reveal=with_secrets
                    )
            if len(fitting) < len(jobs):
                yield _truncation_line(names, limit, format, write, "there are more")
                return
    except SessionEnded:
        yield _truncation_line(names, written, format, write, "your session has ended")


def _values(job: Job, format: Format) -> dict[str, Value]:
    values = {name: read(job) for name, read in COLUMNS.items()}
    return values | export_options(job) if format is Format.JSONL else values


def _line_with_content(job: Job, format: Format, write: Writer, *, reveal: bool) -> bytes:
    values = _values(job, format) | _contents(job, reveal=reveal)
    if reveal:
        values["tags"] = list(job.tags)
    if job.payload is None and format is Format.JSONL:
        del values["payload"]  # an import must not take a lost payload for null
    return write(values)


def _contents(job: Job, *, reveal: bool) -> dict[str, Value]:
    payload, result = shown(job.payload, job.content_type, reveal=reveal), shown(job.result)
    return {"content_type": job.content_type, **_content("payload", payload), **_content("result", result)}


def _content(name: str, content: MaskedText) -> dict[str, Value]:
    return {
        # Producers may send indented JSON.
        name: None if content.json is None else msgspec.Raw(msgspec.json.format(content.json, indent=-1)),
        f"{name}_base64": content.base64,
        f"{name}_masked": content.is_masked,
    }


def _truncation_line(names: list[str], written: int, format: Format, write: Writer, reason: str) -> bytes:
    message = f"CUT: only the first {written:,} jobs are in this file; {reason}"
    if format is Format.CSV:
        return write(dict.fromkeys(names) | {names[0]: message})
    return msgspec.json.encode({"cut": {"jobs": written, "message": message}}) + b"\n"


def _json_line(values: Mapping[str, Any]) -> bytes:
    return msgspec.json.encode(values) + b"\n"


def _csv_line(values: Mapping[str, Any], *, excel: Excel | None) -> bytes:
    separator = ";" if excel == "semicolons" else ","
    cells = [_cell(value, separator) for value in values.values()]
    text = io.StringIO(newline="")
    csv.writer(text, delimiter=separator).writerow(map(_fit_excel_cell, cells) if excel else cells)
    return text.getvalue().encode("utf-8", "replace")


def _fit_excel_cell(cell: str | int) -> str | int:
    """Cuts a long text, which Excel would continue in the next row. Excel counts UTF-16 units."""
    if isinstance(cell, int) or len(units := cell.encode("utf-16-le", "replace")) <= 2 * _EXCEL_CELL_LENGTH:
        return cell
    return units[: 2 * _EXCEL_CELL_LENGTH - 2].decode("utf-16-le", "ignore") + "\N{HORIZONTAL ELLIPSIS}"


def _cell(value: Value, separator: str) -> str | int:
    match value:
        case None:
            return ""
        case bool():
            return "true" if value else "false"
        case int():
            return value
        case msgspec.Raw():
            return escape_formulas(bytes(value).decode(), separator)
        case list():
            return escape_formulas(", ".join(value), separator)
        case _:
            return escape_formulas(value, separator)


def escape_formulas(text: str, separator: str) -> str:
    """Keeps spreadsheets from reading the text as a formula."""
    text = _NEW_CELL[separator].sub(r"\1'", text)
    return f"'{text}" if text.lstrip(" ").startswith(_FORMULA) else text


def _instant(moment: datetime | None) -> str | None:
    return None if moment is None else iso(moment)
