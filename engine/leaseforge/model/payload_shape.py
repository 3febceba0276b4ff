"""The names that a task's payload can have, at any depth. Workers compare them during a deploy."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from hashlib import sha256
from typing import Any

import msgspec

from leaseforge.common.redaction import is_secret, redacted_text
from leaseforge.model.limits import MAX_PUBLISHED_FIELDS

Schema = Mapping[str, Any]


class Field(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True):
    """A parameter, or a field of a class."""

    nodes: tuple[int, ...] = ()
    """The objects that its value can be, also inside lists."""
    default: str = ""
    """The digest of its default, or '' if that is not published."""
    tag: str = ""
    """The digest of its only value, by which a union finds the class."""


class Node(msgspec.Struct, frozen=True, omit_defaults=True):
    """A JSON object. A class has `fields`. A dictionary takes every name, and `values` describes its values."""

    fields: dict[str, Field] = {}
    values: Field | None = None


class Shape(msgspec.Struct, frozen=True, omit_defaults=True):
    """The objects of a payload. `roots` and `Field.nodes` are positions in `nodes`, so a class can contain itself."""

    roots: tuple[int, ...] = ()
    nodes: tuple[Node, ...] = ()

    def list_names(self) -> list[list[str]]:
        """Returns what identifies a signature. A default does not, because it can differ between processes."""
        return [sorted(node.fields) for node in self.nodes]

    def cut(self) -> Shape:
        """Returns it without the deepest classes, if it has too many fields to publish."""
        count = 0
        for position, node in enumerate(self.nodes):
            count += len(node.fields) or 1
            if count > MAX_PUBLISHED_FIELDS:
                return Shape(self.roots, self.nodes[:position])
        return self

    def find_nodes(self, positions: Iterable[int], value: Mapping[str, Any]) -> list[Node]:
        """Returns the nodes that may describe an object. The tags of a union rule out its other classes."""
        nodes = [self.nodes[position] for position in positions if 0 <= position < len(self.nodes)]
        return [node for node in nodes if _has_tags(node, value)] if len(nodes) > 1 else nodes


def read_shape(schemas: Iterable[Schema]) -> Shape:
    """Returns the shape of a payload that matches any of these JSON Schemas. The outer objects come first."""
    pending: list[tuple[Schema, Schema]] = []
    positions: dict[int, int] = {}

    def place(schema: Any, document: Schema) -> tuple[int, ...]:
        objects = list(_find_objects(schema, document, set()))
        for each in objects:
            if id(each) not in positions:
                positions[id(each)] = len(pending)
                pending.append((each, document))
        return tuple(positions[id(each)] for each in objects)

    roots = tuple(position for document in schemas for position in place(document, document))
    nodes = []
    for schema, document in pending:
        if "properties" in schema:
            fields = schema["properties"].items()
            nodes.append(Node({name: _to_field(name, each, place(each, document)) for name, each in fields}))
        else:
            values = [schema.get("additionalProperties"), *schema.get("patternProperties", {}).values()]
            nodes.append(Node(values=Field(place({"anyOf": values}, document))))
    return Shape(roots, tuple(nodes))


def schema_of_names(names: Iterable[str]) -> Schema:
    """Returns the schema of an object with these fields, of any type and without defaults."""
    return {"type": "object", "properties": {name: {} for name in names}}


def find_new_names(payload: Any, own: Shape, other: Shape, *, with_defaults: bool) -> set[str]:
    """Returns the names in a decoded payload that `other` has and `own` lacks.

    A name whose value is the default in `other` counts only `with_defaults`.
    """
    names: set[str] = set()
    for value, own_nodes, other_nodes in _list_objects(payload, own, other):
        for name, item in value.items():
            if not _find_fields(own_nodes, name):
                defaults = {node.fields[name].default for node in other_nodes if name in node.fields}
                if defaults and (with_defaults or defaults != {_digest(item)}):
                    names.add(name)
    return names


def find_removed_names(payload: Any, own: Shape, other: Shape) -> set[str]:
    """Returns the names without a default in `own` that both a decoded payload and `other` lack."""
    return {
        name
        for value, own_nodes, other_nodes in _list_objects(payload, own, other)
        for node in own_nodes
        for name, field in node.fields.items()
        if name not in value and not field.default and other_nodes and not _find_fields(other_nodes, name)
    }


def _list_objects(payload: Any, own: Shape, other: Shape) -> Iterator[tuple[dict[str, Any], list[Node], list[Node]]]:
    """Yields the objects of a decoded payload, each with the nodes that describe it in both shapes."""
    pending: list[tuple[Any, Sequence[int], Sequence[int]]] = [(payload, own.roots, other.roots)]
    for value, own_places, other_places in pending:
        if isinstance(value, list):
            pending += [(item, own_places, other_places) for item in value if isinstance(item, dict | list)]
        elif isinstance(value, dict) and (own_nodes := own.find_nodes(own_places, value)):
            other_nodes = other.find_nodes(other_places, value)
            yield value, own_nodes, other_nodes
            for name, item in value.items():
                if isinstance(item, dict | list) and (inner := _list_nodes(_find_fields(other_nodes, name))):
                    pending.append((item, _list_nodes(_find_fields(own_nodes, name)), inner))


def _find_fields(nodes: Iterable[Node], name: str) -> list[Field]:
    return [field for node in nodes if (field := node.fields.get(name, node.values)) is not None]


def _list_nodes(fields: Iterable[Field]) -> list[int]:
    return list({position for field in fields for position in field.nodes})


def _has_tags(node: Node, value: Mapping[str, Any]) -> bool:
    return all(field.tag == _digest(value[name]) for name, field in node.fields.items() if field.tag and name in value)


def _find_objects(schema: Any, document: Schema, seen: set[int]) -> Iterator[Schema]:
    """Yields the objects that a schema allows, through references, unions and lists."""
    if not isinstance(schema, Mapping) or id(schema) in seen:
        return
    seen.add(id(schema))
    if schema.get("type") == "object":
        yield schema
        return
    target = document.get("$defs", {}).get(schema.get("$ref", "").removeprefix("#/$defs/"))
    members = [member for key in ("anyOf", "oneOf", "allOf", "prefixItems") for member in schema.get(key, ())]
    for part in (target, schema.get("items"), *members):
        yield from _find_objects(part, document, seen)


def _to_field(name: str, schema: Any, nodes: tuple[int, ...]) -> Field:
    if not isinstance(schema, Mapping):
        return Field(nodes)
    values = [schema["const"]] if "const" in schema else schema.get("enum", ())
    has_default = "default" in schema and not _may_be_secret(name, schema["default"])
    return Field(
        nodes, _digest(schema["default"]) if has_default else "", _digest(values[0]) if len(values) == 1 else ""
    )


def _may_be_secret(name: str, default: Any) -> bool:
    """The digest of a short secret would give it away."""
    text = msgspec.json.encode(default).decode()
    return bool(default) and (is_secret(name, default) or redacted_text(text) != text)


def _digest(value: Any) -> str:
    return sha256(msgspec.json.encode(value, order="sorted")).hexdigest()[:12]
