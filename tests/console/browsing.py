"""What a browser does with the console's pages, as far as tests need it."""

import html
import re
from collections.abc import Mapping

import httpx

from leaseforge_console.web.live import find_regions

_TOKEN = re.compile(r'name="_csrf" value="([0-9a-f]+)"')
_TAGS = re.compile(r"<(script|style|svg|template)\b.*?</\1>|<[^>]+>", re.DOTALL)


class Visitor:
    """Gets pages and sends their forms. Remembers the last form token it saw."""

    def __init__(self, client: httpx.AsyncClient) -> None:
        self.client = client
        self.token = ""
        self.page = "/console"

    async def get(self, path: str, *, htmx: bool = False, headers: dict[str, str] | None = None) -> httpx.Response:
        """Opens a page; redirects are not followed."""
        answer = await self.client.get(path, headers=self._headers(htmx=htmx) | (headers or {}))
        if found := _TOKEN.search(answer.text):
            self.token = found[1]
        if not htmx and answer.status_code == 200:
            self.page = path
        return answer

    async def post(
        self,
        path: str,
        form: Mapping[str, str] | None = None,
        *,
        htmx: bool = False,
        csrf: bool = True,
        origin: str = "same-origin",
        **fields: str,
    ) -> httpx.Response:
        """Sends a form from the page opened last."""
        data = ({"_csrf": self.token} if csrf and self.token else {}) | dict(form or {}) | fields
        headers = self._headers(htmx=htmx) | {"sec-fetch-site": origin}
        return await self.client.post(path, data=data, headers=headers)

    async def seen(self, page: str) -> str:
        """Returns the field `seen` of a page's first form that has one. Stays on the current page."""
        answer = await self.client.get(page)
        found = re.search(r'name="seen"\s+value="([^"]*)"', answer.text)
        assert found is not None, words(answer.text)
        return found[1]

    async def confirm(
        self, path: str, form: Mapping[str, str] | None = None, *, htmx: bool = False, **fields: str
    ) -> httpx.Response:
        """Like `post`, with the field `seen` that the dialog at this address has now."""
        return await self.post(path, dict(form or {}) | fields, htmx=htmx, seen=await self.seen(path))

    async def text(self, path: str) -> str:
        """Opens a page, expects status 200, and returns its visible text."""
        answer = await self.get(path)
        assert answer.status_code == 200, words(answer.text)
        return words(answer.text)

    async def submit(self, page: str, action: str = "", **fields: str) -> httpx.Response:
        """Opens a page, submits its form with the hidden fields and `fields`, and follows the redirect."""
        action = action or page.partition("?")[0]
        answer = await self.post(action, hidden_fields((await self.get(page)).text, action) | fields)
        return await self.get(answer.headers["location"]) if answer.is_redirect else answer

    async def act(self, path: str, *, htmx: bool = False, **fields: str) -> httpx.Response:
        """Like `post`, with the hidden fields that the dialog at this address has now. Stays on the current page."""
        return await self.post(path, hidden_fields((await self.client.get(path)).text, path) | fields, htmx=htmx)

    def _headers(self, *, htmx: bool) -> dict[str, str]:
        here = f"http://127.0.0.1{self.page}"
        return {"referer": here} | ({"hx-request": "true", "hx-current-url": here} if htmx else {})


def words(page: str) -> str:
    """The text somebody reads on a page, spaces evened out."""
    return re.sub(r"\s+", " ", html.unescape(_TAGS.sub(" ", page.partition("<body>")[2] or page))).strip()


def hidden_fields(page: str, action: str) -> dict[str, str]:
    """The hidden fields of the form that posts to an address."""
    form = re.search(rf'<form[^>]*action="{re.escape(action)}".*?</form>', page, re.DOTALL)
    assert form is not None, f"no form posts to {action}"
    pairs = re.findall(r'<input type="hidden"\s+name="([^"]+)"\s+value="([^"]*)"', form[0])
    return {name: html.unescape(value) for name, value in pairs if name != "_csrf"}


def live_regions(page: str) -> dict[str, str]:
    """The text of each live region of a page, by id."""
    return {name: words(content) for name, content in find_regions(page).items()}
