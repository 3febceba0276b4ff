"""Wakes a loop of this process when there is work, so that it need not poll often."""

import asyncio


class WakeupEvent:
    """An event for one waiting loop. If it is set while the loop works, the next wait returns at once."""

    def __init__(self) -> None:
        self._event = asyncio.Event()

    def set(self) -> None:
        """Wakes the loop."""
        self._event.set()

    async def wait(self, stop: asyncio.Event, timeout_s: float) -> None:
        """Returns after `set`, when `stop` is set, or after `timeout_s`."""
        waiting = [asyncio.ensure_future(event.wait()) for event in (self._event, stop)]
        try:
            await asyncio.wait(waiting, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for future in waiting:
                future.cancel()
            self._event.clear()
