"""Asks the Sentinels for the primary.

redis-py's own search names the former primary during a failover, and asks a Sentinel that hangs first each time.
"""

import asyncio
from typing import Any

import redis.asyncio.sentinel
import redis.sentinel

from leaseforge.common.redis_url import mask_path
from leaseforge.store.error_text import describe_reason
from leaseforge.store.retry import CLIENT_ERRORS


class AsyncSentinels(redis.asyncio.sentinel.Sentinel):
    """The Sentinels of an asyncio client."""

    async def discover_master(self, service_name: str) -> tuple[str, int]:
        """Returns host and port of the primary. Raises MasterNotFoundError."""
        search = _Search(self, service_name)
        for sentinel in self.sentinels:
            try:
                if primary := search.read_reply(sentinel, await sentinel.sentinel_masters()):
                    return primary
            except CLIENT_ERRORS as error:
                search.skip(sentinel, describe_reason(error))
            except asyncio.CancelledError:
                # A call with a short timeout ends before the first Sentinel's does. The next call must get further.
                if not search.reasons:
                    search.skip(sentinel, "cancelled")
                raise
        raise redis.asyncio.sentinel.MasterNotFoundError(search.describe())


class SyncSentinels(redis.sentinel.Sentinel):
    """The Sentinels of a blocking client."""

    def discover_master(self, service_name: str) -> tuple[str, int]:
        """Returns host and port of the primary. Raises MasterNotFoundError."""
        search = _Search(self, service_name)
        for sentinel in self.sentinels:
            try:
                if primary := search.read_reply(sentinel, sentinel.sentinel_masters()):
                    return primary
            except CLIENT_ERRORS as error:
                search.skip(sentinel, describe_reason(error))
        raise redis.sentinel.MasterNotFoundError(search.describe())


class _Search:
    """One search for the primary. `reasons` says for each Sentinel's address why it named none."""

    def __init__(self, manager: Any, service: str) -> None:
        self._manager = manager
        self._service = service
        self.reasons: dict[str, str] = {}

    def read_reply(self, sentinel: Any, primaries: Any) -> tuple[str, int] | None:
        """Returns the primary from the reply of SENTINEL MASTERS, or skips the Sentinel."""
        state = primaries.get(self._service)
        # After its election, a Sentinel promotes a replica, but names the former primary until the failover ends.
        if state and state.get("failover-state", "wait_start") != "wait_start":
            self.skip(sentinel, "a failover is in progress")
            return None
        if state and self._manager.check_master_state(state, self._service):
            return state["ip"], state["port"]
        self.skip(sentinel, "the primary is down" if state else "unknown service")
        return None

    def skip(self, sentinel: Any, reason: str) -> None:
        """Records the reason. Later searches ask this Sentinel last."""
        options = sentinel.get_connection_kwargs()
        self.reasons[f"{options['host']}:{options['port']}"] = reason
        # A new list, because searches are iterating over the old one.
        self._manager.sentinels = sorted(self._manager.sentinels, key=lambda each: each is sentinel)

    def describe(self) -> str:
        """Names each reason once, after its Sentinels. The order of the search does not change the text."""
        addresses: dict[str, list[str]] = {}
        for address, reason in sorted(self.reasons.items()):
            addresses.setdefault(reason, []).append(address)
        groups = "; ".join(f"{', '.join(group)}: {reason}" for reason, group in addresses.items())
        return f"no Sentinel names a primary for {mask_path(self._service)!r} ({groups})"
