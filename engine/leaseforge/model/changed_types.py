"""Marks the results and signals that JSON changes, and refuses them when Python code reads them.

The work behind a result has run, so its JSON is always stored. The mark stands beside it, in a field named
`changed_types`. A reader compares the mark with its current annotation, so the right annotation makes the value usable.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Any, Self

import msgspec

from leaseforge.model.annotations import MISSING, Annotation
from leaseforge.model.payloads import decoder, encode_json
from leaseforge.model.pydantic_types import is_model
from leaseforge.model.round_trip import REVALIDATED, find_differences, format_path

MAX_MARK_BYTES = 1024
MAX_RESULT_MARK_BYTES = 64
"""A longer field would take the compact form from the record of each such job."""
_EXACT_TYPES = (str, int, bool, type(None))


class ChangedValue(ValueError):
    """A stored value would not arrive as it was written. `value` is what it decodes to."""

    def __init__(self, problem: str, value: object) -> None:
        super().__init__(problem)
        self.value = value


class Marked(bytes):
    """Encoded bytes with their mark, on the way through code that only passes bytes on."""

    changed_types: str

    def __new__(cls, body: bytes, changed_types: str) -> Self:
        """Keeps the mark beside the bytes."""
        marked = super().__new__(cls, body)
        marked.changed_types = changed_types
        return marked


def add_mark(body: bytes, changed_types: str) -> bytes:
    """Returns the bytes with the mark, if there is one."""
    return Marked(body, changed_types) if changed_types else body


def split_mark(body: bytes) -> tuple[bytes, str]:
    """Returns the plain bytes, and their mark or ''."""
    return (bytes(body), body.changed_types) if type(body) is Marked else (body, "")


class _Mark(msgspec.Struct, omit_defaults=True):
    """`types` has the name and the path of each changed part. `more`: some did not fit into the mark."""

    types: list[list[str | int | None]] = []
    more: bool = False
    revalidated: bool = False
    """True if the validators of a class change the value when they run again."""


class ValueDecoder:
    """Decodes results or signals to an annotation. `fix` says where to name a missing type."""

    def __init__(self, decode: Callable[[bytes], Any], annotation: Any = Any, fix: str = "") -> None:
        self.decode = decode
        self._annotation = Annotation(annotation)
        self._fix = fix

    def mark(self, value: object, body: bytes, max_bytes: int = MAX_MARK_BYTES) -> str:
        """Returns the mark for `body`, the stored form of `value`, or '' if the value arrives as it should."""
        annotation = self._annotation
        if type(value) in _EXACT_TYPES or not (annotation.has_untyped_part or annotation.has_validators):
            return ""
        try:
            mark = self._compare(value, self.decode(body), max_bytes)
        except Exception:  # the reader reports a value that does not fit its type
            return ""
        return encode_json(mark).decode() if mark else ""

    def read(self, body: bytes, changed_types: str, name: str = "result") -> Any:
        """Decodes a value. Raises ChangedValue if its mark still applies, and the errors of `decode`."""
        value = self.decode(body)
        if changed_types and (problem := self._find_problem(value, _read_mark(changed_types), name)):
            raise ChangedValue(problem, value)
        return value

    def _compare(self, value: object, decoded: object, max_bytes: int) -> _Mark | None:
        mark, seen = _Mark(), set()
        for difference in find_differences(value, decoded):
            if self._annotation.has_validators and difference.revalidated_class:
                return _Mark(more=True, revalidated=True)
            place = (type(difference.sent), *(key for key in difference.path if not isinstance(key, int)))
            if place not in seen and difference.has_lost_type and self._annotation.is_untyped_at(difference.path):
                seen.add(place)
                types = [*mark.types, [type(difference.sent).__name__, *difference.path]]
                if len(encode_json(_Mark(types, more=True))) > max_bytes:
                    return _Mark(mark.types, more=True)
                mark.types = types
        return mark if mark.types else None

    def _find_problem(self, value: object, mark: _Mark, name: str) -> str:
        if mark.revalidated and (cls := self._find_revalidated_class(value)):
            return f"{cls} {REVALIDATED}"
        for cls_name, *path in filter(None, mark.types):
            if self._annotation.is_untyped_at(path):
                return f"the {cls_name} in {format_path(name, path)} would arrive as plain JSON. {self._fix}"
        if mark.more and self._annotation.has_untyped_part:
            return f"a part of the {name} would arrive as plain JSON. {self._fix}, in place of each bare dict or list"
        return ""

    def _find_revalidated_class(self, value: object) -> str:
        try:
            differences = find_differences(value, self.decode(encode_json(value)))
            return next(filter(None, (each.revalidated_class for each in differences)), "")
        except Exception:  # validators can raise anything
            return type(value).__name__


_PLAIN_JSON = ValueDecoder(msgspec.json.decode, MISSING)


def mark_for_any_reader(value: object, body: bytes) -> str:
    """Returns the mark for a value whose annotation the writer does not know, such as a signal."""
    mark = _read_mark(_PLAIN_JSON.mark(value, body))
    if is_model(type(value)) or hasattr(type(value), "__post_init__"):
        with suppress(TypeError, NameError):  # no reader can decode this class
            own_mark = ValueDecoder(decoder(type(value)), type(value)).mark(value, body)
            mark.revalidated = _read_mark(own_mark).revalidated
    return "" if mark == _Mark() else encode_json(mark).decode()


def _read_mark(text: str) -> _Mark:
    try:
        return msgspec.json.decode(text or "{}", type=_Mark)
    except msgspec.MsgspecError:  # a damaged mark still says that something has changed
        return _Mark(more=True)
