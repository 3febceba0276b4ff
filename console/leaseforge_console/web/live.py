"""Live updates: a page's own URL streams its changed regions as server-sent events.

Each update renders the whole page and cuts out the regions marked with the macro `live`. A status event follows:
`beat` with the age of the data, `trouble` if Redis did not answer, or `gone` if the subject of the page was deleted.
"""

import re
from collections.abc import AsyncIterator, Callable, Hashable
from dataclasses import dataclass
from typing import Any

import msgspec
from litestar.response import ServerSentEventMessage, Stream

from leaseforge.store.async_store import Store
from leaseforge_api.server.closing_stream import EVENT_HEADERS, closing_stream
from leaseforge_console.web.layout import PageInfo
from leaseforge_control.live.poller import Listener, Topic, Update
from leaseforge_control.live.snapshot import Snapshot

LIFETIME_S = 120.0
"""A stream ends after this time. The browser reconnects, which checks its permissions again."""
# Data cannot forge these comments, because templates escape every `<`.
_REGION = re.compile(r"<!--live ([\w-]+)-->(.*?)<!--/live \1-->", re.DOTALL)
Render = Callable[[Snapshot, Any], str]


@dataclass(frozen=True, slots=True)
class LivePage:
    """A page with live regions.

    `topic` reads its data once for all users. `build` gets the part that one user may see, and makes the page.
    """

    topic: Topic
    info: PageInfo
    build: Callable[[Snapshot, Any], object]


async def load_nothing(_store: Store, _snapshot: Snapshot, *_: Hashable) -> None:
    """The loader of pages that need only the snapshot."""


SNAPSHOT_ONLY = Topic(load_nothing)


def find_regions(html: str) -> dict[str, str]:
    """Returns the content of each live region, by id."""
    return dict(_REGION.findall(html))


def stream_updates(listener: Listener, render: Render) -> Stream:
    """Builds the streaming response, which proxies must not buffer."""
    return closing_stream(_events(listener, render), media_type="text/event-stream", headers=EVENT_HEADERS)


async def _events(listener: Listener, render: Render) -> AsyncIterator[bytes]:
    sent: dict[str, str] = {}
    started: float | None = None
    yield event(comment="connected")
    async for update in listener.updates():
        if update is None:
            yield event(comment="keepalive")
            continue
        started = started or update.at
        if update.snapshot and not update.trouble and not update.gone:
            regions = find_regions(render(update.snapshot, update.data))
            if changed := [_partial(name, html) for name, html in regions.items() if sent.get(name) != html]:
                yield event("".join(changed))
            sent = regions
        yield _status(update)
        if update.gone or update.at - started > LIFETIME_S:
            return


def _partial(name: str, html: str) -> str:
    return f'<hx-partial hx-target="#{name}" hx-swap="innerMorph">{html}</hx-partial>'


def _status(update: Update) -> bytes:
    if update.gone:
        return event("{}", name="gone")
    if update.trouble:
        return event(msgspec.json.encode({"text": update.trouble}).decode(), name="trouble")
    return event(msgspec.json.encode({"age_ms": update.age_ms}).decode(), name="beat")


def event(data: str | None = None, *, name: str | None = None, comment: str | None = None) -> bytes:
    """Encodes one server-sent event."""
    return ServerSentEventMessage(data, event=name, comment=comment, sep="\n").encode()
