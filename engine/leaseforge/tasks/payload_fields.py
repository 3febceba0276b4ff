"""Finds out whether a function for `key`, `unique` or `cost` returns one field of the payload unchanged.

A program without the task's code can then read the value from the JSON.
"""

from collections.abc import Sequence
from enum import Enum
from operator import attrgetter, itemgetter
from types import FunctionType
from typing import Any, NoReturn

import msgspec
from msgspec import inspect

from leaseforge.model.task_options import Computed, FieldKind
from leaseforge.values.payloads import to_plain
from leaseforge.values.pydantic_types import TEXT_CONVERSIONS, PydanticType, is_model

_KINDS: dict[type, FieldKind] = {
    inspect.StrType: "str",
    inspect.IntType: "int",
    inspect.UUIDType: "uuid",
    inspect.FloatType: "any",
    inspect.LiteralType: "any",
    inspect.AnyType: "any",
}
_MODEL_KINDS: dict[str, FieldKind] = {"str": "str", "int": "lax_int", "uuid": "uuid", "float": "any", "literal": "any"}


class _Probe:
    """Stands for a part of the payload. It records each field that is read, and allows nothing else."""

    def __init__(self, reads: list[str], path: tuple[str, ...] = ()) -> None:
        self._state = reads, path

    def __getattr__(self, name: str) -> _Probe:
        reads, path = self._state
        if type(name) is not str:
            raise TypeError
        reads.append(name)
        return _Probe(reads, (*path, name))

    def _refuse(self, *_: object) -> NoReturn:
        raise TypeError

    __getitem__ = __getattr__
    __bool__ = __eq__ = __hash__ = __iter__ = __repr__ = _refuse


def trace_path(function: object) -> list[str] | None:
    """Returns the fields through which a function of the payload reaches its result. None for any other function."""
    reads: list[str] = []
    path = _trace(function, reads, _Probe(reads))
    return path if path == reads else None


def trace_argument(function: object, names: Sequence[str]) -> list[str] | None:
    """Like `trace_path`, for a function of these arguments. The path starts with the name of one of them."""

    def trace(constants: dict[str, object]) -> list[str] | None:
        reads: list[str] = []
        path = _trace(function, reads, **{name: _Probe(reads, (name,)) for name in names} | constants)
        return path if path and path[1:] == reads else None

    if (path := trace({})) is None:
        return None
    # A probe does not notice `is`, as in `"vip" if urgent is True else shop`.
    others = [name for name in names if name != path[0]]
    groups = [others, *([name] for name in others)]
    is_independent = all(
        trace(dict.fromkeys(group, value)) == path for group in groups for value in (None, True, False)
    )
    return path if is_independent else None


def _trace(function: object, reads: list[str], /, *args: Any, **kwargs: Any) -> list[str] | None:
    """Returns the path of the probe that the function returns.

    It calls a copy that has no globals, builtins or closure, and so no effects.
    """
    names: Sequence[str] = ()
    try:
        if isinstance(function, FunctionType):
            names, function = function.__code__.co_names, FunctionType(function.__code__, {"__builtins__": {}})
        elif not isinstance(function, attrgetter | itemgetter):
            return None
        result = function(*args, **kwargs)
    except Exception:  # it does more than reading fields
        return None
    return list(result._state[1]) if type(result) is _Probe and set(names) <= set(reads) else None


