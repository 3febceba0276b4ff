"""Every page and stream escapes the text of producers, workers and users."""

import json
import re
from collections.abc import Callable
from html.parser import HTMLParser
from typing import Any
from urllib.parse import urlencode

import pytest
from litestar import Litestar

from leaseforge.store.async_store import Store
from leaseforge_auth.access.permissions import Role
from leaseforge_console.web.live import find_regions
from tests.console.browsing import Visitor
from tests.console.furnished import Texts, furnish, walk
from tests.console.web.test_stream import opened

CORPUS = {
    "script": "<script>alert(1)</script>",
    "event": '"><img src=x onerror=alert(1)><svg onload=alert(1)>',
    "quotes": "' autofocus onfocus='alert(1)' x='",
    "template": "{{ 7 * 7 }}{% raw %}${7*7}#{7}",
    "partial": "<hx-partial hx-target='#main'>gone</hx-partial>",
    "closing": "</pre></td></section></main><h1>taken over</h1><!--",
    "address": "javascript:alert(1)//..%2f../\\",
    "path": "../../a/b+c%d?e=1#f&g;h",
    "direction": "\u202egnp.exe\u2066\u200f",
    "emoji": "😀👩‍👩‍👧‍👧🏳️‍🌈",
    "long": "W" * 120,
}
_ALLOWED_SCRIPT_SOURCE = "/static/"


class _MarkupChecker(HTMLParser):
    """Reports elements and attributes that no template of ours writes."""

    def __init__(self) -> None:
        super().__init__()
        self.problems: list[str] = []

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        at = {name: value or "" for name, value in attrs}
        if tag in ("img", "iframe", "object", "embed", "base", "style"):
            self.problems.append(f"<{tag}>")
        if tag == "script" and not at.get("src", "").startswith(_ALLOWED_SCRIPT_SOURCE):
            self.problems.append("injected script")
        if tag == "hx-partial" and at.get("hx-target") == "#main":
            self.problems.append("injected partial")
        for name, value in at.items():
            if name.startswith("on") or name == "style":
                self.problems.append(f"{name} on <{tag}>")
            elif (
                name in ("href", "src", "action") and not value.startswith(("/", "#", "http://", "https://")) and value
            ):
                self.problems.append(f"{name}={value}")

    def handle_data(self, data: str) -> None:
        if self.lasttag == "h1" and data == "taken over":
            self.problems.append("injected heading")


def problems(text: str) -> list[str]:
    checker = _MarkupChecker()
    checker.feed(text)
    return checker.problems


@pytest.mark.parametrize(
    "planted",
    [
        "<img src=x>",
        "<p onclick=x>",
        "<script>alert(1)</script>",
        "<a href='javascript:x'>",
        "<h1>taken over</h1>",
        "<hx-partial hx-target='#main'>",
        "<p style='x'>",
    ],
)
def test_checker_finds_injected_markup(planted: str) -> None:
    assert problems(planted)


def hostile(text: str) -> Texts:
    return Texts(
        type=text[:100],
        payload={text: [text, {text: text}], "password": text},
        result=json.dumps({text: [text]}).encode(),
        progress=text,
        log=f"{text}\n{text}",
        tracestate=f"shop={text}",
        tag=text[:30],
        unique_key=text[:100],
        producer=text[:60],
        error_kind=text[:100],
        error=f"{text} {text}",
        worker_id=text.replace("\\", "/")[:60],
        host=text[:60],
        version=text[:20],
    )


async def act(visitor: Visitor, text: str) -> None:
    """Submits the text as a reason, a name and a search. It may be refused, but causes no server error."""
    sent = [
        await visitor.confirm("/console/queues/ready/pause", reason=text),
        await visitor.post("/console/views", name=text[:60], q="type:send_email"),
        await visitor.post("/console/operations", action="cancel", q="queue:swept", all="1"),
    ]
    operation = sent[-1].headers["location"].removesuffix("/run")
    sent.append(await visitor.post(f"{operation}/run", reason=text, seen="0"))
    assert {answer.status_code for answer in sent} <= {303, 422}, [answer.status_code for answer in sent]
    assert [answer.status_code for answer in sent[2:]] == [303, 303]
    searches = [
        (page, "q")
        for page in ("jobs", "jobs/suggestions", "failed", "queues", "workers", "schedules", "search", "search/options")
    ]
    for page, name in (*searches, ("audit", "user"), ("metrics", "type"), ("schedule-preview", "cron")):
        answer = await visitor.get(f"/console/{page}?{urlencode({name: text})}")
        assert answer.status_code in (200, 303, 400, 422), page
        assert not problems(answer.text), page


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=() if name == "script" else pytest.mark.soak) for name in CORPUS]
)
async def test_every_page_and_stream_escapes_hostile_text(
    name: str, visit: Callable[[Role], Any], store: Store, app: Litestar
) -> None:
    text = CORPUS[name]
    visitor: Visitor = await visit(Role.ADMIN)
    await furnish(store, hostile(text))
    await visitor.get("/console/queues/ready/pause")
    await act(visitor, text)

    streams: dict[frozenset[str], str] = {}
    pages = 0
    async for path, answer in walk(visitor):
        assert answer.status_code == 200, f"{path} answered {answer.status_code}"
        if not answer.headers["content-type"].startswith("text/html"):
            # Browsers must save a download, and not guess its type.
            kept = answer.headers.get("content-disposition", "").startswith("attachment")
            assert kept or path == "/console/api/openapi.json", path
            assert answer.headers["x-content-type-options"] == "nosniff", path
            continue
        assert not problems(answer.text), f"{path}: {problems(answer.text)}"
        assert len(answer.content) < 150_000, path
        pages += 1
        if re.fullmatch(r"/console/jobs/[0-9a-f-]{36}", path):
            panel = await visitor.get(f"{path}/panel", htmx=True)
            assert (panel.status_code, problems(panel.text)) == (200, []), path
        if "/console/live?" not in answer.text and (regions := find_regions(answer.text)):
            streams[frozenset(regions)] = path
    assert len(streams) > 10
    for stream in streams.values():
        live = opened(visitor, app, stream)
        sent = await live.wait_for("event: (beat|gone)")
        assert not problems(sent), f"{stream}: {problems(sent)}"
        await live.close()
    assert pages > 25
