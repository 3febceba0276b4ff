"""Refuses unknown and repeated query parameters, and the body of a DELETE, instead of ignoring them."""

import asyncio
import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from litestar import Litestar, Request

from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge_auth.access.route_access import PUBLIC
from leaseforge_auth.audit.entries import MAX_REASON

REASON = "reason"
"""Every DELETE accepts a reason for the audit trail."""
_EMPTY_BODIES = (b"", b"{}", b"null")
_TIME = re.compile(r"\d{4}-\d\d-\d\d[Tt ]")


@dataclass(frozen=True, slots=True)
class _Parameter:
    """The rules for one query parameter, taken from the OpenAPI document."""

    several: bool = False
    is_time: bool = False
    longest: int | None = None
    choices: tuple[str, ...] = ()

    def problem_of(self, values: list[str]) -> str | None:
        """The error message for these values, None if they are valid."""
        if not self.several and len(values) > 1:
            return "is given more than once"
        # The framework would accept `until=7` as seven seconds after 1970.
        if self.is_time and not all(_TIME.match(value) for value in values):
            return "must be a time such as 2030-01-31T09:30:00Z"
        if self.choices and not set(values) <= set(self.choices):
            return f"must be one of {', '.join(self.choices)}"
        if self.longest is not None and any(len(value) > self.longest for value in values):
            return f"must have at most {self.longest} characters"
        return None


class QueryCheck:
    """Checks the queries of one application."""

    def __init__(self) -> None:
        self._routes: dict[tuple[str, str], dict[str, _Parameter]] = {}
        self._lock = asyncio.Lock()

    async def check(self, request: Request[Any, Any, Any]) -> None:
        """Raises BadInput for parameters the route does not have. A misspelt filter would match everything."""
        if request.method == "DELETE" and b"".join((await request.body()).split()) not in _EMPTY_BODIES:
            raise BadInput([FieldProblem("", "a DELETE takes no body: send its options in the query, as in ?reason=")])
        # Login providers add their own parameters when they redirect back.
        if not request.scope["query_string"] or request.scope["route_handler"].opt.get(PUBLIC):
            return
        async with self._lock:
            # Building the OpenAPI document would block the event loop for 0.2 s or more.
            self._routes = self._routes or await asyncio.to_thread(_parameters, request.app)
        if (known := self._routes.get((request.scope["path_template"], request.scope["method"]))) is not None:
            _check_parameters(request, known)


def _check_parameters(request: Request[Any, Any, Any], known: dict[str, _Parameter]) -> None:
    given = request.query_params
    problems = []
    for name in dict.fromkeys(given.keys()):
        parameter = known.get(name)
        problem = parameter.problem_of(given.getall(name)) if parameter else "is not a parameter of this request"
        if problem:
            problems.append(FieldProblem(name, problem))
    if problems:
        raise BadInput(problems)


def _parameters(app: Litestar) -> dict[tuple[str, str], dict[str, _Parameter]]:
    """The query parameters of each path and method."""
    found: dict[tuple[str, str], dict[str, _Parameter]] = {}
    document = app.openapi_schema.to_schema()
    for path, operations in (document["paths"] or {}).items():
        for method, operation in operations.items():
            named = {
                parameter["name"]: _parameter(parameter.get("schema", {}), document)
                for parameter in operation.get("parameters", [])
                if parameter["in"] == "query"
            }
            if method == "delete":
                named[REASON] = _Parameter(longest=MAX_REASON)
            found[path, method.upper()] = named
    return found


def _parameter(schema: dict[str, Any], document: dict[str, Any]) -> _Parameter:
    return _Parameter(
        several=_is_or_may_be(schema, "type", "array"),
        is_time=_is_or_may_be(schema, "format", "date-time"),
        choices=tuple(_choices(schema, document)),
    )


def _choices(schema: dict[str, Any], document: dict[str, Any]) -> Iterator[str]:
    """The values of every enumeration in a schema."""
    yield from (str(value) for value in schema.get("enum", ()) if value is not None)
    inner = [one for either in ("oneOf", "anyOf", "allOf") for one in schema.get(either, ())]
    if "$ref" in schema:
        inner.append(document["components"]["schemas"][schema["$ref"].rpartition("/")[2]])
    if "items" in schema:
        inner.append(schema["items"])
    for one in inner:
        yield from _choices(one, document)


def _is_or_may_be(schema: dict[str, Any], word: str, value: str) -> bool:
    return schema.get(word) == value or any(
        _is_or_may_be(one, word, value) for either in ("oneOf", "anyOf") for one in schema.get(either, ())
    )
