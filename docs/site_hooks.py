"""MkDocs hook that ranks pages in the search."""

from mkdocs.structure.pages import Page

SEARCH = {
    "guides/tasks.md": {"boost": 8},
    "guides/migrating.md": {},
    "guides/troubleshooting.md": {"boost": 2},
    "guides/": {"boost": 4},
    "operations/": {"boost": 2},
    "internals/": {"boost": 0.5},
    "reference/configuration.md": {"boost": 3},
    "reference/python/": {"boost": 0.2},
    "repository/CHANGELOG.md": {"boost": 0.5},
    "repository/CONTRIBUTING.md": {},
    "repository/": {"exclude": True},
}
"""The search settings of the theme. The first prefix of a page's path counts."""


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    """Puts guides first: a short member named `retry` would otherwise outrank the guide on retries."""
    page.meta["search"] = next((rank for path, rank in SEARCH.items() if page.file.src_uri.startswith(path)), {})
    return markdown
