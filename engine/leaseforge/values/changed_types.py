"""Encodes results and signals with a mark of what JSON changes, and reads them back.

The work behind a result has run, so its JSON is always stored. The mark stands beside it, in a field named
`changed_types`. With it, a reader restores the class of a whole value, and refuses a value with a changed part. The
reader compares the mark with its current annotation, so the right annotation makes the value usable.
"""

import sys
from collections.abc import Callable, Iterable
from contextlib import suppress
from copy import copy
from functools import lru_cache, partial
from typing import Any, Self, TypeVar

import msgspec

from leaseforge.values.annotations import MISSING, Annotation, Path, without_type_arguments
from leaseforge.values.encoding import Decode, decode_models, encode_value
from leaseforge.values.payloads import BINARY_TYPES, SIMPLE_TYPES, decoder, encode_json
from leaseforge.values.pydantic_types import is_model
from leaseforge.values.round_trip import (
    REVALIDATED,
    Difference,
    describe_other_member,
    find_differences,
    find_part,
    find_record_bases,
    format_path,
    is_converted_again,
    is_equal,
)
from leaseforge.values.stored_classes import (
    MAX_PARTS,
    MAX_PARTS_OF_CLASS,
    StoredClass,
    find_loaded_class,
    find_storable_class,
    name_class,
    short_name,
)

MAX_TYPES_BYTES = 1024
MAX_RESULT_TYPES_BYTES = 64
"""A longer mark takes the compact form from the record of its job. Only the name of a class is worth that."""
_EXACT_TYPES = (str, int, bool, type(None))
JSON_TYPES = SIMPLE_TYPES | {dict, list, tuple}


class ChangedValue(ValueError):
    """A stored value would not arrive as it was written. `value` is what it decodes to, and `cls` its real class."""

    def __init__(self, problem: str, value: object, cls: type | None = None) -> None:
        super().__init__(problem)
        self.value = value
        self.cls = cls or type(value)


class LostValue(ChangedValue):
    """A part of a value is not stored, so no annotation can restore it."""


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
    """`types` has the name and the path of each part that loses its type. `more`: some did not fit into the mark."""

    types: list[list[str | int | None]] = []
    more: bool = False
    revalidated: bool = False
    """True if the validators of a class change the value when they run again."""
    parts: list[StoredClass] = []
    """The parts that may arrive as a base class, or as another member of a union."""
    excluded: str = ""
    """The name of a field that was set, but has `exclude=True`."""
    whole: StoredClass | None = msgspec.field(default=None, name="class")
    restored: _Mark | None = None
    """The changes that remain when the value is decoded to its own class."""


def json_decoder(annotation: Any) -> Decode:
    """Like `payloads.decoder`, for values that are always JSON. There, bytes are Base64."""
    return msgspec.json.Decoder(bytes).decode if annotation is bytes else decoder(annotation)


