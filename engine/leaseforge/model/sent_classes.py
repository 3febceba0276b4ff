"""Notes the subclasses in the payload of a job by name, so that its worker can refuse one that would lose its class.

The sender does not know the task's annotations. The note is part of the job's context, because a task may take the
whole payload. It has a digest of the payload, which a retry or an edit can replace.
"""

import json
import marshal
from collections.abc import Iterable
from hashlib import sha256
from itertools import islice
from typing import Any

import msgspec

from leaseforge.model.carried import CLASSES, read_context
from leaseforge.model.job_request import NewJob
from leaseforge.values.annotations import Path, without_type_arguments
from leaseforge.values.payloads import SIMPLE_TYPES
from leaseforge.values.round_trip import find_part, find_record_bases, format_path, list_parts
from leaseforge.values.stored_classes import MAX_PARTS, MAX_PARTS_OF_CLASS, StoredClass, short_name

_SMALL_BYTES = 4096
_MANY_ITEMS = 100
_SAMPLE_ITEMS = 10
"""A long list counts as plain JSON if its first items are. A full search would cost more than the encoding."""


class _Note(msgspec.Struct):
    digest: str
    parts: list[StoredClass]


def note_subclasses(job: NewJob, payload: object) -> None:
    """Adds the note to the context of a job, if its payload has an object with a base class."""
    if len(job.payload) <= _SMALL_BYTES and _is_plain(payload):
        return
    if parts := _find_subclasses(payload):
        note = msgspec.to_builtins(_Note(_digest(job.payload), parts))
        job.context = json.dumps(read_context(job.context) | {CLASSES: note}, separators=(",", ":"))


def find_lost_subclass(context: str, payload: bytes, decoded: object) -> str:
    """Says which part of a decoded payload has become a base class of what was sent. Returns '' if none has."""
    if CLASSES not in context:
        return ""
    try:
        note = msgspec.convert(read_context(context).get(CLASSES), _Note)
    except msgspec.ValidationError:  # missing or damaged
        return ""
    for part in note.parts if note.digest == _digest(payload) else ():
        if base := part.find_base([type(find_part(decoded, part.path))]):
            change = f"the {short_name(part.name)} in {format_path('payload', part.path)} would arrive as {base}"
            return f"{change}. Name its own class in the annotation and retry the job, or send a dictionary"
    return ""


def _find_subclasses(payload: object) -> list[StoredClass]:
    places: dict[type, dict[tuple[object, ...], Path]] = {}
    pending: list[tuple[Path, Any]] = [((), payload)]
    seen = set()
    for path, value in pending:
        if _counts_as_plain(value):
            continue
        if find_record_bases(without_type_arguments(type(value))):
            paths = places.setdefault(type(value), {})
            if len(paths) < MAX_PARTS_OF_CLASS:  # one item of a list stands for all
                paths.setdefault(tuple(key for key in path if not isinstance(key, int)), path)
        if id(value) not in seen:  # a field that a model excludes from JSON can lead back to it
            seen.add(id(value))
            pending += [((*path, key), part) for key, part in list_parts(value) if type(part) not in SIMPLE_TYPES]
    return [StoredClass.of(cls, path) for cls, paths in places.items() for path in paths.values()][:MAX_PARTS]


def _counts_as_plain(value: Any) -> bool:
    if type(value) not in (list, dict):
        return False
    if len(value) > _MANY_ITEMS:
        items: Iterable[object] = value.values() if type(value) is dict else value
        return _is_plain(list(islice(items, _SAMPLE_ITEMS)))
    return type(value) is list and _is_plain(value)


def _is_plain(value: Any) -> bool:
    """`marshal` takes only Python's basic types, and is many times faster than a search."""
    try:
        marshal.dumps(value, 2)
    except ValueError:
        return False
    return True


def _digest(payload: bytes) -> str:
    return sha256(payload).hexdigest()[:12]
