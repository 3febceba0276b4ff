"""Responses to callers who may change a resource but not read it."""

from collections.abc import Collection
from types import NoneType
from typing import Any, Literal, TypeVar, get_args, get_origin

from msgspec import UNSET, Struct, UnsetType, structs

from leaseforge_api.field_types import Instant, instant_of
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Permission

S = TypeVar("S", bound=Struct)


def redact(response: S, identity: Identity, unless: Permission, *, keep: Collection[str]) -> S:
    """Empties all fields except `keep`, unless the caller has the permission. The response still fits its schema."""
    return response if identity.can(unless) else _empty_fields(response, keep)


def _empty_fields(response: S, keep: Collection[str] = ()) -> S:
    fields = (field for field in structs.fields(response) if field.name not in keep)
    return structs.replace(response, **{f.name: _empty_value(getattr(response, f.name), f.type) for f in fields})


def _empty_value(value: Any, annotation: Any) -> Any:
    if UnsetType in get_args(annotation):
        return UNSET
    if NoneType in get_args(annotation):
        return None
    if get_origin(annotation) is Literal:
        return get_args(annotation)[0]
    if annotation == Instant:
        return instant_of(0)
    return _empty_fields(value) if isinstance(value, Struct) else type(value)()
