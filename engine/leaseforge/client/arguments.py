"""Lets the methods of the clients take Enum members, and subclasses of str, int and float."""

import functools
import inspect
from collections.abc import Callable
from typing import Any

from leaseforge.values.payloads import to_plain


def convert_arguments[C: type](client: C) -> C:
    """Wraps the constructor and the public methods. `enqueue` converts its own arguments, and pays for no wrapper."""
    for name, method in list(vars(client).items()):
        if not inspect.isfunction(method) or inspect.isgeneratorfunction(method) or inspect.isasyncgenfunction(method):
            continue
        if name == "__init__" or not (name.startswith("_") or name in ("enqueue", "run")):
            setattr(client, name, _wrap_method(method))
    return client


def _wrap_method(method: Callable[..., Any]) -> Callable[..., Any]:
    def call(client: Any, /, *args: Any, **options: Any) -> Any:
        options = {name: to_plain(value) for name, value in options.items()}
        return method(client, *map(to_plain, args), **options)

    async def call_async(client: Any, /, *args: Any, **options: Any) -> Any:
        return await call(client, *args, **options)

    return functools.wraps(method)(call_async if inspect.iscoroutinefunction(method) else call)
