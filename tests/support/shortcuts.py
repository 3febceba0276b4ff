"""Saves CPU time in the process that runs the tests, and in the programs that the fork server starts.

Servers that start as a new interpreter, as in the browser stories, have none of these shortcuts.
"""

import copy
import inspect
from collections.abc import Callable
from functools import cache, partial
from typing import Any
from weakref import WeakKeyDictionary

import jinja2
import structlog
from jinja2.bccache import Bucket
from litestar.handlers import HTTPRouteHandler
from litestar.routes import HTTPRoute
from litestar.utils.signature import ParsedSignature

from leaseforge_auth.accounts import passwords
from leaseforge_console.web import templating

REAL_HASH_COST = {"TIME_COST": passwords.TIME_COST, "MEMORY_COST_KIB": passwords.MEMORY_COST_KIB}


class _TemplateCache(jinja2.BytecodeCache):
    """Compiled templates for all applications of one process."""

    def __init__(self) -> None:
        self._compiled: dict[str, bytes] = {}

    def load_bytecode(self, bucket: Bucket) -> None:
        bucket.bytecode_from_string(self._compiled.get(bucket.key, b""))

    def dump_bytecode(self, bucket: Bucket) -> None:
        self._compiled[bucket.key] = bucket.bytecode_to_string()


class _Lazy:
    """Stands in for an object, and builds it at its first use."""

    def __init__(self, build: Callable[[], Any]) -> None:
        self._build = cache(build)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._build(), name)


def _copy_handler(handler: HTTPRouteHandler, memo: dict[int, Any]) -> HTTPRouteHandler:
    copied = memo[id(handler)] = copy.copy(handler)
    copied.owner = copy.deepcopy(handler.owner, memo)
    return copied


def _copy_route(route: HTTPRoute, memo: dict[int, Any]) -> HTTPRoute:
    copied = memo[id(route)] = copy.copy(route)
    copied.route_handlers = copy.deepcopy(route.route_handlers, memo)
    return copied


def _remember_signatures() -> None:
    """Parses each signature once. A function is only a weak key: a closure would keep its application in memory."""
    parse, parsed, keys = ParsedSignature.from_fn, {}, WeakKeyDictionary()

    def from_fn(function: Callable[..., Any], namespace: dict[str, Any]) -> ParsedSignature:
        if not inspect.isfunction(function):
            return parse(function, namespace)
        if function not in keys:
            keys[function] = function.__module__, function.__code__, str(inspect.signature(function))
        key = keys[function]
        if key not in parsed:
            parsed[key] = parse(function, namespace)
        return parsed[key]

    ParsedSignature.from_fn = from_fn


def _build_applications_quickly() -> None:
    """The tests build about 200 applications. Each has over 500 handlers, and a test calls a few of them."""
    create = HTTPRouteHandler.create_kwargs_model
    HTTPRouteHandler.create_kwargs_model = lambda handler, **options: _Lazy(partial(create, handler, **options))
    HTTPRouteHandler.__deepcopy__ = _copy_handler  # Litestar copies all handlers for each level of routers
    HTTPRoute.__deepcopy__ = _copy_route
    HTTPRouteHandler._validate_dependency_is_unique = staticmethod(lambda **_: None)  # it compares each pair
    _remember_signatures()
    templating.Environment = partial(jinja2.Environment, bytecode_cache=_TemplateCache())


def take_shortcuts() -> None:
    """Makes password hashes, applications and logged exceptions cheap. `real_hash_cost` undoes the first."""
    passwords.TIME_COST, passwords.MEMORY_COST_KIB = 1, 8
    _build_applications_quickly()
    # By default structlog draws each traceback with rich, which blocks the event loop for up to seconds.
    structlog.dev.ConsoleRenderer.get_active().exception_formatter = structlog.dev.plain_traceback
