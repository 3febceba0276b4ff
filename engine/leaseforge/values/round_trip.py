"""Compares a value with what its reader gets from JSON."""

import dataclasses
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from itertools import chain
from typing import Any, NamedTuple, get_origin
from uuid import UUID

import msgspec

from leaseforge.values.annotations import MISSING, Annotation, Path, is_record, without_type_arguments
from leaseforge.values.payloads import (
    BINARY_TYPES,
    SIMPLE_TYPES,
    cache_by_class,
    dump_model,
    encode_json,
    is_lazy_text,
    is_root_model,
    to_plain,
)
from leaseforge.values.pydantic_types import is_model

_SEQUENCES = (list, tuple, set, frozenset)
_MAPPINGS = (dict, frozendict)
_BASE_TYPES = (datetime, date, time, timedelta, Decimal, UUID, bytes)
_LIBRARIES = ("pydantic.", "msgspec")
_Pair = tuple[str | int | None, Any, Any]
REVALIDATED = "changes when it is validated again. Make its validators safe to run twice"


class Difference(NamedTuple):
    """A part of a value that does not arrive equal. `owner` is the object around it, if that keeps its class."""

    path: Path
    sent: Any
    received: Any
    owner: Any = None

    @property
    def has_lost_type(self) -> bool:
        """True if it arrives as a JSON value of another type. A plain tuple or frozendict may become mutable."""
        sent, cls = self.sent, type(self.received)
        if isinstance(sent, msgspec.Raw) or not (cls in SIMPLE_TYPES or cls in (list, dict)):
            return False
        if type(sent) is cls or (type(sent), cls) in ((tuple, list), (frozendict, dict)):
            return False
        return not isinstance(sent if isinstance(sent, Enum) else to_plain(sent), cls) and not is_lazy_text(sent)

    @property
    def has_lost_keys(self) -> bool:
        """True if a dictionary arrives with fewer keys."""
        sent, received = self.sent, self.received
        return isinstance(sent, _MAPPINGS) and isinstance(received, dict) and len(received) < len(sent)

    @property
    def is_excluded(self) -> bool:
        """True if it is a field that is set, but that its model leaves out of JSON."""
        owner, name = self.owner, self.path[-1] if self.path else None
        field = type(owner).model_fields.get(name) if is_model(type(owner)) else None
        return field is not None and bool(field.exclude) and name in owner.model_fields_set

    @property
    def lost_subclass(self) -> str:
        """Says so if an object arrives as its base class, or as a class that lacks one of its fields. Otherwise ''."""
        sent, received = self.sent, self.received
        if type(sent) is type(received) or isinstance(sent, _MAPPINGS) or isinstance(received, _MAPPINGS):
            return ""
        if (old := _fields(sent)) is None or (new := _fields(received)) is None:
            return ""
        if old.keys() <= new.keys() and type(received) not in find_record_bases(type(sent)):
            return ""
        return f"{type(sent).__name__} arrives as {type(received).__name__}. Name its own class in the annotation"

    @property
    def revalidated_class(self) -> str:
        """The name of the class whose validators have changed it, or ''."""
        sent, received = self.sent, self.received
        if type(sent) is not type(received):
            return ""
        if is_model(type(sent)):
            return type(sent).__name__ if dump_model(sent) != dump_model(received) else ""
        if self.owner is None or is_model(type(self.owner)) or _fields(sent) is not None:
            return ""
        if isinstance(sent, _SEQUENCES):
            return type(self.owner).__name__ if len(sent) != len(received) else ""
        return type(self.owner).__name__ if encode_json(sent) != encode_json(received) else ""


def find_differences(sent: object, received: object) -> Iterator[Difference]:
    """Yields the parts of a value that do not arrive equal, outer ones first."""
    pending = [] if is_equal(sent, received) else [Difference((), sent, received)]
    for difference in pending:
        yield difference
        path, before, after, owner = difference
        if not isinstance(before, _SEQUENCES) and not (isinstance(before, _MAPPINGS) and isinstance(after, _MAPPINGS)):
            owner = before if _has_same_class(before, after) else None
        if is_root_model(type(before)):
            pending.append(Difference(path, before.root, getattr(after, "root", after), owner))
        elif type(after) not in SIMPLE_TYPES:
            is_list = owner is None and type(before) is type(after) is list
            for key, old, new in _sample_items(before, after) if is_list else _pair_parts(before, after):
                if not is_equal(old, new):
                    pending.append(Difference((*path, key), old, new, owner))


