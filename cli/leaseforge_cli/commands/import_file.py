"""Reads the jobs of a JSON Lines export of any release, also after a person or a tool has edited it."""

from collections.abc import Callable, Iterable, Iterator
from datetime import UTC, datetime
from difflib import get_close_matches
from typing import Annotated

import msgspec

from leaseforge.common.text import truncate
from leaseforge.common.typed_text import trim
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.values.json_depth import MAX_JSON_DEPTH, describe_lone_surrogate
from leaseforge_cli.exit_codes import CommandFailed, ExitCode
from leaseforge_control.jobs.exported_job import ExportedJob

MAX_LINE_LENGTH = 16 * 1024 * 1024
"""Room for an exported job with the largest payload and result, also in Base64."""
_MAX_NAMES = 10
"""Unknown fields that the warnings for one line name."""


class _Status(msgspec.Struct, frozen=True):
    """The fields of an export that show whether a job has run, and what it waited for. Older ones lack `waits_for`."""

    state: str | None = None
    attempts: int | None = None
    replays: int | None = None
    scheduled_at: Annotated[datetime, msgspec.Meta(tz=True)] | None = None
    waits_for: str | msgspec.UnsetType | None = msgspec.UNSET


_KNOWN_FIELDS = frozenset(
    (
        *ExportedJob.__struct_fields__,
        *_Status.__struct_fields__,
        *("failures", "recoveries", "created_at", "started_at", "finished_at", "worker", "created_by"),
        *("reason", "error_kind", "error_message", "result", "result_base64", "result_masked"),
    )
)


def read_objects(lines: Iterable[str]) -> Iterator[tuple[int, str]]:
    """Yields the text of each JSON object, after the number of its first line. Raises CommandFailed.

    An object is one line, or it is indented, as `jq` writes it: from a line `{` to a line `}`.
    """
    numbered = enumerate(lines, 1)
    is_first = True
    for number, line in numbered:
        if not (text := trim(line)):
            continue
        if is_first and not text.startswith("{"):
            advice = 'export "JSON Lines with payloads"'
            raise CommandFailed(f"the file must have one JSON object on each line: {advice}", ExitCode.USAGE)
        is_first = False
        yield number, _join_indented(number, numbered) if text == "{" else text


def _join_indented(first: int, numbered: Iterator[tuple[int, str]]) -> str:
    parts, length = ["{"], 0
    for _, line in numbered:
        parts.append(line.strip())
        length += len(parts[-1]) + 1
        if length > MAX_LINE_LENGTH:
            raise CommandFailed(
                f"the job in line {first:,} is longer than {MAX_LINE_LENGTH:,} characters", ExitCode.USAGE
            )
        if line.rstrip() == "}":
            break
    text = "\n".join(parts)
    try:
        # The payload gets the bytes that it had in the export.
        return msgspec.json.format(text, indent=-1)
    except msgspec.DecodeError, RecursionError:
        return text  # `read_job` reports the error


def read_job(text: str, warn: Callable[[str], None]) -> ExportedJob | None:
    """Returns the job to send, or None for the last line of an incomplete export. Raises BadInput."""
    try:
        fields = msgspec.json.decode(text, type=dict[str, msgspec.Raw])
        if fields.keys() == {"cut"}:
            warn("the export is incomplete and ends here")
            return None
        for name in [name for name in fields if name not in _KNOWN_FIELDS][:_MAX_NAMES]:
            warn(_describe_unknown(name))
        used = {name: value for name, value in fields.items() if name in ExportedJob.__struct_fields__}
        # Tools that edit such files may write 3 as 3.0 or "3".
        job = msgspec.json.decode(msgspec.json.encode(used), type=ExportedJob, strict=False)
        status = msgspec.json.decode(text, type=_Status, strict=False)
    except RecursionError:
        raise BadInput([FieldProblem("JSON", f"is nested deeper than {MAX_JSON_DEPTH} levels")]) from None
    except msgspec.DecodeError as error:
        problem = describe_lone_surrogate(text.encode(errors="replace")) or str(error)
        raise BadInput([FieldProblem("not an exported job", problem)]) from error
    if job.expires_at and not is_future(job.expires_at):
        warn("the job has expired and will not run")
    # Without `has_steps`, any job that has run may have steps. A replay resets its attempts.
    has_steps = job.has_steps if "has_steps" in fields else bool(status.attempts or status.replays)
    return msgspec.structs.replace(job, due_at=_choose_start(job, status, warn), has_steps=has_steps)


def is_future(time: datetime | None) -> bool:
    """Returns whether there is a time, and it is later than now."""
    return time is not None and time > datetime.now(UTC)


def _describe_unknown(name: str) -> str:
    name = truncate(name, 100)
    similar = get_close_matches(name.strip().lower(), ExportedJob.__struct_fields__, n=1, cutoff=0.8)
    return f"the unknown field {name!r} is ignored" + (f"; did you mean {similar[0]!r}?" if similar else "")


def _choose_start(job: ExportedJob, status: _Status, warn: Callable[[str], None]) -> datetime | None:
    """Returns when the imported job is due. None is at once."""
    if status.waits_for == "batch":
        warn("the job does not wait for its batch any more")
        return job.due_at
    # A file can have the deadline of a step's wait, or the next check of a held job, as `due_at`.
    may_have_waited = status.waits_for is msgspec.UNSET and status.state == "scheduled" and (status.attempts or job.key)
    if may_have_waited and is_future(job.due_at) and job.due_at != status.scheduled_at:
        warn('the job runs at once, because due_at may be the deadline of a wait; to keep it, add "waits_for": null')
        return None
    if is_future(status.scheduled_at) and job.due_at != status.scheduled_at:
        if job.due_at is None and status.state in ("cancelled", "deleted") and not status.attempts:
            return status.scheduled_at
        warn("scheduled_at is ignored: due_at sets the start time")
    return job.due_at
