"""Converts payloads and results to and from JSON.

msgspec does the work. Pydantic models are recognised by their methods. See also pydantic_types.py.
"""

import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import lru_cache
from pathlib import PurePath
from typing import Any

import msgspec
import msgspec.inspect

from leaseforge.values.pydantic_types import (
    PydanticType,
    create_pydantic_type,
    describe_errors,
    find_parts,
    has_pydantic_rules,
    is_from_pydantic,
    is_model,
)
from leaseforge.values.time_formats import add_time_formats

_MASKED_SECRET = "'**********'"  # noqa: S105 -- Pydantic writes this in place of a secret
_SUPPORTED_TYPES = "JSON types, a dataclass, a TypedDict, a msgspec.Struct or a Pydantic model"
SIMPLE_TYPES: frozenset[type] = frozenset({str, int, float, bool, type(None)})
BINARY_TYPES = (bytes, bytearray, memoryview)
_LAZY_TEXT = frozenset({"django.utils.functional.Promise", "flask_babel.speaklater.LazyString"})
_NUMPY_KINDS = {"b": bool, "i": int, "u": int, "f": float}
# Decimals, because two different numbers can give the same float.
decode_exactly = msgspec.json.Decoder(float_hook=Decimal).decode
encode_sorted = msgspec.json.Encoder(decimal_format="number", order="sorted").encode


def cache_by_class[Result](function: Callable[[Any], Result]) -> Callable[[Any], Result]:
    """Caches a function of a class. The cache is limited, because a program can create classes at run time."""
    return lru_cache(1024)(function)


def to_plain(value: Any) -> Any:
    """Returns the value of an Enum member, of a subclass of str, int or float, or of a NumPy number.

    Leaves the rest.
    """
    if type(value) in SIMPLE_TYPES:
        return value
    if isinstance(value, Enum):
        return to_plain(value.value)
    # Not `str(value)` and the like, which a subclass can override.
    if isinstance(value, str):
        return str.__str__(value)
    if isinstance(value, int):
        return int.__int__(value)
    if isinstance(value, float):
        return float.__float__(value)
    return _NUMPY_KINDS[value.dtype.kind](value) if _is_numpy_number(value) else value


def _is_numpy_number(value: Any) -> bool:
    return _is_from_numpy(value, "generic") and value.dtype.kind in _NUMPY_KINDS


def _is_from_numpy(value: object, class_name: str) -> bool:
    """A program that has such a value has imported NumPy."""
    return issubclass(type(value), getattr(sys.modules.get("numpy"), class_name, ()))


def is_lazy_text(value: object) -> bool:
    """Returns whether the value is a text that Django or Flask-Babel translates at its first use."""
    return any(f"{base.__module__}.{base.__name__}" in _LAZY_TEXT for base in type(value).__mro__)


def _plain_date_class(cls: type) -> Any:
    """Returns `datetime` or `date` for a subclass. Searches its bases, because freezegun replaces both names."""
    return next(base for base in cls.__mro__ if base.__module__ == "datetime")


def to_plain_date[Date: date](value: Date) -> Date:
    """Returns the plain `datetime` or `date` for a value of a subclass."""
    # From the attributes: a pandas Timestamp after the year 9999 has another year in its base class.
    cls: Callable[..., Date] = _plain_date_class(type(value))
    day = value.year, value.month, value.day
    if not isinstance(value, datetime):
        return cls(*day)
    return cls(*day, value.hour, value.minute, value.second, value.microsecond, value.tzinfo, fold=value.fold)


def dump_model(value: Any) -> Any:
    """Converts Pydantic's values, paths, lazy text, NumPy numbers and subclasses of plain types. Raises TypeError."""
    if is_model(type(value)):
        return _dump_fields(value)
    if type(value) is bool:  # the encoder asks only for a key
        raise TypeError("bool is not supported as a key: use a string")
    if issubclass(type(value), str | int | float) or _is_numpy_number(value):
        return to_plain(value)
    if isinstance(value, PurePath):
        return str(value)
    if issubclass(type(value), date) and value == value:  # pandas' NaT is a datetime that differs from itself
        return to_plain_date(value)
    if issubclass(type(value), timedelta):  # not from the attributes: pendulum gives `seconds` a sign
        return timedelta(seconds=value.total_seconds())
    if issubclass(type(value), time):
        return time(value.hour, value.minute, value.second, value.microsecond, value.tzinfo, fold=value.fold)
    if issubclass(type(value), Decimal):
        return Decimal(value)
    if issubclass(type(value), bytes):
        return bytes(memoryview(value))
    if is_lazy_text(value):
        return to_plain(str(value))
    if hasattr(type(value), "get_secret_value"):
        raise TypeError(f"{type(value).__name__} would be stored as asterisks: pass an id instead")
    if is_from_pydantic(type(value)):  # such as HttpUrl
        return _own_type(type(value)).adapter.dump_python((value,), mode="json")[0]
    advice = "convert it with .tolist()" if _is_from_numpy(value, "ndarray") else f"use an id, {_SUPPORTED_TYPES}"
    raise TypeError(f"{type(value).__name__} is not supported: {advice}")


