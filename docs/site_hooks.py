"""ProperDocs hooks that rank pages in the search, and fail the build if a description is missing or wrong."""

import logging
import re

from properdocs.structure.pages import Page

log = logging.getLogger("properdocs.hooks")

SEARCH = {
    "guides/tasks.md": {"boost": 8},
    "guides/migrating.md": {},
    "guides/troubleshooting.md": {"boost": 2},
    "guides/": {"boost": 4},
    "operations/restart-data-loss.md": {"boost": 0.2},
    "operations/": {"boost": 2},
    "internals/": {"boost": 0.5},
    "reference/configuration.md": {"boost": 3},
    "reference/python/": {"boost": 0.2},
    "repository/CHANGELOG.md": {"boost": 0.5},
    "repository/CONTRIBUTING.md": {},
    "repository/": {"exclude": True},
}
"""The search settings of the theme. The first prefix of a page's path counts."""
EMPTY_DESCRIPTION = re.compile(r'<div class="doc doc-contents[^"]*">\s*</div>')


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    """Puts guides first: a short member named `retry` would otherwise outrank the guide on retries."""
    page.meta["search"] = next((rank for path, rank in SEARCH.items() if page.file.src_uri.startswith(path)), {})
    return markdown


def on_page_content(html: str, page: Page, **_: object) -> str:
    """Warns of each member without a docstring, and of internal signatures. The strict build fails on a warning."""
    if page.file.src_uri == "reference/python/client.md" and ">Plan<" in html:
        log.warning("%s: a method returns a Plan; see docs/client_methods.py", page.file.src_uri)
    for member in html.split('<div class="doc doc-object ')[1:]:
        if EMPTY_DESCRIPTION.search(member) and (name := re.search(r'<h\d id="([^"]+)"', member)):
            log.warning("%s: %s has no docstring", page.file.src_uri, name[1])
    return html
