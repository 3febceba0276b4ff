"""Reads and checks the signature of a task's function. Errors are TypeErrors that continue "task 'name' ..."."""

import inspect
import re
import typing
from annotationlib import Format
from collections.abc import Callable, Container
from functools import partial
from types import SimpleNamespace, UnionType
from typing import Any

from leaseforge.model.retry_policy import Continue
from leaseforge.values.annotations import MISSING
lazy from leaseforge.tasks.context import Context

POSITIONAL = (inspect.Parameter.POSITIONAL_ONLY, inspect.Parameter.POSITIONAL_OR_KEYWORD)
_USUAL_CONTEXT_NAME = re.compile(r"_*(\w*ctx|context)?", re.IGNORECASE)


def read_signature(function: Callable[..., Any]) -> inspect.Signature:
    """Returns the signature, or that of the function that a decorator wraps. Raises TypeError for a generator."""
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError("is a generator: use return instead of yield")
    try:
        return lenient_signature(function)
    except (TypeError, ValueError) as error:
        raise TypeError(f"cannot be inspected: {error}") from error


def lenient_signature(function: Callable[..., Any], *, follow_wrapped: bool = True) -> inspect.Signature:
    """`inspect.signature` that never fails for an annotation. Pass its annotations to `resolve_annotation`."""
    read = partial(inspect.signature, function, follow_wrapped=follow_wrapped)
    try:
        return read(annotation_format=Format.FORWARDREF)  # a name may not exist yet
    except Exception:  # an annotation can be any expression
        return read(annotation_format=Format.STRING)


def is_decorated(function: Callable[..., Any]) -> bool:
    """Returns whether a decorator wraps the function. Callers may then pass less than its signature asks for."""
    while isinstance(function, partial):
        function = function.func
    return hasattr(function, "__wrapped__")


def fills_positions(signature: inspect.Signature, count: int, keywords: Container[str]) -> bool:
    """Returns whether `count` positional values fit the signature. If not, a decorator supplies or takes some."""
    parameters = signature.parameters.values()
    free = [p for p in parameters if p.kind in POSITIONAL and p.name not in keywords]
    has_room = count <= len(free) or any(p.kind is p.VAR_POSITIONAL for p in parameters)
    return has_room and count >= sum(p.default is p.empty for p in free)


def takes_context(function: Callable[..., Any], signature: inspect.Signature) -> bool:
    """Returns whether the first parameter is annotated as Context, is named `ctx`, or is untyped with a usual name."""
    first = next(iter(signature.parameters.values()), None)
    if first is None or first.kind not in POSITIONAL:
        return False
    if first.name == "ctx":
        return True
    if first.annotation in (first.empty, Any, object, "Any", "typing.Any", "object"):
        return _USUAL_CONTEXT_NAME.fullmatch(first.name) is not None
    return has_context_annotation(function, first)


def has_context_annotation(function: Callable[..., Any], parameter: inspect.Parameter) -> bool:
    """Returns whether the annotation is our Context. One that cannot be resolved counts by its text."""
    try:
        return _is_context(resolve_annotation(function, parameter.annotation))
    except Exception:  # a module may import Context for type checkers only, or define its state further down
        return re.search(r"\bContext\b", str(parameter.annotation)) is not None


def _is_context(annotation: Any) -> bool:
    origin, arguments = typing.get_origin(annotation) or annotation, typing.get_args(annotation)
    if isinstance(origin, typing.TypeAliasType):
        return _is_context(origin.__value__)
    if origin is typing.Annotated:
        return _is_context(arguments[0])
    if origin is UnionType:
        return any(map(_is_context, arguments))
    return isinstance(origin, type) and issubclass(origin, Context)


def check_not_method(signature: inspect.Signature) -> None:
    """Raises TypeError if the function expects an instance or a class, which no worker passes."""
    if (first := next(iter(signature.parameters), None)) in ("self", "cls"):
        raise TypeError(
            f"must be a function, not a method. Remove `{first}`, and call current_context() for the running job"
        )


def payload_parameter(signature: inspect.Signature, *, has_decorator: bool) -> inspect.Parameter | None:
    """Returns the second parameter of `(ctx, payload)`, or None for `(ctx)`. Raises TypeError for other signatures."""
    parameters = signature.parameters.values()
    positional = [p for p in parameters if p.kind in POSITIONAL]
    required = [p for p in positional if p.default is p.empty]
    required_keywords = [p for p in parameters if p.kind is p.KEYWORD_ONLY and p.default is p.empty]
    if not positional or len(required) > 2 or (required_keywords and not has_decorator):
        advice = ". If a decorator supplies an argument, make it keyword-only" if has_decorator else ""
        raise TypeError(
            f"must take (ctx) or (ctx, payload), not {signature}. For ordinary arguments, remove the context and call "
            f"current_context(). If the first parameter is not the context, write @task(context=False){advice}"
        )
    return positional[1] if len(positional) > 1 else None


def resolve_annotation(function: Callable[..., Any], annotation: Any) -> Any:
    """Returns an annotation of the function as a type, or Any if it is missing. Evaluates names in quotes."""
    while isinstance(function, partial):
        function = function.func
    function = inspect.unwrap(function)
    scope = getattr(function, "__globals__", {})
    type_parameters = {parameter.__name__: parameter for parameter in getattr(function, "__type_params__", ())}
    holder = SimpleNamespace(__annotations__={"value": annotation})
    resolved = typing.get_type_hints(holder, scope, type_parameters, include_extras=True)["value"]
    return Any if resolved in (inspect.Parameter.empty, object) else resolved


def without_continue(annotation: Any) -> Any:
    """Returns the type of a task's result: that of its last part."""
    if isinstance(annotation, typing.TypeAliasType) and Continue in typing.get_args(annotation.__value__):
        annotation = annotation.__value__
    if annotation is Continue:
        return None
    if typing.get_origin(annotation) is not UnionType:
        return annotation
    members = tuple(member for member in typing.get_args(annotation) if member is not Continue)
    return typing.Union[members]  # noqa: UP007


def resolve_return_annotation(function: Callable[..., Any]) -> Any:
    """Returns the function's return type, or MISSING. The annotations of its parameters may be unknown."""
    try:
        annotation = getattr(function, "__annotations__", {}).get("return", MISSING)  # much faster than a signature
    except Exception:  # Python evaluates all annotations here
        annotation = lenient_signature(function).return_annotation
    return annotation if isinstance(annotation, type) else resolve_annotation(function, annotation)
