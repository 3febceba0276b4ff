"""Finds the places at which an annotation names no type. JSON is not converted back there."""

import inspect
from collections.abc import Collection, Hashable, Mapping, Sequence
from contextlib import suppress
from dataclasses import is_dataclass
from functools import cached_property
from types import NoneType, UnionType
from typing import (
    Annotated,
    Any,
    Final,
    Never,
    NoExtraItems,
    Union,
    get_args,
    get_origin,
    get_type_hints,
)

import msgspec

from leaseforge.values.payloads import BINARY_TYPES, is_root_model, to_decodable
from leaseforge.values.pydantic_types import PydanticType, has_pydantic_rules, is_model
from leaseforge.values.unions import fill_variables, list_members

Path = Sequence[str | int | None]
"""The names and indexes that lead to a part of a value. None stands for a key of a dictionary."""
MISSING: Final[Any] = inspect.Parameter.empty
"""No annotation. The items of a bare `dict` or `list` have none either."""
_ITEMS = object()


class Annotation:
    """A resolved annotation. With `is_any_untyped`, a written `Any` counts like a missing annotation."""

    def __init__(self, annotation: Any, *, is_any_untyped: bool = False) -> None:
        self._root = annotation
        self._untyped = (MISSING, Any, object) if is_any_untyped else (MISSING,)
        self._parts: dict[Hashable, tuple[Any, dict[object, Any]]] = {}

    @cached_property
    def has_untyped_part(self) -> bool:
        """True if the annotation leaves a type open, at any depth."""
        return any(map(self._is_untyped, self._all_types))

    @cached_property
    def has_validators(self) -> bool:
        """True if decoding runs code of a class, which may change the value."""
        hooks = ("model_validate_json", "__post_init__", "__attrs_attrs__")
        return self._has_pydantic_rules or any(hasattr(each, hook) for each in self._all_types for hook in hooks)

    @cached_property
    def can_convert(self) -> bool:
        """True if it has a validator of Pydantic outside its models, such as `AfterValidator`."""
        cls = to_decodable(self._root) if self._has_pydantic_rules else None
        return isinstance(cls, PydanticType) and cls.can_convert

    @cached_property
    def _has_pydantic_rules(self) -> bool:
        return has_pydantic_rules(self._root)

    @cached_property
    def has_records(self) -> bool:
        """True if it names a class with fields, at any depth."""
        return bool(_find_records(self._all_types))

    @cached_property
    def records(self) -> list[type]:
        """The classes with fields that the whole value may have."""
        return _find_records(list_members(self._root))

    @cached_property
    def open_generics(self) -> list[type]:
        """Those of `records` whose type arguments it leaves open, as in `Page`, `Page[T]` or `Page[Any]`."""
        members = filter(_has_open_arguments, list_members(self._root))
        return [without_type_arguments(cls) for cls in _find_records(list(members))]

    def records_at(self, path: Path) -> list[type]:
        """Returns the classes with fields that the part at this path may have."""
        return _find_records(self._types_at(path))

    @cached_property
    def has_binary_part(self) -> bool:
        """True if the annotation names `bytes` or the like, at any depth."""
        return any(each in BINARY_TYPES for each in self._all_types)

    @cached_property
    def has_extra_items(self) -> bool:
        """True if it names a TypedDict with `extra_items`, at any depth. Decoding drops these items."""
        return any(map(_has_extra_items, self._all_types))

    @cached_property
    def has_model_beside_dict(self) -> bool:
        """True if it has a union of a model and `dict`, at any depth."""
        unions = [_members(part) for each in self._all_types for part in self._parts_of(each).values()]
        classes = ([get_origin(each) or each for each in union] for union in (_members(self._root), *unions))
        return any(dict in union and any(map(is_model, union)) for union in classes)

    def has_extra_items_at(self, path: Path) -> bool:
        """Returns whether the part at this path is such a TypedDict."""
        return any(map(_has_extra_items, self._types_at(path)))

    def is_untyped_at(self, path: Path) -> bool:
        """Returns whether the part at this path arrives as plain JSON, although no annotation asks for that."""
        return any(map(self._is_untyped, self._types_at(path)))

    def union_at(self, path: Path) -> list[Any]:
        """Returns the types that the part at this path may have, if there are several. None does not count."""
        types = [each for each in self._types_at(path) if each not in (None, NoneType) and not is_root_model(each)]
        return types if len(types) > 1 else []

    def _types_at(self, path: Path) -> list[Any]:
        types = _members(self._root)
        for key in path:
            if any(map(self._is_untyped, types)):
                break
            found = (parts.get(key, parts.get(_ITEMS)) for parts in map(self._parts_of, types))
            types = [member for annotation in found for member in _members(annotation)]
        return types

    def _is_untyped(self, member: Any) -> bool:
        return any(member is each for each in self._untyped)

    @cached_property
    def _all_types(self) -> list[Any]:
        types, seen = _members(self._root), set()
        for member in types:
            if _identity(member) not in seen:
                seen.add(_identity(member))
                types += (each for part in self._parts_of(member).values() for each in _members(part))
        return types

    def _parts_of(self, member: Any) -> dict[object, Any]:
        if (key := _identity(member)) not in self._parts:
            self._parts[key] = member, _read_parts(member)  # with the member, so that its id stays in use
        return self._parts[key][1]


