"""Writes the type of a signal as text and reads it back, so that the console can check a value without the task.

A shape is a type as Python writes it, with classes spelled out: `{'id': int(gt=0), 'note': NotRequired[str]}`.
Validators and patterns are left out.
"""

import ast
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import PurePath
from typing import Annotated, Any, Literal, NotRequired, Optional, TypedDict, Union
from uuid import UUID

import msgspec
from msgspec import inspect

from leaseforge.values.payloads import to_decodable
from leaseforge.values.pydantic_types import PydanticType, is_model

MAX_SHAPE_BYTES = 2048
_MAX_DEPTH = 4
_SIMPLE: dict[type, type] = {
    inspect.StrType: str,
    inspect.IntType: int,
    inspect.FloatType: float,
    inspect.BoolType: bool,
    inspect.DateTimeType: datetime,
    inspect.DateType: date,
    inspect.TimeType: time,
    inspect.TimeDeltaType: timedelta,
    inspect.DecimalType: Decimal,
    inspect.UUIDType: UUID,
}
_NAMES: dict[str, Any] = {each.__name__: each for each in (*_SIMPLE.values(), list, dict, set, frozenset, tuple)} | {
    "Any": Any,
    "object": Any,
    "bytes": Any,
    "NoneType": None,
    "List": list,
    "Dict": dict,
    "Optional": Optional,
    "Union": Union,
    "NotRequired": NotRequired,
}
_LIMITS = ("gt", "ge", "lt", "le", "min_length", "max_length", "tz")
_UNKNOWN_CLASS = str | int | float | bool | list[Any] | dict[str, Any]
"""A step without `value_shape` has only the name of a class. Its values can be anything but null."""


def write_shape(annotation: Any, stored_name: str) -> str:
    """Returns the shape of a type, or "" if its stored name says as much. A long shape loses its inner levels."""
    if annotation is Any or read_shape(stored_name) == annotation:
        return ""
    if isinstance(cls := to_decodable(annotation), PydanticType) and (cls.can_convert or not cls.describe()):
        return "object"  # only the task can check the value
    shapes = (_write(inspect.type_info(annotation), depth) for depth in range(_MAX_DEPTH, 0, -1))
    shape = next((shape for shape in shapes if len(shape.encode()) <= MAX_SHAPE_BYTES), "")
    return "" if shape == "Any" else shape


def _write(info: inspect.Type, depth: int) -> str:
    if not depth:
        return "Any"
    match info:
        case inspect.Metadata():
            return _write(info.type, depth)
        case inspect.NoneType():
            return "None"
        case inspect.LiteralType():
            return f"Literal{list(info.values)!r}"
        case inspect.EnumType():
            return _write_enum(info.cls)
        case inspect.UnionType():
            shapes = [_write(member, depth) for member in info.types]
            if sum(shape.startswith("{") for shape in shapes) > 1:  # only their tags tell them apart
                shapes = ["dict" if shape.startswith("{") else shape for shape in shapes]
            return " | ".join(dict.fromkeys(shapes))
        case inspect.TupleType():
            return f"tuple[{', '.join(_write(item, depth - 1) for item in info.item_types) or '()'}]"
        case inspect.CollectionType():
            return f"list[{_write(info.item_type, depth - 1)}]"
        case inspect.DictType():
            return f"dict[str, {_write(info.value_type, depth - 1)}]"
        case inspect.StructType(array_like=True) | inspect.NamedTupleType():
            return "list"
        case inspect.StructType() | inspect.DataclassType() | inspect.TypedDictType():
            return _write_record(
                [(each.encode_name, _write(each.type, depth - 1), each.required) for each in info.fields]
            )
        case inspect.CustomType() if is_model(info.cls):
            return _write_model(info.cls)
        case inspect.CustomType() if issubclass(info.cls, PurePath):
            return "str"
    if type(info) not in _SIMPLE:
        return "Any"
    limits = ", ".join(f"{name}={value}" for name in _LIMITS if (value := getattr(info, name, None)) is not None)
    return _SIMPLE[type(info)].__name__ + (f"({limits})" if limits else "")


def _write_enum(cls: type[Enum]) -> str:
    """With `_missing_`, an enum accepts more than its members, so only their type is checked."""
    values = [member.value for member in cls]
    if any("_missing_" in vars(base) for base in cls.__mro__ if base is not Enum):
        return "str" if all(isinstance(value, str) for value in values) else "int"
    return f"Literal{values!r}"


def _write_model(model: Any) -> str:
    """Pydantic converts values by other rules, so only the names of a model's fields are checked."""
    if "root" in model.model_fields:
        return "Any"
    fields = model.model_fields.items()
    return _write_record([(name, "Any", each.is_required() and not each.validation_alias) for name, each in fields])


def _write_record(fields: list[tuple[str, str, bool]]) -> str:
    members = (f"{name!r}: {shape if is_required else f'NotRequired[{shape}]'}" for name, shape, is_required in fields)
    return f"{{{', '.join(members)}}}"


def read_shape(text: str) -> Any:
    """Returns the type of a shape, or of the name of a type. It runs no code. Unreadable text gives Any."""
    try:
        annotation = _read(ast.parse(text, mode="eval").body)
        msgspec.json.Decoder(annotation)
    except SyntaxError, TypeError, ValueError, RecursionError:
        return Any
    return annotation


def _read(node: ast.expr) -> Any:
    match node:
        case ast.Constant(value):
            return value
        case ast.Name(name):
            return _NAMES.get(name, _UNKNOWN_CLASS)
        case ast.Tuple(items):
            return tuple(map(_read, items))
        case ast.BinOp(left, ast.BitOr(), right):
            return Union[_read(left), _read(right)]  # noqa: UP007 -- `|` does not join all types
        case ast.Subscript(ast.Name("Literal"), values):
            return Literal[ast.literal_eval(values)]
        case ast.Subscript(ast.Name("Annotated"), ast.Tuple([inner, *_])):
            return _read(inner)
        case ast.Subscript(ast.Name(name), inner) if name in _NAMES:
            return _NAMES[name][_read(inner)]
        case ast.Call(ast.Name(name), [], limits) if name in _NAMES:
            meta = msgspec.Meta(**{str(each.arg): ast.literal_eval(each.value) for each in limits})
            return Annotated[_NAMES[name], meta]
        case ast.Dict(names, values):
            fields = {ast.literal_eval(name): _read(value) for name, value in zip(names, values, strict=True) if name}
            return TypedDict("Record", fields)  # type: ignore[operator]  # the fields are known only now
    return _UNKNOWN_CLASS
