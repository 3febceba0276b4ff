"""Reads large steps in pages, so that no call blocks Redis.

One script reads the *outline*: the steps themselves, and the names of all fields. Later calls read the
values. If one is gone by then, the job has changed, and the reader starts again.
"""

from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

from leaseforge.model.steps import Step, StepKind, read_child_ids, read_steps
from leaseforge.store.call import Call, Plan, script_call

_FIELDS_AT_ONCE = 1000
_PUBLIC = ("error:", "question:", "value:approval:", "jobs")
"""The fields for all viewers. Digests would let them test guesses of a payload, and keys and marks are content."""


class Outline(NamedTuple):
    """The fields that were read, and the names of all fields. Without `names`, all were read."""

    fields: dict[str, bytes]
    names: list[str]


def read_outline(raw: Sequence[Any]) -> Outline:
    """Reads the reply of load_steps.lua or read_steps.lua."""
    flat, names = raw
    fields = {name.decode(errors="replace"): value for name, value in zip(flat[::2], flat[1::2], strict=True)}
    return Outline(fields, decode_names(names))


def decode_names(names: Sequence[bytes]) -> list[str]:
    """Leaves out damaged names, because no call could ask for their values."""
    return [text for name in names if (text := name.decode(errors="replace")).encode() == name]


def read_values(queue: str, job_id: str, outline: Outline) -> Plan[dict[str, bytes] | None]:
    """Returns the fields with all values, or None if the job has changed since the outline."""
    names = (name for name in outline.names if not name.startswith(("open:", "failed:", "staged")))
    return (yield from _add_fields(queue, job_id, outline.fields, names))


def copy_fields(queue: str, job_id: str, outline: Outline) -> Plan[dict[str, bytes] | None]:
    """Returns the whole hash as it was at the time of the outline, or None if the job has changed since."""
    opened = {name for name in outline.names if name.startswith("open:")}
    fields = yield from _add_fields(queue, job_id, outline.fields, (n for n in outline.names if n not in opened))
    if fields is None:
        return None
    # These go whenever a child ends, so a reader would start again and again. Their value is the name of their step.
    for step in [name.removeprefix("jobs:") for name in fields if name.startswith("jobs:")]:
        own = (f"open:{child}" for child in read_child_ids(fields, step))
        fields |= dict.fromkeys(opened.intersection(own), step.encode())
    return fields


def read_summaries(queue: str, job_id: str, outline: Outline) -> Plan[dict[str, bytes] | None]:
    """Returns the fields without results and signals, or None if the job has changed since the outline."""
    fields = yield from _add_fields(queue, job_id, outline.fields, (n for n in outline.names if n.startswith(_PUBLIC)))
    if fields is None:
        return None
    names, unknown = set(outline.names), []
    for step in [name for name in fields if name.startswith(f"{StepKind.CHILDREN}:")]:
        names_failures = f"jobs2:{step}" in fields  # a record with one page may lack `failed:`
        for child in read_child_ids(fields, step):
            if f"child:{child}" not in names:
                continue
            if names_failures and f"failed:{child}" not in names:
                fields[f"child:{child}"] = b"completed"
            else:
                unknown.append(f"child:{child}")
    return (yield from _add_fields(queue, job_id, fields, unknown, with_results=False))


def read_one_step(queue: str, job_id: str, outline: Outline, step: Step) -> Plan[Step | None]:
    """Returns a step of the outline with its values, or None if the job has changed since."""
    key = f"{step.kind}:{step.name}"
    own = (name for name in outline.names if name.partition(":")[2] == key)
    fields = yield from _add_fields(queue, job_id, outline.fields, own)
    if fields is not None:
        names = set(outline.names)
        outcomes = (name for child in read_child_ids(fields, key) if (name := f"child:{child}") in names)
        fields = yield from _add_fields(queue, job_id, fields, outcomes)
    return None if fields is None else read_steps(fields).steps[step.kind, step.name]


def _add_fields(
    queue: str, job_id: str, known: dict[str, bytes], names: Iterable[str], *, with_results: bool = True
) -> Plan[dict[str, bytes] | None]:
    fields, wanted, done = dict(known), [name for name in names if name not in known], 0
    while done < len(wanted):
        page = wanted[done : done + _FIELDS_AT_ONCE]
        values = yield from step_values_call(queue, job_id, page, with_results=with_results)
        for name, value in zip(page, values, strict=False):
            if value is None:
                return None
            fields[name] = value
        done += len(values)
    return fields


def step_values_call(queue: str, job_id: str, names: Sequence[str], *, with_results: bool) -> Call[list[bytes | None]]:
    """The values of the first of these fields, about 1 MiB."""
    return script_call("read_step_values", queue, (("id", job_id), ("with_results", int(with_results))), list, names)
