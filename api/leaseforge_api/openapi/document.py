"""Completes the OpenAPI document that Litestar generates: exact schemas, error responses, event streams.

Litestar's schemas lack bounds of zero and do not forbid unknown fields. So the schemas of our structs come from
msgspec, which also decodes the requests.
"""

import re
import sys
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

import msgspec

from leaseforge.model.query import STATE_NAMES
from leaseforge_api.errors import MEDIA_TYPE, Problem
from leaseforge_api.openapi.names import PUBLISHED_NAMES
from leaseforge_api.paging import PageResponse
from leaseforge_auth.audit.entries import MAX_REASON

_SCHEMA_MODULE = re.compile(r"leaseforge_api\.\w+\.(schemas|requests|lists)")
_EVENTS = "leaseforge_api.events.schemas"
_PAGE = re.compile(r"PageResponse_(?:[\w.]*\.)?(\w+?)_")
_REF = "#/components/schemas/"

_PROBLEMS: Mapping[str, str] = {
    "400": "Invalid request. `errors` names the fields.",
    "401": "The token is missing, invalid or expired.",
    "403": "The token does not have the required permission.",
    "404": "Not found.",
    "409": "The current state does not allow this.",
    "413": "The body or the payload is too large.",
    "415": "The content type is not application/json.",
    "422": "The idempotency key was used for another request.",
    "429": "Too many attempts. `Retry-After` says when to try again.",
    "503": "Redis is not available or full, or the server is busy. `Retry-After` says when to try again.",
}
_REASON = {
    "name": "reason",
    "in": "query",
    "required": False,
    "description": "The reason, for the audit log.",
    "schema": {"type": "string", "maxLength": MAX_REASON},
}
# Responses that are not JSON documents: content type and example.
_STREAMS: Mapping[str, tuple[str, str]] = {
    "/api/events": (
        "text/event-stream",
        'event: start\ndata: {"topics":["queues"],"resumed":false}\n\n'
        'event: queue\ndata: {"name":"mail","paused":false,"counts":{"ready":12},"totals":{},"limits":{}}\n\n'
        'id: 3f0a9c1b77d2-1\nevent: synced\ndata: {"at":"2026-11-30T08:00:00.000Z"}\n\n',
    ),
    "/api/jobs/{job_id}/stream": (
        "text/event-stream",
        'id: 1796025600000000-1\nevent: start\ndata: {"part":"","value":null}\n\n'
        'id: 1796025600000000-2\nevent: value\ndata: {"part":"","value":"Hi"}\n\n'
        'id: 1796025600000000-2-0\nevent: end\ndata: {"part":"","value":"completed"}\n\n',
    ),
    "/api/audit/export": ("application/x-ndjson", '{"sequence":1,"id":"0f8c...","action":"queue.purge","...":null}\n'),
}
# Routes that answer a repeated request with another status.
_REPEATS: Mapping[tuple[str, str], str] = {("post", "/api/jobs"): "200", ("post", "/api/batches"): "200"}


def document(schema: dict[str, Any], *, root_path: str = "") -> dict[str, Any]:
    """Completes the framework's document. `root_path` is the prefix of all addresses."""
    paths = {
        path: {method: _operation(path, method, operation) for method, operation in operations.items()}
        for path, operations in schema["paths"].items()
    }
    schemas = _with_plain_any(schema["components"]["schemas"] | _structs())
    schemas = {name: schemas[name] for name in sorted(_needed(paths, schemas))}
    _add_examples(paths, _take_examples(schemas))
    problems = {
        f"Problem{status}": {"description": text, "content": {MEDIA_TYPE: {"schema": {"$ref": f"{_REF}Problem"}}}}
        for status, text in {**_PROBLEMS, "Other": "Any other error."}.items()
    }
    components = schema["components"] | {"schemas": schemas, "responses": problems}
    completed = schema | {"servers": [{"url": root_path or "/"}], "paths": paths, "components": components}
    renamed: dict[str, Any] = _renamed(completed, _published_names(schemas))
    return renamed


def _operation(path: str, method: str, operation: dict[str, Any]) -> dict[str, Any]:
    """Completes the description of one route."""
    responses = {code: _response(path, response) for code, response in operation["responses"].items() if code < "400"}
    if (status := _REPEATS.get((method, path))) is not None:
        responses[status] = next(iter(responses.values())) | {"description": "Repeated request: the existing job"}
    responses |= {code: {"$ref": f"#/components/responses/Problem{code}"} for code in _codes(path, method, operation)}
    responses["default"] = {"$ref": "#/components/responses/ProblemOther"}
    changed = operation | {"responses": responses}
    if "parameters" in operation:
        changed["parameters"] = _with_job_state(operation["parameters"])
    if method == "delete":
        changed["parameters"] = [*changed.get("parameters", []), _REASON]
    if (body := operation.get("requestBody")) is not None:
        content = {kind: media | {"schema": _without_null(media["schema"])} for kind, media in body["content"].items()}
        changed["requestBody"] = body | {"content": content, "required": content == body["content"]}
    return changed


def _with_job_state(value: Any) -> Any:
    """Publishes `StateName` as `JobState`. Generated clients depend on this type, and need no aliases of states."""
    if isinstance(value, list):
        return [_with_job_state(inner) for inner in value]
    if not isinstance(value, dict):
        return value
    if not set(STATE_NAMES) <= set(value.get("enum", ())):
        return {key: _with_job_state(inner) for key, inner in value.items()}
    reference = {"$ref": f"{_REF}JobState"}
    if "description" not in value:  # the items of a list
        return reference
    schema = {"oneOf": [reference, {"type": "null"}]} if None in value["enum"] else {"allOf": [reference]}
    return {**schema, "description": value["description"]}


