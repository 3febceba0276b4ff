"""Refuses the unknown query parameters of lists and exports. An ignored filter would show or export everything."""

import re
from collections.abc import Awaitable, Callable, Iterator
from functools import cache
from typing import Any

from litestar import Request
from litestar.handlers import BaseRouteHandler
from litestar.params import QueryParameter

from leaseforge.model.errors import BadInput, FieldProblem

_TRACKING = re.compile(r"utm_.*|fbclid|gclid")
"""Mail and chat programs add these to links."""


def refuse_unknown(*undeclared: str) -> Callable[[Request[Any, Any, Any]], Awaitable[None]]:
    """Returns the `before_request` of a list. `undeclared` are the parameters that its handler reads by itself."""

    @cache
    def find_known(handler: BaseRouteHandler) -> set[str]:
        return {*undeclared, *_list_declared(handler)}

    async def check(request: Request[Any, Any, Any]) -> None:
        names = {name for name in request.query_params if not _TRACKING.fullmatch(name)}
        if unknown := sorted(names - find_known(request.route_handler)):
            problem = f"“{unknown[0]}”. Remove it, and use the filters of the page"
            raise BadInput([FieldProblem("unknown parameter", problem)])

    return check


def _list_declared(handler: BaseRouteHandler) -> Iterator[str]:
    """Yields the query parameters of a handler and of the dependencies that it takes."""
    own = handler.parsed_fn_signature
    dependencies = [each for name, each in handler.resolve_dependencies().items() if name in own.parameters]
    for signature in (own, *(each.parsed_fn_signature for each in dependencies)):
        for name, field in signature.parameters.items():
            if isinstance(field.kwarg_definition, QueryParameter):
                yield field.kwarg_definition.name or name
