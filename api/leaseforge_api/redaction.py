"""Responses to callers who may change a resource but not read it."""

from collections.abc import Collection
from types import NoneType
from typing import Any, Literal, get_args, get_origin

from msgspec import UNSET, Struct, UnsetType, structs

from leaseforge_api.field_types import Instant, instant_of
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Permission


def redact[S: Struct](response: S, identity: Identity, unless: Permission, *, keep: Collection[str]) -> S:
    """Calls `hide_fields`, unless the caller has the permission."""
    return response if identity.can(unless) else hide_fields(response, keep)


def hide_fields[S: Struct](response: S, keep: Collection[str]) -> S:
    """Empties all fields except `keep`, and names them in `hidden_fields`. The response still fits its schema.

    A name such as `limits.burst` keeps one field of an inner object, or of each object in a list.
    """
    emptied, hidden = _empty_fields(response, {*keep, "hidden_fields"})
    return structs.replace(emptied, hidden_fields=hidden)


def sent_fields(request: Struct) -> list[str]:
    """Returns the names of the fields that the caller has set. A response may repeat them."""
    return [name for name in request.__struct_fields__ if getattr(request, name) is not UNSET]


def _empty_fields[S: Struct](response: S, keep: Collection[str] = ()) -> tuple[S, list[str]]:
    """Returns the emptied response, and the names of the emptied fields."""
    values: dict[str, Any] = {}
    hidden: list[str] = []
    for field in structs.fields(response):
        name, value = field.name, getattr(response, field.name)
        if inner := [path.removeprefix(f"{name}.") for path in keep if path.startswith(f"{name}.")]:
            parts = [_empty_fields(item, inner) for item in (value if isinstance(value, list) else [value])]
            values[name] = [item for item, _ in parts] if isinstance(value, list) else parts[0][0]
            hidden += dict.fromkeys(f"{name}.{path}" for _, paths in parts for path in paths)
        elif name not in keep:
            values[name] = _empty_value(value, field.type)
            hidden.append(name)
    return structs.replace(response, **values), hidden


def _empty_value(value: Any, annotation: Any) -> Any:
    if UnsetType in get_args(annotation):
        return UNSET
    if NoneType in get_args(annotation):
        return None
    if get_origin(annotation) is Literal:
        return get_args(annotation)[0]
    if annotation == Instant:
        return instant_of(0)
    return _empty_fields(value)[0] if isinstance(value, Struct) else type(value)()
