"""The cache for expensive reads."""

import asyncio

import pytest

from leaseforge_console.web import cache as cache_module
from leaseforge_console.web.cache import TimedCache


async def test_concurrent_callers_share_one_read(monkeypatch: pytest.MonkeyPatch) -> None:
    cache, times = TimedCache(), 0

    async def read() -> int:
        nonlocal times
        times += 1
        await asyncio.sleep(0)
        return times

    assert set(await asyncio.gather(*(cache.get("a", read, ttl_s=60) for _ in range(20)))) == {1}
    assert await cache.get("b", read, ttl_s=0) == 2
    assert await cache.get("b", read, ttl_s=0) == 3
    monkeypatch.setattr(cache_module, "MAX_ENTRIES", 2)
    assert await cache.get("c", read, ttl_s=60) == 4
    assert len(cache._entries) == 1


async def test_errors_are_not_cached() -> None:
    cache = TimedCache()

    async def broken() -> int:
        raise ValueError

    async def sound() -> int:
        return 1

    with pytest.raises(ValueError, match=r"^$"):
        await cache.get("a", broken, ttl_s=60)
    assert await cache.get("a", sound, ttl_s=60) == 1
