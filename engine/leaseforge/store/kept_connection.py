"""Keeps connections out of redis-py's pool, because taking and returning one costs more than sending a command.

The pool still creates, checks and closes them.
"""

import os
import threading
import time
from collections.abc import Callable, Sequence
from typing import Any

import hiredis
from redis.exceptions import BusyLoadingError, NoScriptError, ResponseError

from leaseforge.store.connections import Client

_RECENT_S = 0.05
_SHORT_LOAD_S = 2.0
"""Connections stay open this long while Redis loads its data. New TLS handshakes would prolong a quick restart.

Later each try opens a new one, because a failover may have moved the address.
"""


class KeptConnections:
    """Sends commands of an asyncio client for a single server."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._idle: list[Any] = []
        self._loading_since: float | None = None

    async def execute_command(self, *command: Any) -> Any:
        """Returns the unconverted reply."""
        pool = self._client.connection_pool
        connection = self._idle.pop() if self._idle else await pool.get_connection()
        try:
            if connection.should_reconnect():
                await connection.disconnect()
            await pool.ensure_connection(connection)
            # Both calls disconnect when they are cancelled, so that no reply is left for the next caller.
            await connection.send_packed_command([hiredis.pack_command(command)], check_health=False)
            return await self._read_reply(connection)
        finally:
            self._idle.append(connection)

    async def take(self) -> Any:
        """Returns a checked connection for several commands. Pass it to `give_back` afterwards."""
        pool = self._client.connection_pool
        if not self._idle:
            return await pool.get_connection()
        connection = self._idle.pop()
        try:
            if connection.should_reconnect():
                await connection.disconnect()
            await pool.ensure_connection(connection)
        except BaseException:
            self._idle.append(connection)
            raise
        return connection

    async def give_back(self, connection: Any) -> None:
        """Takes back a connection that is closed or has no unread reply."""
        self._idle.append(connection)

    async def release(self) -> None:
        """Returns the idle connections to the pool."""
        while self._idle:
            await self._client.connection_pool.release(self._idle.pop())

    async def _read_reply(self, connection: Any) -> Any:
        """redis-py would close the connection after each LOADING reply."""
        try:
            reply = await connection.read_response(disconnect_on_error=False)
        except BusyLoadingError:
            self._loading_since = self._loading_since or time.monotonic()
            if time.monotonic() - self._loading_since > _SHORT_LOAD_S:
                await connection.disconnect(nowait=True)
            raise
        except BaseException as error:
            if not isinstance(error, ResponseError):
                await connection.disconnect(nowait=True)
            raise
        self._loading_since = None
        return reply


class PooledConnections:
    """Lends connections as `KeptConnections` does, for an asyncio client that keeps none."""

    def __init__(self, client: Client) -> None:
        self._client = client

    async def take(self) -> Any:
        """Returns a checked connection."""
        return await self._client.connection_pool.get_connection()

    async def give_back(self, connection: Any) -> None:
        """Returns the connection to the pool."""
        await self._client.connection_pool.release(connection)


async def send_together(source: KeptConnections | PooledConnections, commands: Sequence[tuple[Any, ...]]) -> list[Any]:
    """Sends commands in one write, and returns their replies. Raises their errors, but returns a NoScriptError."""
    connection = await source.take()
    replies = []
    try:
        await connection.send_packed_command([b"".join(map(hiredis.pack_command, commands))], check_health=False)
        for _ in commands:
            try:
                replies.append(await connection.read_response())
            except NoScriptError as error:
                replies.append(error)
    except BaseException:
        await connection.disconnect(nowait=True)
        raise
    finally:
        await source.give_back(connection)
    return replies


class SyncKeptConnection:
    """One connection for a blocking client. While it is busy, other threads use the pool. Safe to use after a fork.

    If the caller retries, a connection that has just answered is not checked again. The check costs a system call.
    """

    def __init__(self, client: Client, *, has_retries: bool) -> None:
        self._client = client
        self._connection: Any = None
        self._trusted_s = _RECENT_S if has_retries else 0.0
        self._trusted_until = 0.0
        self._busy = threading.Lock()

    def execute_command(self, *command: Any) -> Any:
        """Returns the unconverted reply."""
        if not self._busy.acquire(blocking=False):
            return self._client.execute_command(*command)
        try:
            connection = self._checked()
            connection.send_packed_command([hiredis.pack_command(command)], check_health=False)
            reply = connection.read_response()
            self._trusted_until = time.monotonic() + self._trusted_s
            return reply
        except BaseException as error:
            # A signal handler can raise between sending and reading. The reply must not reach the next caller.
            if self._connection is not None and not isinstance(error, ResponseError):
                self._connection.disconnect()
            raise
        finally:
            self._busy.release()

    def lend(self, use: Callable[[Any], None]) -> bool:
        """Calls `use` with the connection, which must leave no reply unread. Returns False if it is busy."""
        if not self._busy.acquire(blocking=False):
            return False
        try:
            use(self._checked())
            self._trusted_until = time.monotonic() + self._trusted_s
            return True
        finally:
            self._busy.release()

    def disconnect_if_idle(self) -> None:
        """The next command opens a new connection."""
        if self._busy.acquire(blocking=False):
            try:
                if self._connection is not None:
                    self._connection.disconnect()
            finally:
                self._busy.release()

    def _checked(self) -> Any:
        pool = self._client.connection_pool
        if self._connection is None or self._connection.pid != os.getpid():
            self._connection = pool.get_connection()
        elif self._connection.should_reconnect():
            self._connection.disconnect()
            pool.ensure_connection(self._connection)
        elif time.monotonic() >= self._trusted_until:
            pool.ensure_connection(self._connection)
        return self._connection