class ValueDecoder:
    """Writes and reads the results or signals of one annotation. `fix` says where to name a missing type.

    `create` returns the function that decodes a type. The constructor raises its errors.
    With `always_validates`, a model that was built without validation must still fit the annotation.
    With `has_unknown_reader`, the values are for other code, whose classes may differ.
    """

    def __init__(
        self,
        annotation: Any = Any,
        fix: str = "",
        create: Callable[[Any], Decode] = json_decoder,
        *,
        is_any_untyped: bool = False,
        always_validates: bool = False,
        has_unknown_reader: bool = False,
    ) -> None:
        self._is_missing = annotation is MISSING or (isinstance(annotation, TypeVar) and not annotation.__bound__)
        self.decode = create(Any if self._is_missing else annotation)
        self._annotation = Annotation(MISSING if self._is_missing else annotation, is_any_untyped=is_any_untyped)
        self._can_convert = (parts := self._annotation).can_convert
        self._can_change = parts.has_untyped_part or parts.has_validators or parts.has_records
        self._has_unknown_reader = has_unknown_reader
        self._fix = fix
        self._create = create
        self._can_construct = self._is_missing or not always_validates

    # Writing

    def encode(self, value: object, limit: int = sys.maxsize, *, is_task_result: bool = False) -> tuple[bytes, str]:
        """Returns the stored form of a value, and its mark or ''. A value of more than `limit` bytes gets no mark.

        A task's result keeps the unset fields of its models, for readers over HTTP. If it is bytes, it is not JSON.
        """
        is_json = type(value) in JSON_TYPES
        cls = None if is_json else self._find_class_to_keep(value)
        if not is_json and is_task_result and isinstance(value, BINARY_TYPES):
            body = bytes(value)
        else:
            body, _ = encode_value(value, self._predict_reader(value, cls), is_task_result)
        if not self._can_change or len(body) > limit or (type(value) in _EXACT_TYPES and not self._can_convert):
            return body, ""
        mark = self.compare(value, body, MAX_RESULT_TYPES_BYTES if is_task_result else MAX_TYPES_BYTES)
        if mark is None and is_model(type(value)) and self._allows(own := without_type_arguments(type(value))):
            cls = own  # it may be built without validation
            body, _ = encode_value(value, self._predict_reader(value, cls), is_task_result)
        if cls is None and mark is _NONE:
            return body, ""
        mark = copy(mark or _NONE)
        if cls is not None:
            self._add_class(mark, cls, value, body)
        if is_task_result:  # its author keeps such fields from all readers
            mark.excluded = ""
        return body, "" if mark == _NONE else encode_json(mark).decode()

    def _predict_reader(self, value: object, cls: type | None) -> Decode | None:
        """Returns how the reader decodes the models in a value, if that is known. `cls` is the class that it keeps."""
        if self._has_unknown_reader:
            return None
        return partial(decode_models, value) if cls or self._is_missing else self.decode

    def _find_class_to_keep(self, value: object) -> type | None:
        """Returns the class that the annotation alone may not give to a reader."""
        if self._is_missing:
            return find_storable_class(value)
        annotation = self._annotation
        if not annotation.records or (annotation.records == [type(value)] and not annotation.open_generics):
            return None
        return cls if self._allows(cls := without_type_arguments(type(value))) else None

    def _allows(self, cls: type) -> bool:
        """Returns whether a value of this class fits the annotation."""
        if self._is_missing or cls in self._annotation.open_generics:
            return True
        return any(each in self._annotation.records for each in (cls, *find_record_bases(cls)))

    def _add_class(self, mark: _Mark, cls: Any, value: object, body: bytes) -> None:
        """Tries to restore the value as a reader will, and notes what that needs."""
        mark.whole = whole = StoredClass.of(cls)
        if (own := _decoder_of_class(cls, self._create)) is None:
            return
        if (left := own.compare(value, body)) != _NONE:
            with suppress(Exception):  # a class can define any comparison
                whole.constructed = is_model(cls) and _is_restored(value, _construct(cls, body))
        if left is not None and left != _NONE:
            mark.revalidated |= left.revalidated
            mark.excluded, left.excluded = left.excluded, ""
            mark.restored = None if left == _NONE else left
            argument = find_storable_class(find_part(value, left.types[0][1:])) if left.types else None
            filled = _decoder_of_class(cls, self._create, argument) if argument else None
            with suppress(Exception):  # validators of the class can raise anything
                if argument and filled and filled.compare(value, body) == _NONE and filled.decode(body) == value:
                    whole.argument = name_class(argument)

    def compare(self, value: object, body: bytes, max_bytes: int = MAX_TYPES_BYTES) -> _Mark | None:
        """Returns what changes under the annotation, or None if the value does not fit it."""
        if not self._can_change:
            return _NONE
        try:
            decoded = self.decode(body)
            if self._can_convert and is_converted_again(decoded, self.decode):
                return _Mark(more=True, revalidated=True)
            if is_equal(value, decoded):
                return _NONE
            return self._mark_differences(find_differences(value, decoded), max_bytes)
        except Exception:  # the reader reports it
            return None

    def _mark_differences(self, differences: Iterable[Difference], max_bytes: int) -> _Mark:
        mark, seen = _Mark(), set()
        counts: dict[type, int] = {}
        for difference in differences:
            if self._annotation.has_validators and difference.revalidated_class:
                return _Mark(more=True, revalidated=True)
            cls, path = type(difference.sent), difference.path
            if difference.is_excluded:
                mark.excluded = str(path[-1])
                continue
            if (place := (cls, *(key for key in path if not isinstance(key, int)))) in seen:
                continue
            if path and self._may_change_class(difference):
                seen.add(place)
                counts[cls] = counts.get(cls, 0) + 1
                if counts[cls] <= MAX_PARTS_OF_CLASS and len(mark.parts) < MAX_PARTS:
                    mark.parts.append(StoredClass.of(cls, path))
            if not mark.more and difference.has_lost_type and self._annotation.is_untyped_at(path):
                seen.add(place)
                types = [*mark.types, [cls.__name__, *path]]
                mark.more = len(encode_json(_Mark(types, more=True))) > max_bytes
                mark.types = mark.types if mark.more else types
        return mark

    def _may_change_class(self, difference: Difference) -> bool:
        sent, received = type(difference.sent), type(difference.received)
        if sent is received:
            return False
        bases = find_record_bases(without_type_arguments(sent))
        if bases and (received in bases or self._annotation.is_untyped_at(difference.path)):
            return True
        return bool(describe_other_member(difference, self._annotation))

    # Reading

    def read(self, body: bytes, changed_types: str, name: str = "result") -> Any:
        """Decodes a value. Raises ChangedValue if its mark still applies, and the errors of `decode`."""
        if not changed_types:
            return self.decode(body)
        mark = _read_mark(changed_types)
        value = self._read_marked(body, mark, name)
        if mark.excluded and (self._is_missing or self._annotation.has_records):
            problem = f"the field `{mark.excluded}` in the {name} has exclude=True, so it is not stored"
            raise LostValue(f"{problem}. Leave it unset, or use its value in place of its model", value)
        return value

    def _read_marked(self, body: bytes, mark: _Mark, name: str) -> Any:
        records = self._annotation.records
        if (whole := mark.whole) is None or not (self._is_missing or records):
            return self._check(self.decode(body), mark, name)
        cls = find_loaded_class(whole.name, records)
        if whole.constructed and self._can_construct and cls and is_model(cls) and self._allows(cls):
            return _construct(cls, body)
        is_named = any(without_type_arguments(each) is cls for each in records)
        if is_named and not (whole.argument and cls in self._annotation.open_generics):
            value = self.decode(body)  # the annotation has type arguments and constraints, which the class lacks
            if without_type_arguments(type(value)) is cls:
                return self._check(value, mark, name)
        # Under an annotation, a field of `Any` asks for plain JSON, in a subclass as in its base class.
        if cls and self._allows(cls) and (own := _decoder_of_class(cls, self._create, is_any_untyped=self._is_missing)):
            argument = find_loaded_class(whole.argument) if whole.argument else None
            if argument and (filled := _decoder_of_class(cls, self._create, argument)):
                return self._restore(filled, cls, body, _NONE, name)
            return self._restore(own, cls, body, mark.restored or _NONE, name)
        if base := whole.find_base(records):
            problem = f"the {name} is a {whole.name}, which would arrive as {base}"
            cure = "Give it supported types" if cls else "Import its module"
            raise ChangedValue(f"{problem}. {cure}", self._decode_or_none(body), cls)
        return self._check(self.decode(body), mark, name)

    def _restore(self, own: ValueDecoder, cls: type, body: bytes, mark: _Mark, name: str) -> Any:
        try:
            value = own.decode(body)
        except Exception as error:  # validators of the class can raise anything
            problem = f"the {name} does not fit its class {cls.__name__} ({error}). Correct the class"
            raise ChangedValue(problem, self._decode_or_none(body), cls) from None
        if problem := own.find_problem(value, mark, name, self._fix):
            raise ChangedValue(problem, value)
        return value

    def _decode_or_none(self, body: bytes) -> Any:
        try:
            return self.decode(body)
        except Exception:  # validators of the class can raise anything
            return None

    def _check(self, value: object, mark: _Mark, name: str) -> Any:
        if problem := self.find_problem(value, mark, name, self._fix):
            raise ChangedValue(problem, value)
        return value

    def find_problem(self, value: object, mark: _Mark, name: str, fix: str) -> str:
        """Returns why a decoded value differs from the written one, or ''."""
        if mark.revalidated and (cls := self._find_revalidated_class(value)):
            return f"{cls} {REVALIDATED}"
        places = [(str(cls_name), path) for cls_name, *path in filter(None, mark.types)]
        for cls_name, path in places:
            if self._annotation.is_untyped_at(path):
                return f"the {cls_name} in {format_path(name, path)} would arrive as plain JSON. {fix}"
        if mark.more and self._annotation.has_untyped_part:
            return f"a part of the {name} would arrive as plain JSON. {fix}, in place of each bare dict or list"
        for part in mark.parts:
            if base := part.find_base(self._annotation.records_at(part.path)):
                change = f"the {short_name(part.name)} in {format_path(name, part.path)} would arrive as {base}"
                return f"{change}. Name its own class in the annotation"
        for cls_name, path in (*places, *((part.name, part.path) for part in mark.parts)):
            if other := self._find_other_member(value, short_name(cls_name), path):
                change = f"the {short_name(cls_name)} in {format_path(name, path)} would arrive as {other}"
                return f"{change}, which its union also names. Name one type, or give the models a discriminator"
        return ""

    def _find_other_member(self, value: object, cls_name: str, path: Path) -> str:
        """Returns the class as which a member of a union has arrived, or '' if that is its own."""
        if cls_name not in (short_name(getattr(each, "__name__", "")) for each in self._annotation.union_at(path)):
            return ""
        part = find_part(value, path)
        return "" if part is MISSING or short_name(type(part).__name__) == cls_name else type(part).__name__

    def _find_revalidated_class(self, value: object) -> str:
        if self._can_convert and is_converted_again(value, self.decode):
            return "the value"
        try:
            differences = find_differences(value, self.decode(encode_json(value)))
            return next(filter(None, (each.revalidated_class for each in differences)), "")
        except Exception:  # validators can raise anything
            return type(value).__name__


