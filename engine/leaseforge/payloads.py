"""Converts payloads and results to and from JSON.

msgspec does the work. Pydantic models are recognised by their methods, so Pydantic is never imported.
"""

from collections.abc import Callable, Iterator
from typing import Any

import msgspec
import msgspec.inspect

_MASKED_SECRET = "'**********'"  # noqa: S105 -- Pydantic writes this in place of a secret


def _is_model(cls: type) -> bool:
    return hasattr(cls, "model_validate_json")


def dump_model(value: Any) -> Any:
    """Returns a Pydantic model as JSON values. This is msgspec's `enc_hook`: it raises TypeError for other objects."""
    if not _is_model(type(value)):
        raise TypeError(f"Encoding objects of type {type(value).__name__} is unsupported")
    # Field names, because a field can have different aliases for reading and writing.
    fields = value.model_dump(mode="json", by_alias=False, round_trip=True)
    if _MASKED_SECRET in repr(fields) and f"{_MASKED_SECRET})" in repr(value.model_dump()):
        raise TypeError(f"{type(value).__name__} has a secret that would be stored as asterisks: pass an id instead")
    return fields


encode_json: Callable[[Any], bytes] = msgspec.json.Encoder(enc_hook=dump_model).encode


def _load_model(model: Any, value: Any) -> Any:
    if model is object:
        return value
    try:
        # From JSON text, because strict models refuse a Python string for a date.
        return model.model_validate_json(encode_json(value), by_name=True)
    except ValueError as error:
        if not hasattr(error, "errors"):
            raise
        # Pydantic's own message quotes the input, which must stay out of logs.
        problems = (f"{'.'.join(map(str, (model.__name__, *e['loc'])))}: {e['msg']}" for e in error.errors())
        raise ValueError("; ".join(problems)) from None


def decoder(annotation: Any) -> Callable[[bytes], Any]:
    """Returns a function that decodes JSON to this type; `bytes` stay unchanged.

    Raises TypeError for an unsupported type, and NameError if the type of a field does not exist.
    """
    if annotation is bytes:
        return bytes
    for cls in _custom_classes(annotation):
        if _is_model(cls):
            cls.model_rebuild()
        elif cls is not object:
            raise TypeError(
                f"{getattr(cls, '__name__', cls)} is not supported: "
                "use JSON types, a dataclass, a TypedDict, a msgspec.Struct or a Pydantic model"
            )
    return msgspec.json.Decoder(annotation, dec_hook=_load_model).decode


def _custom_classes(annotation: Any) -> Iterator[Any]:
    """Yields the classes that msgspec does not know, at any depth of the annotation."""
    root = msgspec.inspect.type_info(annotation)
    pending: list[object] = [root]
    seen = set()
    while pending:
        node = pending.pop()
        if isinstance(node, msgspec.inspect.CustomType):
            yield node.cls
        elif isinstance(node, tuple):
            pending += node
        elif isinstance(node, msgspec.inspect.Type | msgspec.inspect.Field) and id(node) not in seen:
            seen.add(id(node))
            pending += msgspec.structs.astuple(node)


def field_names(annotation: Any) -> list[str] | None:
    """Returns the names that the fields of a class have in JSON, or None if the annotation does not fix them."""
    info = msgspec.inspect.type_info(annotation)
    if isinstance(info, msgspec.inspect.DataclassType | msgspec.inspect.TypedDictType | msgspec.inspect.StructType):
        return [field.encode_name for field in info.fields]
    return list(annotation.model_fields) if _is_model(annotation) else None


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
    except (msgspec.DecodeError, UnicodeDecodeError):
        return result


def json_schema(annotation: Any) -> bytes:
    """Returns the annotation as JSON Schema, or b"" if there is no schema for it."""
    if annotation in (bytes, Any):
        return b""
    definitions: dict[str, Any] = {}

    def model_schema(model: Any) -> dict[str, Any]:
        if not _is_model(model):
            raise NotImplementedError
        schema: dict[str, Any] = model.model_json_schema(by_alias=False)
        definitions.update(schema.pop("$defs", {}))  # references start at the root of the document
        return schema

    try:
        schema = msgspec.json.schema(annotation, schema_hook=model_schema)
        if definitions:
            schema["$defs"] = definitions | schema.get("$defs", {})
        return encode_json(schema)
    except (TypeError, ValueError, RuntimeError, msgspec.MsgspecError):
        return b""