_own_type = cache_by_class(create_pydantic_type)


def _dump_fields(model: Any) -> Any:
    # Field names, because a field can have different aliases for reading and writing.
    fields = model.model_dump(mode="json", by_alias=False, round_trip=True, warnings=False)
    has_mask = encode_json(fields).find(b"***") >= 0 and _MASKED_SECRET in repr(fields)  # `repr` alone is slow
    if has_mask and f"{_MASKED_SECRET})" in repr(model.model_dump()):
        raise TypeError(f"{type(model).__name__} has a secret that would be stored as asterisks: pass an id instead")
    return fields


encode_json: Callable[[Any], bytes] = msgspec.json.Encoder(enc_hook=dump_model).encode


def sort_keys(body: bytes) -> bytes:
    """Returns JSON with sorted keys and without spaces, for comparisons. Returns other bytes unchanged."""
    try:
        return encode_sorted(decode_exactly(body))
    except msgspec.MsgspecError, ValueError, ArithmeticError, RecursionError:
        return body


@cache_by_class
def is_root_model(cls: type) -> bool:
    """Returns whether the class is a Pydantic model that stands for one value."""
    return is_model(cls) and any(base.__name__ == "RootModel" for base in cls.__mro__)


def has_models(annotation: Any) -> bool:
    """Returns whether Pydantic decodes a part of the annotation."""
    return any(is_model(cls) or isinstance(cls, PydanticType) for cls in _custom_classes(annotation))


def _is_path(cls: object) -> bool:
    return isinstance(cls, type) and issubclass(cls, PurePath)


def _is_date(cls: object) -> bool:
    """Returns whether plain dates are instances of the class. Under freezegun, msgspec takes it for a custom one."""
    return isinstance(cls, type) and issubclass(cls, date) and isinstance(_plain_date_class(cls).min, cls)


def load_model(model: Any, value: Any) -> Any:
    """Converts plain JSON values to a class that msgspec does not know."""
    if model is object:
        return value
    if isinstance(model, PydanticType):
        body = encode_json(value)
        if not model.only_checks:
            return model.validate(body)
        model.check_limits(body)
        return msgspec.json.decode(body, type=model.annotation, dec_hook=load_model)
    if not is_model(model):
        if _is_path(model):
            return model(msgspec.convert(value, str))
        return msgspec.convert(value, _plain_date_class(model))
    try:
        # From JSON text, because strict models refuse a Python string for a date.
        return model.model_validate_json(encode_json(value), by_name=True)
    except ValueError as error:
        if not hasattr(error, "errors"):
            raise
        raise ValueError(describe_errors(error.errors(), model.__name__)) from None


def decoder(annotation: Any) -> Callable[[bytes], Any]:
    """Returns a function that decodes JSON to this type; `bytes` stay unchanged. Raises like `to_decodable`."""
    return bytes if annotation is bytes else msgspec.json.Decoder(to_decodable(annotation), dec_hook=load_model).decode


def to_decodable(annotation: Any) -> Any:
    """Returns the annotation for msgspec: itself, or a `PydanticType` if only Pydantic understands it.

    Raises TypeError for an unsupported type, and NameError if the type of a field does not exist.
    """
    models = [part for part in find_parts(annotation) if isinstance(part, type) and is_model(part)]
    for model in models:
        if model.__name__ == "BaseModel" and model.__module__.startswith("pydantic."):
            raise TypeError("BaseModel has no fields: name the class of your model")
        model.model_rebuild()  # type: ignore[attr-defined]
    problem = _find_decoding_problem(annotation)
    if has_pydantic_rules(annotation) or (problem and models):
        with suppress(TypeError):
            cls = create_pydantic_type(annotation)
            if not (problem and cls.only_checks):
                return cls
    if problem:
        raise TypeError(problem)
    return annotation


