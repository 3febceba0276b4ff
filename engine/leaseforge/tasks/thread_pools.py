"""Tells the threads of a `ThreadPoolExecutor` which attempt they work for, so that no `Retry` is lost there.

A pool passes on no context variables and has no hook. So its methods are wrapped, as Sentry and OpenTelemetry do.
The calls get nothing else from their attempt.
"""

import concurrent.futures
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from functools import cache, partial, wraps
from typing import Any

from leaseforge.tasks.current import Caller, find_caller, pool_thread


@cache
def watch_thread_pools() -> None:
    """Call it in each process that runs tasks. Calls from outside jobs stay as they are."""
    original: Callable[..., Future[Any]] = ThreadPoolExecutor.submit
    original_map: Callable[..., Iterator[Any]] = ThreadPoolExecutor.map

    @wraps(original)
    def submit(pool: ThreadPoolExecutor, fn: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        if (caller := find_caller()) is not None and not _pickles_calls(pool):
            fn = partial(_call_for, caller, fn)
        return original(pool, fn, *args, **kwargs)

    @wraps(original_map)
    def map_calls(pool: ThreadPoolExecutor, fn: Callable[..., Any], *args: Any, **kwargs: Any) -> Iterator[Any]:
        if find_caller() is not None and not _pickles_calls(pool):
            fn = partial(_call_in_map, object(), fn)
        return original_map(pool, fn, *args, **kwargs)

    ThreadPoolExecutor.submit = submit  # type: ignore[method-assign, assignment]
    ThreadPoolExecutor.map = map_calls  # type: ignore[method-assign, assignment]


def _pickles_calls(pool: ThreadPoolExecutor) -> bool:
    return isinstance(pool, getattr(concurrent.futures, "InterpreterPoolExecutor", ()))


def _call_for(caller: Caller, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    pool_thread.caller = caller
    try:
        return function(*args, **kwargs)
    finally:
        pool_thread.caller = None


def _call_in_map(identity: object, function: Callable[..., Any], /, *args: Any) -> Any:
    pool_thread.map = identity
    try:
        return function(*args)
    finally:
        pool_thread.map = None