def describe_field(annotation: Any, path: Sequence[str]) -> Computed:
    """Returns the place of a field in the JSON. It has none if decoding the annotation could change the value."""
    info, default = inspect.type_info(annotation), None
    names: list[str] = []
    for position, name in enumerate(path):
        info, default = _without_none(info), None
        match info:
            case inspect.CustomType() if is_model(info.cls):
                model: Any = info.cls
                return _describe_pydantic_field(model.__pydantic_core_schema__, names, path[position:])
            case inspect.CustomType() if isinstance(info.cls, PydanticType):
                return _describe_pydantic_field(info.cls.core_schema(), names, path[position:])
            case inspect.StructType(array_like=False) | inspect.DataclassType() | inspect.TypedDictType():
                field = next((each for each in info.fields if each.name == name), None)
                if field is None or any(hasattr(info.cls, hook) for hook in ("__post_init__", "__attrs_post_init__")):
                    return Computed()
                info, name, default = field.type, field.encode_name, field.default
            case inspect.DictType(key_type=inspect.StrType() | inspect.AnyType()):
                info = info.value_type
            case inspect.AnyType():
                pass
            case _:
                return Computed()
        names.append(name)
    return _describe_value(names, _kind_of(_without_none(info)), default)


def plain_default(default: object) -> Any:
    """Returns a default that can be published, or None."""
    value = to_plain(default)
    return value if type(value) in (str, int, float) else None


def _describe_value(path: list[str], kind: FieldKind | None, default: object) -> Computed:
    # In a nested object, the default of the outer field may apply instead.
    own_default = None if len(path) > 1 or default is msgspec.NODEFAULT else plain_default(default)
    return Computed((tuple(path),), kind, own_default) if kind else Computed()


def _without_none(info: inspect.Type) -> inspect.Type:
    if isinstance(info, inspect.Metadata):
        return _without_none(info.type)
    if isinstance(info, inspect.CustomType) and isinstance(info.cls, PydanticType) and not info.cls.can_convert:
        return _without_none(plain) if (plain := info.cls.describe()) else info
    if isinstance(info, inspect.UnionType):
        members = [member for member in info.types if not isinstance(member, inspect.NoneType)]
        return _without_none(members[0]) if len(members) == 1 else inspect.UnionType(tuple(members))
    return info


def _kind_of(info: inspect.Type) -> FieldKind | None:
    if isinstance(info, inspect.EnumType):
        return _kind_of_enum(info.cls)
    if isinstance(info, inspect.UnionType):
        return "any" if all(_KINDS.get(type(member)) in ("str", "int", "any") for member in info.types) else None
    return _KINDS.get(type(info))


def _kind_of_enum(cls: type[Enum]) -> FieldKind | None:
    """With `_missing_`, an enum turns other values into its members."""
    if any("_missing_" in vars(base) for base in cls.__mro__ if base is not Enum):
        return None
    return "str" if all(isinstance(member.value, str) for member in cls) else "int"


def _describe_pydantic_field(schema: Any, outer: list[str], path: Sequence[str]) -> Computed:
    """Reads Pydantic's core schema, in which each validator is a separate node."""
    definitions = {each["ref"]: each for each in schema.get("definitions", ())}

    def unwrap(node: Any) -> Any:
        while node["type"] in ("definitions", "definition-ref", "default", "nullable") and "on_error" not in node:
            node = definitions[node["schema_ref"]] if node["type"] == "definition-ref" else node["schema"]
        return node

    for name in path:
        node = unwrap(schema)
        if node.get("post_init") or node.get("custom_init"):
            return Computed()
        field = _list_pydantic_fields(node).get(name)
        config = node.get("config", {})
        if field is None or "validation_alias" in field or any(config.get(f"str_{c}") for c in TEXT_CONVERSIONS):
            return Computed()
        schema = field["schema"]
    node = unwrap(schema)
    kind = _kind_of_enum(node["cls"]) if node["type"] == "enum" else _MODEL_KINDS.get(node["type"])
    is_converted = any(map(node.get, TEXT_CONVERSIONS))
    return _describe_value([*outer, *path], None if is_converted else kind, schema.get("default"))


def _list_pydantic_fields(node: Any) -> dict[str, Any]:
    """Returns the fields of a class by name. It returns none if a validator gets the whole object."""
    if node["type"] == "dataclass":
        return {field["name"]: field for field in node["schema"].get("fields", ())}
    if node["type"] == "model":
        return dict(node["schema"].get("fields", {}))
    return dict(node["fields"]) if node["type"] == "typed-dict" else {}
