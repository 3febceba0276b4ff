"""Streaming responses whose content holds a reservation, such as an export or an event stream."""

from collections.abc import AsyncGenerator, AsyncIterator

from litestar.background_tasks import BackgroundTask
from litestar.response import Stream

EVENT_HEADERS = {"Cache-Control": "no-store", "X-Accel-Buffering": "no"}
"""For server-sent events. The second one stops proxies from buffering them."""


def closing_stream(content: AsyncIterator[bytes], *, media_type: str, headers: dict[str, str]) -> Stream:
    """Closes a generator when its response ends. After a disconnect, Litestar leaves that to the garbage collector."""

    async def close() -> None:
        if isinstance(content, AsyncGenerator):
            await content.aclose()

    return Stream(content, media_type=media_type, headers=headers, background=BackgroundTask(close))
