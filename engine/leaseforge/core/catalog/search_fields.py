"""Search fields: the payload fields that tasks declare with `@task(search=[...])`.

A producer stores each value as a tag, such as `order:4711`. Workers publish the fields of their tasks, so that
producers without the task's code derive the same tags.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime

import msgspec

from leaseforge.common.redaction import is_secret
from leaseforge.common.warn import warn_once
from leaseforge.model import limits
from leaseforge.model.job_request import NewJob
from leaseforge.model.keys import SYSTEM
from leaseforge.model.query import RESERVED_NAMES, WORD, JobQuery
from leaseforge.store.call import Call, Plan, fixed_key, read_key_call, script_call
from leaseforge.values.payloads import to_plain

FieldsByType = Mapping[str, Sequence[str]]
_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_-]{0,23}")
"""Short enough that a name and a UUID fit into one tag."""
_decode_object = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode
_UNREADABLE = (msgspec.MsgspecError, ValueError, RecursionError)
_TOO_MANY = f"A job keeps {limits.MAX_SEARCH_TAGS} values. Search by a field with fewer, or split the job"
_TOO_LONG = f"It must be printable, and `name:value` must fit {limits.MAX_TAG_BYTES} bytes. Search by a shorter id"


@dataclass(frozen=True, slots=True)
class SearchField:
    """A field that the task of a job type declares. Jobs enqueued before `since` may not have it."""

    name: str
    type: str
    since: datetime
    position: int


def check_search_fields(names: object) -> tuple[str, ...]:
    """Returns the option `search` of a task as a tuple. The text of a ValueError continues "task 'name' ..."."""
    if not isinstance(names, list | tuple) or len(names) > limits.MAX_SEARCH_TAGS:
        raise ValueError(f'needs a list of up to {limits.MAX_SEARCH_TAGS} search fields, such as search=["order"]')
    names = [to_plain(name) for name in names]
    for name in names:
        if not isinstance(name, str) or not _NAME.fullmatch(name):
            raise ValueError(f"cannot search by {name!r}: name a top-level field, with up to 24 of A-Z a-z 0-9 _ -")
        if name in RESERVED_NAMES:
            raise ValueError(f"cannot search by {name!r}: queries reserve this name. Rename the field or use a tag")
        if is_secret(name, "value"):
            raise ValueError(f"cannot search by {name!r}: it looks like a secret, and a search would confirm guesses")
    return tuple(dict.fromkeys(names))


def list_search_fields() -> Call[list[SearchField]]:
    """The fields that workers have published, sorted by name and job type."""

    def read(raw: Sequence[bytes]) -> list[SearchField]:
        return sorted(_read_fields(raw), key=lambda field: (field.name, field.type))

    return read_key_call("ZRANGE", fixed_key(SYSTEM, "fields"), 0, -1, "WITHSCORES", read=read)


def read_declared_fields(query: JobQuery) -> Plan[tuple[str, ...]]:
    """The names of the published fields. Only a query with a word needs them; any other gets none."""
    if all(term.name != WORD for term in query.terms):
        return ()
    return tuple(dict.fromkeys(field.name for field in (yield from list_search_fields())))


def publish_search_fields(fields: FieldsByType) -> Call[int]:
    """Replaces the fields of these job types. Returns the number of fields of all types."""
    rest = [word for job_type, names in fields.items() for word in (job_type, " ".join(names))]
    args = (("limit", limits.MAX_PUBLISHED_SEARCH_FIELDS),)
    return script_call("publish_search_fields", SYSTEM, args, _read_field_count, rest)


def _read_field_count(count: int) -> int:
    if count >= limits.MAX_PUBLISHED_SEARCH_FIELDS:
        limit = f"Tasks have reached the limit of {limits.MAX_PUBLISHED_SEARCH_FIELDS:,} search fields"
        warn_once(f"{limit}, so jobs that are enqueued by name may lack the oldest ones. Remove some from `search`")
    return count


def read_fields_by_type(raw: Sequence[bytes]) -> FieldsByType:
    """Converts the members and scores of the key `search-fields`. The names are in declared order."""
    fields: dict[str, list[str]] = {}
    for field in sorted(_read_fields(raw), key=lambda field: field.position):
        fields.setdefault(field.type, []).append(field.name)
    return fields


def _read_fields(raw: Sequence[bytes]) -> Iterator[SearchField]:
    for entry, score in zip(raw[::2], raw[1::2], strict=True):
        name, _, job_type = entry.decode(errors="replace").partition(" ")
        with suppress(ValueError, OverflowError, OSError):  # a damaged score must not stop new jobs
            ms, position = divmod(round(float(score) * 10), 10)
            yield SearchField(name, job_type, datetime.fromtimestamp(ms / 1000, UTC), position)


def with_search_tags(job: NewJob, fields: FieldsByType) -> NewJob:
    """Adds the tags to a job that was created by name. A job created by its task already has them."""
    if job.search or job.task is not None or not fields.get(job.type):
        return job
    return replace(job, search=search_tags(job.full_payload or job.payload, fields[job.type]))


def search_tags(payload: bytes, names: Sequence[str]) -> tuple[str, ...]:
    """Returns up to 8 tags `name:value` for these fields of a JSON object. A list gives one tag for each item.

    Values that cannot be a tag are left out: a search field never makes an enqueue fail. A warning says so.
    """
    if not names:
        return ()
    try:
        fields = _decode_object(payload)
    except _UNREADABLE:
        return ()
    # First values come before second values, so that a long list does not displace the other fields.
    ranked = sorted(
        (item for name in names if name in fields for item in enumerate(_tags(name, fields[name]))),
        key=lambda item: item[0],
    )
    tags = tuple(dict.fromkeys(tag for _, tag in ranked))
    if len(tags) > limits.MAX_SEARCH_TAGS:
        _warn_of_missing_value(tags[-1].partition(":")[0], _TOO_MANY)
    return tags[: limits.MAX_SEARCH_TAGS]


def _tags(name: str, raw: msgspec.Raw) -> Iterator[str]:
    with suppress(*_UNREADABLE):
        value = msgspec.json.decode(raw)
        items = value if isinstance(value, list) else [value]
        if len(items) > limits.MAX_SEARCH_TAGS:
            _warn_of_missing_value(name, _TOO_MANY)
        for item in items[: limits.MAX_SEARCH_TAGS]:
            if isinstance(item, dict | list):
                _warn_of_missing_value(name, "It must be a string, a number or a boolean. Pass an id beside it")
            elif item is not None and item != "":
                # Some languages write 12.0 as 12. Both must give the same tag.
                text = item if isinstance(item, str) else str(item).lower().removesuffix(".0")
                tag = f"{name}:{text}"
                if len(tag.encode()) <= limits.MAX_TAG_BYTES and tag.isprintable():
                    yield tag
                else:
                    _warn_of_missing_value(name, _TOO_LONG)


def _warn_of_missing_value(name: str, reason: str) -> None:
    warn_once(f"Searches do not find a job by a value of its field {name!r}. {reason}")
