"""Lets the methods of the clients take Enum members, and subclasses of str, int and float."""

import functools
import inspect
from collections.abc import Callable
from typing import Any, TypeVar

from leaseforge.model.payloads import to_plain

C = TypeVar("C", bound=type)


def accept_enums(client: C) -> C:
    """Converts the arguments of public methods. `check_job` does it for `enqueue`, which pays for no wrapper."""
    for name, method in list(vars(client).items()):
        if inspect.isgeneratorfunction(method) or inspect.isasyncgenfunction(method):
            continue
        if inspect.isfunction(method) and not name.startswith("_") and name not in ("enqueue", "run"):
            setattr(client, name, _wrap_method(method))
    return client


def _wrap_method(method: Callable[..., Any]) -> Callable[..., Any]:
    def call(*args: Any, **options: Any) -> Any:
        return method(*map(to_plain, args), **{name: to_plain(value) for name, value in options.items()})

    async def call_async(*args: Any, **options: Any) -> Any:
        return await call(*args, **options)

    return functools.wraps(method)(call_async if inspect.iscoroutinefunction(method) else call)