def _has_same_class(sent: object, received: object) -> bool:
    old, new = type(sent), type(received)
    return old is new or (is_model(new) and without_type_arguments(old) is without_type_arguments(new))


def describe_change(sent: object, received: object, annotation: Annotation, name: str) -> tuple[str, str] | None:
    """Returns the first part of the argument `name` that would change, and the reason with its fix."""
    can_change_json = annotation.has_binary_part or annotation.has_extra_items or annotation.has_model_beside_dict
    if is_equal(sent, received) or not (can_change_json or find_non_json_type(sent, (list, tuple))):
        return None
    revalidation = None
    for difference in find_differences(sent, received):
        reason = describe_other_member(difference, annotation) or _describe_loss(difference)
        reason = reason or _describe_lost_keys(difference, annotation)
        if annotation.has_untyped_part and difference.has_lost_type and annotation.is_untyped_at(difference.path):
            change = f"{type(difference.sent).__name__} arrives as {type(difference.received).__name__}"
            reason = f"{change}. {_suggest_annotation(name, sent, difference)}"
        if annotation.has_extra_items and difference.has_lost_keys and annotation.has_extra_items_at(difference.path):
            reason = "a TypedDict drops its `extra_items`. Name each key, or annotate it as `dict[str, ...]`"
        if reason:
            return format_path(name, difference.path), reason
        if revalidation is None and (cls := difference.revalidated_class):  # unless a part has a more exact reason
            revalidation = format_path(name, difference.path), f"{cls} {REVALIDATED}"
    return revalidation


def is_converted_again(received: object, decode: Callable[[bytes], Any]) -> bool:
    """Returns whether validators change a value that they have returned, as when a task passes its argument on."""
    try:
        again = decode(body := encode_json(received))
        return not is_equal(received, again) and encode_json(again) != body
    except Exception:  # such a value is refused when it is passed on
        return False


def format_path(name: str, path: Path) -> str:
    """Returns a path as text, such as `order.items[0].price`."""
    for key in path:
        if key is None:
            return f"a key of {name}"
        name += f"[{key}]" if isinstance(key, int) else f".{key}"
    return name


def find_non_json_type(value: object, arrays: tuple[type, ...] = (list,)) -> str | None:
    """Names the type of a part of `value` that is not plain JSON, or returns None. `arrays` count as plain."""
    level: list[Any] = [value]
    while types := set(map(type, level)) - SIMPLE_TYPES:  # level by level, because that is several times faster
        if others := types - {dict, *arrays}:
            return min(cls.__name__ for cls in others)
        objects = [item for item in level if type(item) is dict]
        if key_types := set(map(type, chain.from_iterable(objects))) - {str}:
            return f"{min(cls.__name__ for cls in key_types)} as a key"
        level = list(chain(*map(dict.values, objects), *(item for item in level if type(item) in arrays)))
    return None


def describe_other_member(difference: Difference, annotation: Annotation) -> str:
    """The members of a union can look alike in JSON, as a key or in a model. Returns '' if the right one arrives."""
    sent, received = type(difference.sent), type(difference.received)
    is_key = difference.path[-1:] == (None,)
    if sent is received or not (is_key or annotation.has_validators) or issubclass(sent, (str, float, *_MAPPINGS)):
        return ""
    if (issubclass(sent, int) and not is_key) or not (members := annotation.union_at(difference.path)):
        return ""
    # The fields of a model fit its annotations, which can have other names, such as AwareDatetime.
    if sent not in members and not (is_model(type(difference.owner)) and difference.has_lost_type):
        return ""
    change = f"{sent.__name__} arrives as {received.__name__}, which its union also names"
    return f"{change}. Name one type, or give the models a discriminator"