def find_unchecked_rules(annotation: Any) -> str:
    """Returns why a usable annotation has Pydantic's constraints or validators that nothing applies. Otherwise ''."""
    try:
        if has_pydantic_rules(annotation):
            create_pydantic_type(annotation)
    except TypeError as error:
        return f"{error}. Use `msgspec.Meta` in place of Pydantic's constraints, or use a Pydantic model"
    return ""


def _find_decoding_problem(annotation: Any) -> str:
    try:
        classes = list(_custom_classes(annotation))
        msgspec.json.Decoder(annotation, dec_hook=load_model)
    except TypeError as error:
        return _with_cure(str(error))
    for cls in classes:
        if not (cls is object or is_model(cls) or isinstance(cls, PydanticType) or _is_path(cls) or _is_date(cls)):
            return f"{getattr(cls, '__name__', cls)} is not supported: use {_SUPPORTED_TYPES}"
    return ""


def _with_cure(message: str) -> str:
    """Adds what to do to msgspec's reason for refusing a type."""
    if "union" in message.lower():
        return f"{message}. Use Pydantic models, or `msgspec.Struct` with `tag=True`. Otherwise name one type"
    if message.endswith(".Self' is not supported"):
        return f"{message}: write the name of the class"
    return f"{message}: use {_SUPPORTED_TYPES}" if message.endswith("is not supported") else message


def _custom_classes(annotation: Any) -> Iterator[Any]:
    """Yields the classes that msgspec does not know, at any depth of the annotation."""
    return (node.cls for node in _type_nodes(annotation) if isinstance(node, msgspec.inspect.CustomType))


def _type_nodes(annotation: Any) -> Iterator[object]:
    pending: list[object] = [msgspec.inspect.type_info(annotation)]
    seen = set()
    while pending:
        node = pending.pop()
        if isinstance(node, tuple):
            pending += node
        elif isinstance(node, msgspec.inspect.Type | msgspec.inspect.Field) and id(node) not in seen:
            seen.add(id(node))
            yield node
            pending += msgspec.structs.astuple(node)


def field_names(annotation: Any) -> list[str] | None:
    """Returns the names that the fields of a class have in JSON, or None if the annotation does not fix them."""
    info = annotation.describe() if isinstance(annotation, PydanticType) else msgspec.inspect.type_info(annotation)
    if isinstance(info, msgspec.inspect.DataclassType | msgspec.inspect.TypedDictType | msgspec.inspect.StructType):
        return [field.encode_name for field in info.fields]
    return list(annotation.model_fields) if is_model(annotation) else None


def result_decoder(annotation: Any) -> Callable[[bytes], Any]:
    """Like `decoder`, for results: a worker stores bytes unchanged, and None as an empty result."""
    if annotation is Any:
        return decode_result
    if annotation in (bytes, bytearray, memoryview):
        return lambda result: annotation(result)
    if annotation == bytes | None:
        return lambda result: result or None
    decode = decoder(annotation)
    return lambda result: decode(result or b"null")


def decode_result(result: bytes) -> Any:
    """Decodes a result of unknown type: None if it is empty, else its JSON value, or the bytes if they are not JSON."""
    if not result:
        return None
    try:
        return msgspec.json.decode(result)
    except msgspec.DecodeError, UnicodeDecodeError:
        return result


def json_schema(annotation: Any, *, has_default: bool = False, by_alias: bool = False) -> bytes:
    """Returns the annotation as JSON Schema, or b"" if it has none. With `has_default`, a job needs no payload."""
    if annotation in (bytes, Any):
        return b""
    definitions: dict[str, Any] = {}

    def model_schema(model: Any) -> dict[str, Any]:
        if _is_path(model):
            return {"type": "string"}
        if not is_model(model) and not isinstance(model, PydanticType):
            raise NotImplementedError
        schema: dict[str, Any]
        if isinstance(model, PydanticType) and model.only_checks:
            schema = msgspec.json.schema(model.annotation, schema_hook=model_schema)
            add_time_formats(schema, model.annotation)
        else:
            schema = (model.model_json_schema if is_model(model) else model.json_schema)(by_alias=by_alias)
        definitions.update(schema.pop("$defs", {}))  # references start at the root of the document
        return schema

    try:
        schema = msgspec.json.schema(annotation, schema_hook=model_schema)
        if definitions:
            schema["$defs"] = definitions | schema.get("$defs", {})
        add_time_formats(schema, annotation)
        if has_default:
            schema["default"] = None
        return encode_json(schema)
    except Exception:  # the schema hooks of a model can raise anything
        return b""
