"""The values that a job emits, and the events in which readers get them."""

import json
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Literal

from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.values.json_depth import check_json_depth

MAX_VALUE_BYTES = 64 * 1024
MAX_STREAM_BYTES = 1024 * 1024
"""The newest output that a worker buffers for a job. write_stream.lua keeps as much."""

_encode = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode


@dataclass(frozen=True, slots=True)
class StreamEvent:
    """One event of a job's stream."""

    id: str
    """Pass it as `after` to continue behind this event."""
    kind: Literal["start", "value", "gap", "end"]
    """`start`: discard the earlier values of this part. `gap`: values are missing, so discard all earlier ones."""
    part: str = ""
    """The name of the step that emits, or "" outside steps. After the n-th `Continue` it begins with `n/`."""
    value: Any = None
    """The emitted value. For `end`, the job's state: completed, dead or cancelled."""


def assemble_parts(events: Iterable[StreamEvent]) -> dict[str, list[Any]]:
    """Returns the values that still hold, by part. A part has the place of its first value, also after a retry."""
    parts: dict[str, list[Any]] = {}
    for event in events:
        if event.kind == "value":
            parts.setdefault(event.part, []).append(event.value)
        elif event.kind == "start" and event.part in parts:
            parts[event.part] = []
        elif event.kind == "gap":
            parts.clear()
    return {part: values for part, values in parts.items() if values}


def encode_emitted(value: object) -> bytes:
    """Returns the JSON of an emitted value. Raises BadInput."""
    try:
        encoded = _encode(value).encode()
    except UnicodeEncodeError:
        raise BadInput([FieldProblem("value", "has half of a character, a lone surrogate")]) from None
    except (TypeError, ValueError, RecursionError) as error:
        raise BadInput([FieldProblem("value", f"must be plain JSON: {error}")]) from None
    if len(encoded) > MAX_VALUE_BYTES:
        problem = f"has {len(encoded):,} bytes as JSON, and the limit is {MAX_VALUE_BYTES:,}: emit it in pieces"
        raise BadInput([FieldProblem("value", problem)])
    check_json_depth(encoded, "value")
    return encoded


def encode_event(step: str, value: bytes | None = None) -> bytes:
    """Returns the stored form of a value, or without one, of the start of a part."""
    name = _encode(step).encode()
    return b"[%b]" % name if value is None else b"[%b,%b]" % (name, value)


def name_part(step: str, continuations: int) -> str:
    """Returns the part of a step, or of "", in a job that has returned `Continue` this often."""
    return f"{continuations}/{step}" if continuations else step