def _describe_loss(difference: Difference) -> str:
    """Says what an annotation or a class takes from a value, and how to keep it. Returns '' if nothing is lost."""
    sent, received = difference.sent, difference.received
    if difference.is_excluded:
        return "it has exclude=True, so it is not stored. Leave it unset, or pass it as another argument"
    if isinstance(sent, str):
        if isinstance(received, BINARY_TYPES):
            return "text arrives as different bytes. Pass bytes, or annotate it as str"
    elif isinstance(sent, BINARY_TYPES) and isinstance(received, str):
        return "bytes arrive as text. Annotate them as bytes"
    return difference.lost_subclass


def _describe_lost_keys(difference: Difference, annotation: Annotation) -> str:
    """Pydantic reads a dictionary as a model of its union if it can, even if the union also names `dict`."""
    sent, received = difference.sent, difference.received
    if not (isinstance(sent, _MAPPINGS) and is_model(type(received))) or len(sent) <= len(received.model_fields_set):
        return ""
    if is_root_model(type(received)) or dict not in (
        get_origin(each) or each for each in annotation.union_at(difference.path)
    ):
        return ""
    return f"dict arrives as {type(received).__name__}, without its other keys. Give the model `extra='forbid'`"


def _suggest_annotation(name: str, value: object, difference: Difference) -> str:
    if difference.owner is None and (annotation := _write_type(value)):
        return f"Annotate it as `{name}: {annotation}`"
    field = next((key for key in reversed(difference.path) if isinstance(key, str)), name)
    cls = _name_supported_type(difference.sent)
    return f"Name the type {cls} for `{field}`, as in a TypedDict or a dataclass, or pass plain JSON values"


def _write_type(value: object) -> str:
    """Returns the annotation for a value, or '' if its items have several types or are fields of a class."""

    def write_common(items: Iterable[object]) -> str:
        names = set(map(_write_type, items))
        return names.pop() if len(names) == 1 else ""

    if isinstance(value, _MAPPINGS):
        keys, items = write_common(value), write_common(value.values())
        return f"dict[{keys}, {items}]" if keys and items else ""
    if type(value) in _SEQUENCES and isinstance(value, Iterable):
        items = write_common(value)
        return items and f"{type(value).__name__}[{items}{', ...' if type(value) is tuple else ''}]"
    return _name_supported_type(value)


def _name_supported_type(value: object) -> str:
    """A subclass such as pandas' Timestamp works as a value, but not as an annotation."""
    cls = type(value)
    is_plain = not issubclass(cls, Enum)
    return next((base for base in _BASE_TYPES if is_plain and issubclass(cls, base)), cls).__name__


def is_equal(sent: Any, received: Any) -> bool:
    """Returns whether a value has arrived unchanged. A tuple may become a list."""
    cls = type(received)
    try:
        if type(sent) is cls:
            return (sent == received) is True or (cls not in (list, dict) and _is_reordered(sent, received))
        return cls is list and type(sent) is tuple and list(sent) == received
    except Exception:  # a class can define any comparison
        return False


def _is_reordered(sent: Any, received: Any) -> bool:
    """True if objects differ only in the order of items that a validator may have put into a set."""
    if type(sent) is type(received) in (list, tuple) and len(sent) == len(received):
        with suppress(TypeError):  # the items have no hash
            is_reversed = received == sent[::-1] and list(received) != list(set(sent))
            if len(items := set(sent)) == len(sent) and items == set(received) and not is_reversed:
                return True
    else:
        old, new = _fields(sent), _fields(received)
        if type(sent) is not type(received) or not old or not new or old.keys() != new.keys():
            return False
    return all(before == after or _is_reordered(before, after) for _, before, after in _pair_parts(sent, received))


def _pair_parts(sent: Any, received: Any) -> Iterator[_Pair]:
    """Yields each item, key and field that has arrived, with what it has become."""
    if isinstance(sent, _SEQUENCES):
        if isinstance(received, list | tuple):
            yield from zip(range(len(sent)), sent, received, strict=False)
        elif isinstance(received, set | frozenset):
            items = (item for item in sent if type(item) not in SIMPLE_TYPES and item not in received)
            yield from ((0, item, plain) for item in items if (plain := _as_json(item)) in received)
    elif (old := _fields(sent)) is not None and (new := _fields(received)) is not None:
        for name, value in old.items():
            if name in new:
                yield name if type(name) is str else str(to_plain(name)), value, new[name]
        if old.keys() != new.keys() and isinstance(sent, Mapping) and isinstance(received, _MAPPINGS):
            yield from _pair_converted_keys(old, new)


