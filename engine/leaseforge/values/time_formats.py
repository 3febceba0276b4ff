"""Names the format of each `datetime` and `time` in a JSON Schema, so that forms can check them.

msgspec names it only if the value needs a time zone.
"""

from collections.abc import Iterator
from typing import Any

from msgspec import inspect

type Schema = dict[str, Any]
_FORMATS = frozendict({inspect.DateTimeType: "date-time", inspect.TimeType: "time"})


def add_time_formats(schema: Schema, annotation: Any) -> None:
    """Changes the schema that msgspec has built for the annotation."""
    pending: list[tuple[inspect.Type, Schema]] = [(inspect.type_info(annotation), schema)]
    visited = set()
    while pending:
        kind, place = pending.pop()
        if (id(kind), id(place)) in visited:  # a type can contain itself
            continue
        visited.add((id(kind), id(place)))
        if type(kind) in _FORMATS and place.get("type") == "string":
            place.setdefault("format", _FORMATS[type(kind)])
        elif isinstance(kind, inspect.Metadata):
            pending.append((kind.type, place))
        elif isinstance(kind, inspect.UnionType):
            pending += [(option, place) for option in kind.types]
        elif reference := place.get("$ref"):
            pending.append((kind, schema["$defs"][reference.removeprefix("#/$defs/")]))
        elif options := place.get("anyOf"):
            pending += [(kind, option) for option in options]
        else:
            pending += [(inner, part) for inner, part in _pair_parts(kind, place) if isinstance(part, dict)]


def _pair_parts(kind: inspect.Type, place: Schema) -> Iterator[tuple[inspect.Type, Any]]:
    """Yields the types in a container with their schemas. In a union, `place` can belong to another type."""
    positions, members = place.get("prefixItems", []), place.get("properties", {})
    if isinstance(kind, inspect.StructType) and kind.tag_field is not None:
        if (positions[0] if positions else members.get(kind.tag_field)) != {"enum": [kind.tag]}:
            return
        positions = positions[1:]
    match kind:
        case inspect.CollectionType():
            yield kind.item_type, place.get("items")
        case inspect.TupleType():
            yield from zip(kind.item_types, positions, strict=False)
        case inspect.DictType() | inspect.FrozenDictType():
            yield kind.value_type, place.get("additionalProperties")
        case inspect.NamedTupleType() | inspect.StructType(array_like=True):
            yield from zip([field.type for field in kind.fields], positions, strict=False)
        case inspect.StructType() | inspect.DataclassType() | inspect.TypedDictType():
            yield from ((field.type, members.get(field.encode_name)) for field in kind.fields)
