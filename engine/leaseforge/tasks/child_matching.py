"""Finds the child that belongs to each job of `map` or `call`, when a later attempt builds the jobs again.

A deploy may change every job of a list. So a wait also stores the *item* of each job: the values in which it differs
from the other jobs. Redis keeps the digests of jobs and items, so every release must compute the same ones.
"""

import inspect
import sys
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime, timedelta
from functools import cache
from hashlib import sha256
from itertools import takewhile
from typing import Any

import msgspec

from leaseforge.model import payloads
from leaseforge.model.jobs import NewJob
from leaseforge.model.steps import Child

_MAX_FIELDS = 200
"""With more fields, the whole payload is the item."""
_MAX_KEYS = 100
"""An object with more keys holds data, not fields, so it counts as one value."""
_MAX_CLOCK_AGE = timedelta(minutes=1)
"""A time this close to now counts as read from the clock."""
_Path = tuple[str, ...]


class _Items(msgspec.Struct, array_like=True):
    """The digest of the parent's module, the fields that tell the jobs apart, and the digest of each job's item."""

    code: str
    fields: list[_Path]
    digests: list[str]


_ITEMS = msgspec.json.Decoder(_Items)


def match_children(children: Sequence[Child], jobs: Sequence[NewJob], code: str) -> Sequence[Child | None]:
    """Returns the child of each job, or None. `code` is the digest of the parent's module."""
    if len(children) == len(jobs) == 1 and not children[0].items:  # the name identifies the job of `call`
        return children
    matches = match_equal_jobs(children, jobs)
    if all(matches) or not children:
        return matches
    items = _ITEMS.decode(children[0].items) if children[0].items else None
    if items is not None:
        taken = {child.id for child in matches if child}
        unused = [pair for pair in zip(children, items.digests, strict=True) if pair[0].id not in taken]
        digests = _digest_items(jobs, [_read_payload(job) for job in jobs], items.fields)
        by_item = _match_digests(unused, [digest for digest, match in zip(digests, matches, strict=True) if not match])
        matches = [match or next(by_item) for match in matches]
    # A stored map can lack `items`.
    is_rewritten = items is None or items.code != code
    return children if is_rewritten and not any(matches) and len(children) == len(jobs) else matches


def match_equal_jobs(children: Sequence[Child], jobs: Sequence[NewJob]) -> list[Child | None]:
    """Returns the child with the same type and payload for each job, or None."""
    return list(_match_digests([(child, child.digest) for child in children], digest_jobs(jobs, children)))


def _match_digests(children: Sequence[tuple[Child, str]], digests: Sequence[str]) -> Iterator[Child | None]:
    """Equal jobs take their children in order."""
    by_digest: dict[str, list[Child]] = {}
    for child, digest in children:
        by_digest.setdefault(digest, []).append(child)
    return (by_digest[digest].pop(0) if by_digest.get(digest) else None for digest in digests)


def digest_jobs(jobs: Sequence[NewJob], children: Sequence[Child]) -> list[str]:
    """Sets count in sorted order. A child that 1.0.0rc3 started has the digest of their order at that time."""
    known = {child.digest for child in children}
    digests = []
    for job in jobs:
        digest = digest_job(job.type, job.full_payload or job.payload)
        is_sorted = job.sorted_payload and digest not in known
        digests.append(digest_job(job.type, job.sorted_payload or b"") if is_sorted else digest)
    return digests


def digest_job(job_type: str, payload: bytes) -> str:
    """Identifies a type and a payload, whatever the order of its keys."""
    return sha256(job_type.encode() + b" " + payloads.sort_keys(payload)).hexdigest()[:16]


@cache
def digest_module(name: str) -> str:
    """Identifies the source of a module."""
    try:
        source = inspect.getsource(sys.modules[name])
    except KeyError, OSError, TypeError:
        source = ""
    return sha256(source.encode(errors="replace")).hexdigest()[:16]


def describe_items(jobs: Sequence[NewJob], code: str) -> str:
    """Returns the text for `Child.items`. If all jobs are equal, each of their fields belongs to the item."""
    values = [_read_payload(job) for job in jobs]
    paths = {path for value in values for path in _find_paths(value, ())}
    # A list or an object may be empty in one job, and have fields in another.
    fields = sorted(paths - {path[:length] for path in paths for length in range(len(path))})
    if len(fields) > _MAX_FIELDS:
        fields = [()]
    fields = [path for path in fields if _differ([_pick(value, path) for value in values])] or fields
    # Each attempt reads the clock again. A random id has no such rule, because it looks like the id of a row.
    fields = [path for path in fields if not _is_current_time([_pick(value, path) for value in values])] or fields
    return msgspec.json.encode(_Items(code, fields, _digest_items(jobs, values, fields))).decode()


def name_item_fields(children: Sequence[Child]) -> list[str]:
    """Returns the names of the fields that tell the children apart."""
    fields = _ITEMS.decode(children[0].items).fields if children[0].items else ()
    return [".".join(path) for path in fields if path]


def _read_payload(job: NewJob) -> Any:
    return payloads.decode_result(job.sorted_payload or job.full_payload or job.payload)


def _find_paths(value: Any, path: _Path) -> Iterator[_Path]:
    """Yields the names that lead to each plain value. The elements of a list share their paths."""
    if isinstance(value, dict) and 0 < len(value) <= _MAX_KEYS:
        for name, member in value.items():
            yield from _find_paths(member, (*path, name))
    else:
        yield path
        for element in value if isinstance(value, list) else ():
            if isinstance(element, dict | list):
                yield from _find_paths(element, path)


def _pick(value: Any, path: _Path) -> Any:
    if path and isinstance(value, dict):
        return _pick(value.get(path[0]), path[1:])
    if path and isinstance(value, list):
        return [_pick(element, path) for element in value]
    return value


def _differ(column: Sequence[Any]) -> bool:
    return any(value != column[0] for value in column)


def _is_current_time(value: Any) -> bool:
    """Reads ISO 8601 and Unix time. Without a zone, a time may be local or UTC."""
    if value and isinstance(value, list):
        return all(map(_is_current_time, value))
    try:
        time = msgspec.convert(value, datetime, strict=False)
    except msgspec.ValidationError:
        return False
    now = datetime.now(UTC)
    clocks = [now] if time.tzinfo else [now.replace(tzinfo=None), now.astimezone().replace(tzinfo=None)]
    return any(abs(clock - time) < _MAX_CLOCK_AGE for clock in clocks)


def _digest_items(jobs: Sequence[NewJob], values: Sequence[Any], fields: Sequence[_Path]) -> list[str]:
    columns = [_without_template([_pick(value, path) for value in values]) for path in fields]
    rows = (msgspec.json.encode([column[position] for column in columns]) for position in range(len(jobs)))
    return [digest_job(job.type, row) for job, row in zip(jobs, rows, strict=True)]


def _without_template(column: list[Any]) -> list[Any]:
    """Removes the words that all texts begin or end with, so that an edited prompt keeps its items."""
    if not all(isinstance(value, str) for value in column) or not _differ(column):
        return column
    texts = _without_shared_start([text.split() for text in column])
    return [words[::-1] for words in _without_shared_start([words[::-1] for words in texts])]


def _without_shared_start(texts: list[list[str]]) -> list[list[str]]:
    shared = list(takewhile(lambda words: not _differ(words), zip(*texts, strict=False)))
    return [words[len(shared) :] for words in texts]
