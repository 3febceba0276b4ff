"""Notices when the items of a counted loop have moved to other steps, as they do if the loop runs over a set."""

import dataclasses
import re
from collections.abc import Iterable
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import partial
from hashlib import sha256
from itertools import islice
from pathlib import PurePath
from types import FunctionType, MethodType, NoneType
from typing import Any
from uuid import UUID

import msgspec

from leaseforge.tasks.definition import Task
from leaseforge.tasks.frameworks import list_frameworks

_MAX_VALUES = 100
_MAX_MEMBERS = 20
_MAX_TEXT = 1000
"""Only the start of large arguments counts, because each attempt digests the calls of all its steps."""
_NUMBER = re.compile(r"\d+")
_SCALARS = (int, float, NoneType, Enum, Decimal, UUID, date, time, timedelta, PurePath)


class MovedItems:
    """Compares the arguments of an attempt's steps with the stored ones, each as a digest.

    Arguments that only change pass, because tokens and deploys change them. Steps belong to one loop if their names
    differ only in numbers. Other names have the item, so they move with it.
    """

    def __init__(self) -> None:
        self.has_moved = False
        self._lost: dict[tuple[str, str], str] = {}
        """The stored steps that now have other arguments, by their loop and their stored ones."""
        self._gained: dict[tuple[str, str], str] = {}
        """These steps and the new ones, by their loop and the arguments that they have now."""

    def find_problem(self, name: str, stored: str | None, current: str) -> str | None:
        """Returns an error message if arguments have moved between this step and another.

        `stored` is None for a new step. An empty digest is unknown.
        """
        if stored == current or "" in (stored, current):
            return None
        loop = _NUMBER.sub("", name)
        # Both steps must have changed. After a deploy, the equal steps of a polling loop have old and new arguments.
        if other := self._lost.get((loop, current)) or (stored and self._gained.get((loop, stored))):
            self.has_moved = True
            return (
                f"and step {other!r} have swapped arguments since an earlier attempt, so an item would get the result "
                "of another: put the item into the name in place of a counter, or loop in a fixed order. "
                "Choose random arguments inside the step. Before you retry this job, check which items it has done"
            )
        if stored:
            self._lost[loop, stored] = name
        self._gained[loop, current] = name
        return None

    def allow_changed_arguments(self, name: str, job_id: str, call: partial[Any]) -> None:
        """Notes the arguments after a step has run. If it has changed them, the next step may have them too."""
        if self._lost:
            self._lost.pop((_NUMBER.sub("", name), digest_call(job_id, call)), None)


def digest_call(job_id: str, call: partial[Any]) -> str:
    """Identifies a function and its arguments. Returns '' if they cannot be read."""
    values: list[object] = [call.func, *call.args, *call.keywords.values()]
    labels = [job_id]
    try:
        for value in values:
            label, members = _describe(value)
            # A text with the job's id is an idempotency key. It may have the counter, which stays when items move.
            labels.append("" if job_id in label else label)
            if members and len(values) < _MAX_VALUES:
                values += islice(members, _MAX_MEMBERS)
    except Exception:  # a variable of a closure has no value yet, or a class overrides something
        return ""
    return sha256("\0".join(labels).encode(errors="replace")).hexdigest()[:16]


def _describe(value: Any) -> tuple[str, Iterable[object]]:
    """Returns a label and the members of a value. Other objects than data, such as a session, give only their class."""
    kind = type(value)  # `isinstance` would evaluate Django's lazy objects
    if issubclass(kind, str | bytes):
        return f"{len(value)} {value[:_MAX_TEXT]}", ()
    if issubclass(kind, _SCALARS):
        return str(value), ()
    if kind is FunctionType:  # one that is defined in the loop holds its item in a closure or in a default
        cells = value.__closure__ if "<locals>" in value.__qualname__ else None
        return value.__qualname__, [*(value.__defaults__ or ()), *(cell.cell_contents for cell in cells or ())]
    if issubclass(kind, Task):
        return value.name, ()
    return kind.__qualname__, _list_members(value, kind)


def _list_members(value: Any, kind: type[Any]) -> Iterable[object]:
    """A row of a database gives only its primary key, because its other fields may need a query."""
    if issubclass(kind, list | tuple | dict):
        members: Iterable[object] = value.items() if issubclass(kind, dict) else value
        return members
    if kind is MethodType:
        return value.__func__, value.__self__
    if kind is partial:
        return value.func, *value.args, *value.keywords.values()
    if hasattr(kind, "pk"):
        return (value.pk,)
    for framework in list_frameworks():
        if key := framework.identify_row(value):
            return key
    if dataclasses.is_dataclass(kind):
        return (getattr(value, field.name) for field in dataclasses.fields(kind))
    if issubclass(kind, msgspec.Struct):
        return msgspec.structs.astuple(value)
    return vars(value).values() if hasattr(kind, "model_dump") else ()
