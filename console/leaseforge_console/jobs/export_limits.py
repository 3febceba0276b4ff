"""Limits running exports. Each can hold megabytes for as long as a slow browser reads."""

import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable

from leaseforge_control.errors import TooBusy
from leaseforge_control.live.reservation import Reservation

MAX_EXPORTS = 12
MAX_EXPORTS_PER_USER = 3
"""Both limits apply per process."""
SESSION_CHECK_S = 2.0


class TooManyExports(TooBusy):
    """The process or the user has too many running exports."""


class SessionEnded(Exception):
    """The session that started an export has ended."""


class ExportLimiter:
    """Counts running exports by user."""

    def __init__(self) -> None:
        self._open: Counter[str] = Counter()

    def reserve(self, user: str) -> Reservation:
        """Reserves one export. Raises TooManyExports."""
        if self._open[user] >= MAX_EXPORTS_PER_USER:
            raise TooManyExports(f"{MAX_EXPORTS_PER_USER} of your exports are running: wait until one has finished")
        if self._open.total() >= MAX_EXPORTS:
            raise TooManyExports(f"{MAX_EXPORTS} exports are running: wait until one has finished")
        self._open[user] += 1
        return Reservation(lambda: self._release(user))

    def _release(self, user: str) -> None:
        self._open[user] -= 1
        if not self._open[user]:
            del self._open[user]


async def while_signed_in[T](source: AsyncIterator[T], has_ended: Callable[[], Awaitable[bool]]) -> AsyncIterator[T]:
    """Yields from `source`. Raises SessionEnded soon after the session ends."""
    checked_at = time.monotonic()
    async for item in source:
        if time.monotonic() - checked_at >= SESSION_CHECK_S:
            if await has_ended():
                raise SessionEnded
            checked_at = time.monotonic()
        yield item
