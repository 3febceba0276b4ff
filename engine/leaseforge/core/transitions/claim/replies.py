"""Reads the jobs in the reply of a claim."""

from collections.abc import Callable, Sequence
from functools import lru_cache, partial
from typing import Any

import msgspec

from leaseforge.model.claim import Claim
from leaseforge.model.job_request import AttemptLimits
from leaseforge.model.records import int_or_zero, read_members, read_tags

_FIXED_COLUMNS = 7
"""Number of columns that every job has. A list of names and values follows if it has optional fields."""
_read_text = partial(bytes.decode, errors="replace")
_OPTIONAL_FIELDS: dict[bytes, tuple[str, Callable[[bytes], Any]]] = {
    b"content_type": ("content_type", _read_text),
    b"failures": ("failures", int_or_zero),
    b"recoveries": ("recoveries", int_or_zero),
    b"replays": ("replays", int_or_zero),
    b"priority": ("priority", int_or_zero),
    b"options": ("options", lru_cache(256)(AttemptLimits.decode)),
    b"tags": ("tags", read_tags),
    b"traceparent": ("traceparent", _read_text),
    b"tracestate": ("tracestate", _read_text),
    b"root": ("root", _read_text),
    b"batch": ("batch", _read_text),
    b"batch_queue": ("batch_queue", _read_text),
    b"scheduled_at": ("scheduled_at_ms", lambda raw: int_or_zero(raw) or None),
    b"members": ("members", read_members),
    b"reply_as": ("is_child", bool),
    b"step": ("has_steps", bool),
    b"stream": ("has_stream", bool),
    b"edited": ("is_edited", bool),
    b"deferred_at": ("deferred_at_ms", lambda raw: int_or_zero(raw) or None),
    b"failure": ("failure", _read_text),
    b"key_limit": ("has_key_limit", bool),
    b"expires_in": ("expires_in_ms", int_or_zero),
}
"""For each optional field of lib/claim_reply.lua: the attribute of `Claim`, and the function that reads its value."""


def read_claim(queue: str, row: Sequence[Any]) -> Claim:
    """Reads one job of a claim's reply. Damaged fields count as unset, so that they do not block the whole claim."""
    job_id, token, attempt, payload, job_type, created_at, ready_at = row[:_FIXED_COLUMNS]
    created_at_ms = int_or_zero(created_at)
    claim = Claim(
        job_id.decode("utf-8", "replace"),
        queue,
        token.decode(),
        int(token.partition(b".")[0]),
        job_type.decode("utf-8", "replace") if job_type else "",
        payload,
        int(attempt),
        created_at_ms,
        created_at_ms if ready_at == created_at else int_or_zero(ready_at),
    )
    return msgspec.structs.replace(claim, **_read_optional(row[-1])) if len(row) > _FIXED_COLUMNS else claim


def _read_optional(flat: Sequence[bytes]) -> dict[str, Any]:
    values, pieces = {}, {}
    for i in range(0, len(flat), 2):
        if flat[i].startswith(b"context"):
            pieces[int(flat[i].removeprefix(b"context"))] = flat[i + 1]
        elif flat[i + 1]:
            attribute, read = _OPTIONAL_FIELDS[flat[i]]
            values[attribute] = read(flat[i + 1])
    if pieces:
        values["context"] = _read_text(b"".join(pieces[number] for number in sorted(pieces)))
    return values