def _pair_converted_keys(sent: Mapping[Any, Any], received: Mapping[Any, Any]) -> Iterator[_Pair]:
    if len(sent) != len(received):  # a TypedDict drops keys, and 1 and "1" become one key
        yield from ((None, key, str(key)) for key in sent if key not in received and not isinstance(key, str))
        return
    for (key, value), (new_key, new_value) in zip(sent.items(), received.items(), strict=True):
        if key not in received:
            yield None, key, new_key
            yield str(new_key), value, new_value


def _sample_items(sent: list[Any], received: list[Any]) -> Iterable[_Pair]:
    """Like `_pair_parts`. A list of single values or flat rows needs only one item for each kind of conversion."""
    if {*map(type, sent), *map(type, received)} == {dict}:
        rows: dict[object, _Pair] = {}
        for index, (old, new) in enumerate(zip(sent, received, strict=False)):
            rows.setdefault((*old, *map(type, old.values()), *map(type, new.values())), (index, old, new))
        if all(SIMPLE_TYPES.issuperset(map(type, new.values())) for _, _, new in rows.values()):
            return rows.values()
    if sent and received and (type(sent[0]) in SIMPLE_TYPES or type(received[0]) in SIMPLE_TYPES):
        kinds = list(zip(map(type, sent), map(type, received), strict=False))
        if not any(map(SIMPLE_TYPES.isdisjoint, distinct := dict.fromkeys(kinds))):
            return [(index, sent[index], received[index]) for index in map(kinds.index, distinct)]
    return _pair_parts(sent, received)


def _as_json(item: object) -> object:
    plain = msgspec.json.decode(encode_json(item))
    return plain if type(plain) in SIMPLE_TYPES else item


@cache_by_class
def find_record_bases(cls: type) -> list[type]:
    """Returns the base classes with fields that cannot stand for this class. A JobRef can stand for a JobHandle."""
    if f"{cls.__module__}.{cls.__name__}" == "leaseforge.tasks.enqueuer.JobHandle":
        return []
    return [base for base in cls.__mro__[1:] if is_record(base) and not base.__module__.startswith(_LIBRARIES)]


def find_part(value: Any, path: Path) -> Any:
    """Returns the part of a value at this path, or MISSING."""
    for key in path:
        value = next((part for name, part in list_parts(value) if name == key), MISSING)
    return value.root if is_root_model(type(value)) else value


def list_parts(value: Any) -> Iterable[tuple[str | int, Any]]:
    """Returns the items or the fields of a value, each with its key in a path."""
    value = value.root if is_root_model(type(value)) else value
    if isinstance(value, _SEQUENCES):
        return enumerate(value)
    return ((name if type(name) is str else str(to_plain(name)), part) for name, part in (_fields(value) or {}).items())


def _fields(value: Any) -> Mapping[Any, Any] | None:
    """Returns the parts of an object by their names in JSON, or None if the value is not an object."""
    if type(value) in SIMPLE_TYPES:
        return None
    if isinstance(value, _MAPPINGS):
        return value
    if isinstance(value, msgspec.Struct):
        config = value.__struct_config__
        tag = {config.tag_field: config.tag} if config.tag_field else {}
        return tag | dict(zip(value.__struct_encode_fields__, msgspec.structs.astuple(value), strict=True))
    if (names := _find_field_names(type(value))) is not None:
        return {name: getattr(value, name, None) for name in names}
    return vars(value) | (value.model_extra or {}) if is_model(type(value)) else None


@cache_by_class
def _find_field_names(cls: type) -> list[str] | None:
    """Returns the fields of a dataclass or a class of attrs, or None for another class."""
    fields = dataclasses.fields(cls) if dataclasses.is_dataclass(cls) else getattr(cls, "__attrs_attrs__", None)
    return None if fields is None else [field.name for field in fields]
