"""Reads and checks the signature of a task's function. Errors are TypeErrors that continue "task 'name' ..."."""

import inspect
import re
import typing
from collections.abc import Callable
from functools import partial
from types import SimpleNamespace
from typing import Any

_POSITIONAL = (inspect.Parameter.POSITIONAL_ONLY, inspect.Parameter.POSITIONAL_OR_KEYWORD)
_CONTEXT_NAME = re.compile(r"ctx|context|^_", re.IGNORECASE)


def payload_parameter(function: Callable[..., Any]) -> inspect.Parameter | None:
    """Returns the second parameter of `(ctx, payload)`, or None for `(ctx)`. Raises TypeError for other signatures."""
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError("is a generator: use return instead of yield")
    try:
        signature = inspect.signature(function)
    except (TypeError, ValueError) as error:
        raise TypeError(f"cannot be inspected: {error}") from error
    parameters = signature.parameters.values()
    positional = [p for p in parameters if p.kind in _POSITIONAL]
    required = [p for p in positional if p.default is p.empty]
    required_keywords = [p for p in parameters if p.kind is p.KEYWORD_ONLY and p.default is p.empty]
    if not positional or len(required) > 2 or required_keywords:
        raise TypeError(f"must take (ctx) or (ctx, payload), not {signature}")
    if not _is_context(positional[0]):
        raise TypeError(f"must take (ctx) or (ctx, payload), not {signature}: make `ctx: Context` its first parameter")
    return positional[1] if len(positional) > 1 else None


def _is_context(parameter: inspect.Parameter) -> bool:
    # Compares text, because a module may import Context for type checkers only.
    return bool(_CONTEXT_NAME.search(parameter.name) or re.search(r"\bContext\b", str(parameter.annotation)))


def resolve_annotation(function: Callable[..., Any], annotation: Any) -> Any:
    """Returns an annotation of the function as a type, or Any if it is missing. Evaluates names in quotes."""
    while isinstance(function, partial):
        function = function.func
    scope = getattr(inspect.unwrap(function), "__globals__", {})
    holder = SimpleNamespace(__annotations__={"value": annotation})
    resolved = typing.get_type_hints(holder, scope, {}, include_extras=True)["value"]
    return Any if resolved in (inspect.Parameter.empty, object) else resolved
