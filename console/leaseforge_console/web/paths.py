"""Builds and validates console paths."""

import re
from urllib.parse import quote, urlsplit

HOME = "/console"
ACCOUNT = f"{HOME}/account"
"""Every signed-in user may open this page."""

_LOCAL = re.compile(r"/console(?:[/?][\x21\x23-\x5b\x5d-\x7e]*)?", re.ASCII)


def local_path(text: str | None) -> str | None:
    """Returns the text if it is a console path on this host, else None.

    Rejects anything a browser could read as another host or scheme: `//host`, backslashes, control characters.
    """
    if text is None or len(text) > 2_000 or "//" in text.partition("?")[0]:
        return None
    return text if _LOCAL.fullmatch(text) else None


def of_url(url: str | None, root_path: str) -> str | None:
    """The local path of a full URL a browser reports (HX-Current-URL, Referer), without the installation's prefix."""
    if not url:
        return None
    try:
        parts = urlsplit(url)
    except ValueError:
        return None
    path = parts.path.removeprefix(root_path) + (f"?{parts.query}" if parts.query else "")
    return local_path(path)


def login_path(back: str | None, *, undone: bool = False, expired: bool = False) -> str:
    """Returns the login path that leads to `back`.

    With `expired` the page says that the session has ended, with `undone` also that a form was not processed.
    """
    asked = [f"next={quote(back, safe='/')}"] if back and back != HOME else []
    asked += ["undone=1"] if undone else ["expired=1"] if expired else []
    return f"{HOME}/login" + (f"?{'&'.join(asked)}" if asked else "")
