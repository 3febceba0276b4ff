"""A small TTL cache for expensive reads."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Hashable
from dataclasses import dataclass, field
from typing import Any

MAX_ENTRIES = 512
"""The cache is emptied when it reaches this size."""


@dataclass(slots=True)
class _Entry:
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    until: float = 0.0
    value: Any = None


class TimedCache:
    """Values by key. Errors are not cached."""

    def __init__(self) -> None:
        self._entries: dict[Hashable, _Entry] = {}

    async def get[T](self, key: Hashable, read: Callable[[], Awaitable[T]], *, ttl_s: float) -> T:
        """Returns a value that is at most `ttl_s` old. Concurrent callers share one read."""
        if key not in self._entries and len(self._entries) >= MAX_ENTRIES:
            self._entries.clear()
        entry = self._entries.setdefault(key, _Entry())
        async with entry.lock:
            if time.monotonic() >= entry.until:
                entry.value = await read()
                entry.until = time.monotonic() + ttl_s
            value: T = entry.value
            return value