def is_record(cls: type) -> bool:
    """Returns whether the class is a model, a Struct, a dataclass or a class of attrs."""
    return is_model(cls) or issubclass(cls, msgspec.Struct) or is_dataclass(cls) or hasattr(cls, "__attrs_attrs__")


def without_type_arguments(cls: type) -> type:
    """Returns `Page` for `Page[int]`, which Pydantic creates as a subclass."""
    return next(base for base in cls.__mro__ if "[" not in base.__name__)


def _has_open_arguments(annotation: Any) -> bool:
    if metadata := getattr(annotation, "__pydantic_generic_metadata__", None):
        return bool(metadata["parameters"]) or Any in metadata["args"]
    return bool(getattr(annotation, "__parameters__", ())) or Any in get_args(annotation)


def _find_records(types: list[Any]) -> list[type]:
    classes = (get_origin(each) or each for each in types)
    return [cls for cls in classes if isinstance(cls, type) and is_record(cls)]


def without_sentinels(annotation: Any) -> Any:
    """Removes the sentinels from a union. They stand for an argument that is left out, and so is not stored."""
    origin, arguments = get_origin(annotation), get_args(annotation)
    if origin is UnionType:
        members = tuple(without_sentinels(each) for each in arguments if not isinstance(each, sentinel))
        return Union[members] if members and members != arguments else annotation  # noqa: UP007
    if origin is Annotated and (inner := without_sentinels(arguments[0])) is not arguments[0]:
        return Annotated[inner, *arguments[1:]]
    if hasattr(annotation, "__value__") and any(isinstance(each, sentinel) for each in _members(annotation)):
        return without_sentinels(fill_variables(annotation.__value__, annotation))
    return annotation


def _has_extra_items(annotation: Any) -> bool:
    cls = get_origin(annotation) or annotation
    is_open = getattr(cls, "__extra_items__", NoExtraItems) not in (NoExtraItems, Never)
    return is_open or any(map(_has_extra_items, getattr(cls, "__orig_bases__", ())))


def _identity(annotation: Any) -> Hashable:
    try:
        hash(annotation)
    except TypeError:
        return id(annotation)
    return (annotation,)


def _members(annotation: Any) -> list[Any]:
    """Like `list_members`, also with the types that a root model stands for."""
    members = []
    for member in list_members(annotation):
        members.append(member)
        if isinstance(member, type) and is_root_model(member):
            members += _members(_read_fields(member)["root"])
    return members


def _read_parts(annotation: Any) -> dict[object, Any]:
    """Returns the annotations of the fields, items and keys of a type."""
    cls, arguments = get_origin(annotation) or annotation, get_args(annotation)
    if not isinstance(cls, type) or issubclass(cls, (str, *BINARY_TYPES, msgspec.Raw)):
        return {}
    with suppress(NameError, TypeError):  # Pydantic resolves names that this module cannot
        if fields := _read_fields(cls):
            return {name: fill_variables(field, annotation) for name, field in fields.items()}
    if issubclass(cls, Mapping):
        return {None: arguments[0], _ITEMS: arguments[-1]} if arguments else {None: MISSING, _ITEMS: MISSING}
    if cls is tuple and arguments and arguments[-1] is not ...:
        return dict(enumerate(arguments))
    return {_ITEMS: arguments[0] if arguments else MISSING} if issubclass(cls, Collection) else {}


def _read_fields(cls: Any) -> dict[object, Any]:
    if is_model(cls):
        extra: dict[object, Any] = {_ITEMS: Any} if cls.model_config.get("extra") == "allow" else {}
        return {name: field.annotation for name, field in cls.model_fields.items()} | extra
    if issubclass(cls, msgspec.Struct):
        return {field.encode_name: field.type for field in msgspec.structs.fields(cls)}
    if issubclass(cls, tuple) and hasattr(cls, "_fields"):
        hints = get_type_hints(cls)
        return {index: hints.get(name, MISSING) for index, name in enumerate(cls._fields)}
    if is_dataclass(cls) or hasattr(cls, "__attrs_attrs__") or hasattr(cls, "__required_keys__"):
        return dict(get_type_hints(cls).items())
    return {}