def _take_examples(schemas: dict[str, Any]) -> dict[str, Any]:
    """Joins the examples of a schema's fields to one of the whole body, by the schema's name.

    Only where each required field has one. The fields lose theirs then: it would stand in the document twice.
    """
    found = {}
    for name, schema in schemas.items():
        with_example = {field: rules for field, rules in schema.get("properties", {}).items() if "examples" in rules}
        if with_example and set(schema.get("required", ())) <= with_example.keys():
            found[name] = {field: rules.pop("examples")[0] for field, rules in with_example.items()}
    return found


def _add_examples(paths: dict[str, Any], examples: dict[str, Any]) -> None:
    """Adds an example to each request body whose schema has one."""
    for operation in (operation for operations in paths.values() for operation in operations.values()):
        for media in operation.get("requestBody", {}).get("content", {}).values():
            if (name := media["schema"].get("$ref", "").removeprefix(_REF)) in examples:
                media["example"] = examples[name]


def _response(path: str, response: dict[str, Any]) -> dict[str, Any]:
    if path not in _STREAMS:
        return response
    content_type, example = _STREAMS[path]
    # Before OpenAPI 3.2, tools disagree on whether the schema of an event stream is that of its body or of each event.
    schema = {} if content_type == "text/event-stream" else {"type": "string"}
    return response | {"content": {content_type: {"schema": schema, "example": example}}}


def _codes(path: str, method: str, operation: dict[str, Any]) -> Iterator[str]:
    """The error statuses of a route, derived from its parameters and body."""
    parameters, has_body = operation.get("parameters", []), "requestBody" in operation
    is_open = operation.get("security") == [{}]
    yield "400"
    if not is_open:
        yield from ("401", "403")
    elif has_body:
        yield "401"
    if any(one["in"] == "path" for one in parameters):
        yield "404"
    if method != "get":
        yield "409"
    if has_body:
        yield from ("413", "415")
    if any(one["name"] == "Idempotency-Key" for one in parameters):
        yield "422"
    if path.startswith("/api/auth/"):
        yield "429"
    yield "503"


def _without_null(schema: dict[str, Any]) -> dict[str, Any]:
    """Returns X for `X or null`. An optional body is left out, and generated clients fail on the other form."""
    others = [one for one in schema.get("oneOf", ()) if one.get("type") != "null"]
    return others[0] if len(others) == 1 else schema


def _with_plain_any(value: Any) -> Any:
    """Replaces a union that allows any value by `{}`. OpenAPI Generator's Python client fails on the longer form."""
    if isinstance(value, list):
        return [_with_plain_any(inner) for inner in value]
    if not isinstance(value, dict):
        return value
    needless = [key for key in ("anyOf", "oneOf") if {} in value.get(key, ())]
    return {key: _with_plain_any(inner) for key, inner in value.items() if key not in needless}


def _structs() -> dict[str, Any]:
    """The schemas of all our structs by name."""
    found = sorted(set(_subclasses(msgspec.Struct)), key=lambda one: one.__name__)
    own = [one for one in found if _SCHEMA_MODULE.fullmatch(one.__module__) and _is_declared(one)]
    lists = [PageResponse[one] for one in own]  # type: ignore[valid-type]  # each is a type of its own
    _, schemas = msgspec.json.schema_components([Problem, *own, *lists], ref_template=f"{_REF}{{name}}")
    return schemas


def _is_declared(struct: type[Any]) -> bool:
    """False for generic variants, and for the structs that Litestar makes from the signatures in our modules."""
    return getattr(sys.modules[struct.__module__], struct.__name__, None) is struct


def _needed(paths: Any, schemas: Mapping[str, Any]) -> set[str]:
    """Names of all schemas that the routes refer to, directly or not, and of the events."""
    events = {one.__name__ for one in _subclasses(msgspec.Struct) if one.__module__ == _EVENTS}
    needed: set[str] = set()
    found = {*_references(paths), *events, "Problem"}
    while found:
        needed |= found
        found = {name for one in found for name in _references(schemas[one])} - needed
    return needed


def _references(value: Any) -> Iterator[str]:
    if isinstance(value, dict):
        for key, one in value.items():
            if key == "$ref" and one.startswith(_REF):
                yield one.removeprefix(_REF)
            yield from _references(one)
    elif isinstance(value, list):
        for one in value:
            yield from _references(one)


def _subclasses(of: type[Any]) -> Iterable[type[Any]]:
    for one in of.__subclasses__():
        yield one
        yield from _subclasses(one)


def _renamed(value: Any, names: Mapping[str, str]) -> Any:
    """Replaces the names of schemas in keys, titles and references."""
    if isinstance(value, dict):
        return {names.get(key, key): _renamed(one, names) for key, one in value.items()}
    if isinstance(value, list):
        return [_renamed(one, names) for one in value]
    return names.get(value, value) if isinstance(value, str) else value


def _published_names(schemas: Iterable[str]) -> dict[str, str]:
    """Maps names, titles and references to their published form. `PageResponse_Queue_` becomes `QueueList`."""
    names = {}
    for name in schemas:
        published = PUBLISHED_NAMES.get(name, name)
        if page := _PAGE.fullmatch(name):
            item = PUBLISHED_NAMES.get(page[1], page[1])
            published = f"{item}List"
            names[f"PageResponse[{page[1]}]"] = f"PageResponse[{item}]"
        names |= {name: published, _REF + name: _REF + published}
    return names
