"""The encoder of all values: arguments, jobs by name, signals, and the results of steps and tasks."""

import math
import sys
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from typing import Any, Literal, get_args, get_origin

import msgspec

from leaseforge.values.payloads import (
    SIMPLE_TYPES,
    cache_by_class,
    decode_exactly,
    dump_model,
    encode_json,
    encode_sorted,
    is_root_model,
    load_model,
)
from leaseforge.values.pydantic_types import is_model

type Decode = Callable[[bytes], Any]
ENCODING_ERRORS = (TypeError, ValueError, OverflowError, RecursionError)
_CONTAINER_TYPES = frozenset({dict, list})
_COLLECTIONS = (dict, frozendict, list, tuple, set, frozenset)
_EMPTY_FACTORIES = (list, dict, set, frozenset, tuple)
_encode_exactly = msgspec.json.Encoder(decimal_format="number").encode


class _ModelFound(Exception):
    """Ends the quick way of encoding, so that a value without models is never searched for them."""


def _dump_unless_model(value: Any) -> Any:
    if is_model(type(value)):
        raise _ModelFound
    return dump_model(value)


_encode_without_models = msgspec.json.Encoder(enc_hook=_dump_unless_model).encode


def encode_value(value: Any, decode: Decode | None, keeps_unset: bool) -> tuple[bytes, bytes]:
    """Returns the JSON to store, which lacks the unset fields of models, and the JSON with all fields.

    `decode` is that of the reader, if the writer knows it. Raises one of ENCODING_ERRORS.
    """
    try:
        body = _encode_without_models(value)
    except _ModelFound:
        pass
    else:
        return body, body
    whole = encode_json(value)
    return whole if keeps_unset else without_unset_fields(value, whole, decode), whole


def check_finite(value: Any) -> None:
    """Raises ValueError if the value has NaN or infinity, which the encoder writes as null."""
    if type(value) is msgspec.Raw:
        return
    pending = [msgspec.to_builtins(value, enc_hook=dump_model)]
    for item in pending:
        if isinstance(item, float):
            if not math.isfinite(item):
                raise ValueError("it contains NaN or infinity")
        elif isinstance(item, _COLLECTIONS):
            pending += item.values() if isinstance(item, dict | frozendict) else item


def sort_sets(value: Any, body: bytes) -> bytes | None:
    """Returns `body`, the JSON of `value`, with the items of its sets sorted. Returns None if it has no set."""
    if _has_json_types_only(value):
        return None
    data = decode_exactly(body)
    sets = [items for part, items in _parts(value, data) if isinstance(part, set | frozenset)]
    for items in sets:
        if isinstance(items, list):
            items.sort(key=encode_sorted)
    return _encode_exactly(data) if sets else None


def _has_json_types_only(value: Any) -> bool:
    pending = [value]
    for item in pending:
        if type(item) is dict:
            pending += item.values()
        elif type(item) is list:
            pending += () if SIMPLE_TYPES.issuperset(map(type, item)) else item
        elif type(item) not in SIMPLE_TYPES:
            return False
    return True


def without_unset_fields(value: Any, whole: bytes, decode: Decode | None) -> bytes:
    """Leaves the unset fields of models out of `whole`, the JSON of `value`, if `decode` gives the same values.

    Without `decode`, the reader may have another class with other defaults. So only the fields that are None go.
    """
    shorter = whole if _has_json_types_only(value) else _drop_unset_fields(value, whole, only_none=decode is None)
    if shorter == whole:
        return whole
    decode = decode or partial(decode_models, value)
    # The values differ where the annotation is not the model: Any, a dict or a base class.
    for encode in (_encode_with_pydantic, encode_json):
        with suppress(Exception):  # validators of the class can raise anything
            received = encode(decode(shorter))
            if received == whole or received == encode(decode(whole)):
                return shorter
    return whole


def decode_models(value: Any, body: bytes) -> list[Any]:
    """Decodes each model in `value` to its own class. Skips invalid ones, which `model_construct` can build."""
    models = []
    for part, data in _parts(value, msgspec.json.decode(body)):
        if is_model(type(part)):
            with suppress(ValueError):
                models.append(load_model(type(part), data))
    return models


def _encode_with_pydantic(value: Any) -> bytes:
    """Five times as fast as `encode_json` for many models. Only for comparisons: it has other types and formats."""
    body: bytes = sys.modules["pydantic_core"].to_json(value, by_alias=False, round_trip=True)
    return body


def _drop_unset_fields(value: Any, body: bytes, *, only_none: bool) -> bytes:
    """Returns `body`, the JSON of `value`, without the unset fields that its models fill in again when decoded."""
    data = decode_exactly(body)
    has_dropped = False
    for part, fields in _parts(value, data):
        if isinstance(fields, dict) and (optional := _find_optional_fields(type(part))):
            for name in optional.keys() - part.model_fields_set:
                can_go = name in fields and (fields[name] is None or not only_none)
                if can_go and _is_default(optional[name], getattr(part, name, ...), fields[name]):
                    del fields[name]
                    has_dropped = True
    return _encode_exactly(data) if has_dropped else body


@cache_by_class
def _find_optional_fields(cls: Any) -> dict[str, Any]:
    """Returns the fields that the JSON of a model may lack. A union needs a single `Literal` to find the class."""
    fields = cls.model_fields if is_model(cls) and not is_root_model(cls) else {}
    return {
        name: field
        for name, field in fields.items()
        if not field.is_required()
        and not (get_origin(field.annotation) is Literal and len(get_args(field.annotation)) == 1)
    }


def _is_default(field: Any, value: Any, data: Any) -> bool:
    """Compares values, because a list can be changed in place. Most factories, such as uuid4, give a new value."""
    if field.default_factory is None:
        return (value == field.default) is True
    if field.default_factory in _EMPTY_FACTORIES:
        return not value
    return field.default_factory is type(value) and data == {}


def _parts(value: Any, data: Any) -> Iterator[tuple[Any, Any]]:
    """Yields each container and object in `value` with its place in `data`, the decoded JSON. Inner ones come first."""
    pairs: Iterable[tuple[Any, Any]] = ()
    if is_root_model(type(value)):
        pairs = [(value.root, data)]
    elif isinstance(data, dict) and _CONTAINER_TYPES.isdisjoint(map(type, data.values())):
        pass  # the usual case, and the tests below are slow
    elif isinstance(value, msgspec.Struct) and isinstance(data, dict):
        # Not `msgspec.structs.fields`, which resolves the annotations at each call.
        pairs = zip(msgspec.structs.astuple(value), map(data.get, value.__struct_encode_fields__), strict=True)
    elif isinstance(value, msgspec.Struct) and isinstance(data, list):
        has_tag = value.__struct_config__.tag is not None
        pairs = zip(msgspec.structs.astuple(value), data[has_tag:], strict=False)
    elif isinstance(value, Collection) and isinstance(data, dict | list) and len(value) == len(data):
        items = value.values() if isinstance(value, Mapping) else value
        pairs = zip(items, data.values() if isinstance(data, dict) else data, strict=True)
    elif isinstance(data, dict):
        pairs = ((getattr(value, name, None), item) for name, item in data.items())
    for part, item in pairs:
        if type(item) in _CONTAINER_TYPES:
            yield from _parts(part, item)
    yield value, data
