"""Compares the value that a caller passes with the value that the task will get from JSON."""

import dataclasses
from collections.abc import Mapping
from typing import Any

import msgspec

from leaseforge.model.payloads import dump_model, is_model

SIMPLE_TYPES: frozenset[type] = frozenset({str, int, float, bool, type(None)})


def find_non_json_type(value: object) -> str | None:
    """Names the type of a part of `value` that JSON would change. Returns None if it changes nothing."""
    pending: list[Any] = [value]
    for item in pending:
        if type(item) is dict:
            if key_types := [type(key) for key in item if type(key) is not str]:
                return f"{key_types[0].__name__} as a key"
            pending += item.values()
        elif type(item) is list:
            pending += item
        elif type(item) not in SIMPLE_TYPES:
            return type(item).__name__
    return None


def turns_bytes_into_text(sent: object, received: object) -> bool:
    """Returns whether bytes arrive as Base64 text, because no annotation decodes them."""
    pending = [(sent, received)]
    for before, after in pending:
        if type(after) is str:
            if isinstance(before, bytes | bytearray | memoryview):
                return True
        elif type(after) is dict and isinstance(before, dict):
            for name, value in before.items():
                if type(value) not in SIMPLE_TYPES:
                    pending.append((value, after.get(name, after.get(str(name)))))
        elif type(after) is list and isinstance(before, list | tuple):
            pending += zip(before, after, strict=False)
    return False


def describe_loss(sent: object, received: object) -> str | None:
    """Says what an annotation takes from a value, and how to keep it. Returns None if nothing is lost."""
    pending = [(sent, received)]
    for before, after in pending:
        if _is_equal(before, after):
            continue
        if isinstance(before, str) and isinstance(after, bytes | bytearray):
            return "text arrives as different bytes. Pass bytes, or annotate it as str"
        if type(before) is type(after) and is_model(type(before)) and dump_model(before) != dump_model(after):
            return f"{type(before).__name__} changes when it is validated again. Make its validators safe to run twice"
        if isinstance(before, list | tuple) and isinstance(after, list | tuple):
            pending += zip(before, after, strict=False)
        elif (old := _fields(before)) is not None and (new := _fields(after)) is not None:
            if loss := _describe_lost_fields(before, after, [str(name) for name in old if name not in new]):
                return loss
            pending += ((value, new[name]) for name, value in old.items() if name in new)
    return None


def _describe_lost_fields(before: object, after: object, lost: list[str]) -> str | None:
    if not isinstance(before, Mapping):
        if type(before) is type(after) or isinstance(after, dict) or not (lost or isinstance(before, type(after))):
            return None
        return f"{type(before).__name__} arrives as {type(after).__name__}. Annotate the class that you pass"
    # A model may read a key under another name, and a dictionary may convert its keys.
    if not lost or is_model(type(after)) or (isinstance(after, dict) and len(after) == len(before)):
        return None
    return f"the key `{lost[0]}` does not arrive. Add it to the annotated type, or leave it out"


def _is_equal(before: object, after: object) -> bool:
    try:
        return type(before) is type(after) and (before == after) is True
    except Exception:  # a class can define any comparison
        return False


def _fields(value: Any) -> Mapping[Any, Any] | None:
    """Returns the parts of an object by their names in JSON, or None if the value is not an object."""
    if isinstance(value, Mapping):
        return value
    if isinstance(value, msgspec.Struct):
        config = value.__struct_config__
        tag = {config.tag_field: config.tag} if config.tag_field else {}
        return tag | dict(zip(value.__struct_encode_fields__, msgspec.structs.astuple(value), strict=True))
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name, None) for field in dataclasses.fields(value)}
    if hasattr(type(value), "__attrs_attrs__"):
        return {field.name: getattr(value, field.name, None) for field in value.__attrs_attrs__}
    return vars(value) if is_model(type(value)) else None