_NONE = _Mark()
ANY_READER = ValueDecoder(MISSING, has_unknown_reader=True)
"""Encodes a value whose annotation the writer does not know, such as a signal."""


@lru_cache(256)
def _decoder_of_class(
    cls: Any, create: Callable[[Any], Decode], argument: type | None = None, *, is_any_untyped: bool = True
) -> ValueDecoder | None:
    """Returns None unless the class is a supported type."""
    try:
        return ValueDecoder(cls if argument is None else cls[argument], create=create, is_any_untyped=is_any_untyped)
    except Exception:  # its annotations can be any expression
        return None


def _construct(model: Any, body: bytes) -> Any:
    """Builds a model without validation, as the clients of OpenAI and Anthropic build their responses."""
    return model.model_construct(**msgspec.json.decode(body))


def _is_restored(value: Any, restored: Any) -> bool:
    """Equal values can differ in their classes, as a `StrEnum` and its text do."""
    if type(value) is not type(restored) or (value == restored) is not True:
        return False
    if is_model(type(value)):
        return _is_restored(dict(value), dict(restored))
    if isinstance(value, dict):
        return all(type(key) is str and _is_restored(item, restored[key]) for key, item in value.items())
    return not isinstance(value, list) or all(map(_is_restored, value, restored, strict=True))


def _read_mark(text: str) -> _Mark:
    try:
        return msgspec.json.decode(text or "{}", type=_Mark)
    except msgspec.MsgspecError:  # a damaged mark still says that something has changed
        return _Mark(more=True)
