"""Runs one try of a large or repeated call under its `CallTimer`, with asyncio or on a blocking connection."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, suppress
from typing import Any

import hiredis
from redis.exceptions import NoPermissionError, ResponseError

from leaseforge.store.connections import Client
from leaseforge.store.timeouts import CallTimer

_PART_BYTES = 64 * 1024


@asynccontextmanager
async def limit_try(timer: CallTimer, ping: Callable[[], Awaitable[object]] | None = None) -> AsyncIterator[None]:
    """Ends the block with TimeoutError when the timer is over. Pings first, if the timer needs that."""
    with timer:
        async with asyncio.timeout(None) as limit:
            watcher = asyncio.create_task(_expire_when_due(limit, timer))
            try:
                if ping and timer.needs_ping:
                    with suppress(NoPermissionError):  # a refusal is an answer too
                        await ping()
                    timer.note_ping()
                yield
            finally:
                watcher.cancel()


async def _expire_when_due(limit: asyncio.Timeout, timer: CallTimer) -> None:
    while (left_s := timer.seconds_left()) > 0:  # noqa: ASYNC110 - it can grow
        await asyncio.sleep(left_s)
    limit.reschedule(0)


def send_in_parts(client: Client, command: tuple[Any, ...], timer: CallTimer) -> Any:
    """Sends a command, and waits as long as the timer allows. Returns its reply or error."""
    with client.client() as single:
        [reply] = send_request(single.connection, hiredis.pack_command(command), 1, timer)
        return reply


def send_request(connection: Any, request: bytes, replies: int, timer: CallTimer) -> list[Any]:
    """Sends packed commands, and returns the first `replies` replies or errors.

    The timeout of the socket applies to each part of a request or reply, so it only ends a transfer that stalls.
    """
    try:
        # In one call: a second would reopen a closed connection, and Redis would read a payload as commands.
        connection.send_packed_command(_split_request(memoryview(request), timer), check_health=False)
        while not connection.can_read(timeout=_check_time(timer)):
            pass
        return [read_reply_or_error(connection) for _ in range(replies)]
    except BaseException:
        connection.disconnect()  # the reply must not reach the next caller
        raise


def _split_request(request: memoryview, timer: CallTimer) -> Iterator[memoryview]:
    for start in range(0, len(request), _PART_BYTES):
        _check_time(timer)
        yield request[start : start + _PART_BYTES]


def _check_time(timer: CallTimer) -> float:
    """Returns the seconds that are left. Raises TimeoutError."""
    if (left_s := timer.seconds_left()) <= 0:
        raise TimeoutError
    return left_s


def read_reply_or_error(connection: Any) -> Any:
    """Returns the next reply of a blocking connection, or the error that Redis has sent in its place."""
    try:
        return connection.read_response()
    except ResponseError as error:
        return error
