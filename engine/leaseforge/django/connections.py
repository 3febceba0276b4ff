"""Treats each attempt as Django treats a request: no broken or obsolete database connection outlives it.

Does nothing, and imports nothing, in a program without a Django database.
"""

import asyncio
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from contextvars import Context, ContextVar
from typing import Any
from weakref import WeakKeyDictionary, WeakSet

lazy from asgiref.sync import ThreadSensitiveContext, sync_to_async
lazy from django import conf, db

HIDE_IN_TRACEBACKS = True
_test_connections: ContextVar[Sequence[Any]] = ContextVar("test_connections", default=())
"""The connections of the test that called `run_task`. Its task uses them and leaves them open."""
_test_depths: WeakKeyDictionary[Any, int] = WeakKeyDictionary()
"""The number of `atomic` blocks that the test had open on each connection."""
_inherited: WeakSet[Any] = WeakSet()
"""The connections that were in an `atomic` block at a fork. Only the parent process ends that block."""


def has_database() -> bool:
    """Returns whether the program uses Django with a database."""
    if "django.db" not in sys.modules:
        return False
    databases = conf.settings.DATABASES.values() if conf.settings.configured else ()
    return any(not database.get("ENGINE", "dummy").endswith("dummy") for database in databases)


def with_connections[T](function: Callable[..., T]) -> Callable[..., T]:
    """Wraps a function that runs in a reused thread. `CONN_MAX_AGE` decides whether its connections stay open."""
    if not has_database():
        return function
    test_connections = _test_connections.get()

    def run(*args: Any, **kwargs: Any) -> T:
        if test_connections:
            _adopt(test_connections)
            return function(*args, **kwargs)
        db.reset_queries()
        for connection in _used_connections():
            _close_if_old(connection)
        try:
            return function(*args, **kwargs)
        finally:
            _release()

    return run


def close_broken_connections() -> None:
    """Closes the connections of this thread that the database has ended. It costs one query for each open one."""
    for connection in _used_connections():
        if connection.connection is not None and not connection.in_atomic_block:
            with _closing_if_check_fails(connection):
                if not connection.is_usable():
                    connection.close()


def with_async_connections[T](function: Callable[..., Awaitable[T]]) -> Callable[..., Awaitable[T]]:
    """Wraps a coroutine function. Like an ASGI request, each call has its own thread for the ORM."""
    if not has_database():
        return function
    test_connections = _test_connections.get()

    async def run(*args: Any) -> T:
        async with ThreadSensitiveContext():
            if test_connections:
                await sync_to_async(_adopt)(test_connections)
                return await function(*args)
            try:
                result = await function(*args)
            except GeneratorExit:  # the event loop was closed, so that nothing can be awaited
                raise
            except BaseException:
                await _finish(sync_to_async(db.connections.close_all)())
                raise
            await _finish(sync_to_async(db.connections.close_all)())
            return result

    return run


@contextmanager
def share_connections(connections: Sequence[Any] | None = None) -> Iterator[None]:
    """Lets the functions that are wrapped in this block use the connections of this thread, or the given ones."""
    shared = _list_connections() if connections is None else connections
    token = _test_connections.set(shared)
    for connection in shared:
        connection.inc_thread_sharing()
        _test_depths[connection] = len(connection.atomic_blocks)
    try:
        yield
    finally:
        for connection in shared:
            connection.dec_thread_sharing()
        _test_connections.reset(token)


@asynccontextmanager
async def share_async_connections() -> AsyncIterator[None]:
    """`share_connections` for an asynchronous test, whose queries run in another thread."""
    connections = _test_connections.get()
    if not connections and has_database():
        connections = await sync_to_async(_list_connections)()
    with share_connections(connections):
        yield


def pass_on_shared_connections(variables: Context) -> None:
    """Makes the current `share_connections` block apply in other context variables too."""
    variables.run(_test_connections.set, _test_connections.get())


def own_transactions() -> list[Any]:
    """Returns the connections on which the task has an `atomic` block open. That of a test does not count."""
    return [each for each in _used_connections() if len(each.atomic_blocks) > _test_depths.get(each, 0)]


def postgres_connections() -> list[Any]:
    """Returns this thread's connections to Postgres: the default one, and others that it has used."""
    connections = {db.connections["default"], *_used_connections()} if has_database() else ()
    return [each for each in connections if each.vendor == "postgresql"]


def find_open_transactions() -> dict[str, Any]:
    """Returns by alias the connections on which this thread has an `atomic` block open."""
    return {each.alias: each for each in _used_connections() if each.in_atomic_block and each not in _inherited}


def note_inherited_transactions() -> None:
    """Call it in the child after a fork."""
    _inherited.update(connection for connection in _used_connections() if connection.in_atomic_block)


def _list_connections() -> Sequence[Any]:
    return db.connections.all() if has_database() else ()


def _used_connections() -> Sequence[Any]:
    if not has_database():
        return ()
    options = {"initialized_only": True} if sys.modules["django"].VERSION >= (4, 1) else {}
    return list(db.connections.all(**options))


def _adopt(shared: Sequence[Any]) -> None:
    for connection in shared:
        db.connections[connection.alias] = connection


def _release() -> None:
    for connection in _used_connections():
        if connection.in_atomic_block:  # an interrupted task left it open, and Django would never reconnect
            del db.connections[connection.alias]
            connection.close()
        else:
            _close_if_old(connection)


def _close_if_old(connection: Any) -> None:
    with _closing_if_check_fails(connection):
        connection.close_if_unusable_or_obsolete()


@contextmanager
def _closing_if_check_fails(connection: Any) -> Iterator[None]:
    """A backend need not have `is_usable`, and that of MongoDB does not. A failed check must not fail the task."""
    try:
        yield
    except Exception:
        connection.close()


async def _finish(closing: Awaitable[None]) -> None:
    """Waits even if the attempt is cancelled meanwhile. A connection that is not closed never returns to its pool."""
    future = asyncio.ensure_future(closing)
    while not future.done():
        try:
            await asyncio.shield(future)
        except asyncio.CancelledError:
            continue  # the task has ended, so there is nothing left to stop
