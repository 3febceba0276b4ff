"""Reads the types of a union through its aliases and wrappers, for `annotations` and for `pydantic_types` below it."""

import inspect
from types import UnionType
from typing import Annotated, Any, Final, NotRequired, Required, TypeVar, get_args, get_origin

_WRAPPERS = (Annotated, Final, Required, NotRequired)


def list_members(annotation: Any) -> list[Any]:
    """Returns the types of a union, or the one type. A type variable without a bound counts as no annotation."""
    origin = get_origin(annotation)
    if origin is UnionType:
        return [member for argument in get_args(annotation) for member in list_members(argument)]
    if origin in _WRAPPERS:
        return list_members(get_args(annotation)[0])
    if isinstance(annotation, TypeVar):
        return list_members(annotation.__bound__ or inspect.Parameter.empty)
    if hasattr(annotation, "__supertype__"):  # NewType
        return list_members(annotation.__supertype__)
    if hasattr(annotation, "__value__"):  # the statement `type`
        return list_members(fill_variables(annotation.__value__, annotation))
    return [annotation]


def fill_variables(annotation: Any, generic: Any) -> Any:
    """Replaces the type variables in a part of `generic`, as T with int for `Page[int]`."""
    known = dict(zip(getattr(get_origin(generic), "__parameters__", ()), get_args(generic), strict=False))
    if isinstance(annotation, TypeVar):
        return known.get(annotation, annotation)
    variables = getattr(annotation, "__parameters__", ()) if known and get_origin(annotation) else ()
    return annotation[tuple(known.get(each, each) for each in variables)] if variables else annotation
