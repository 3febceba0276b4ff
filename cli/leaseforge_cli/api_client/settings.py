"""Settings of the commands that use the API."""

from dataclasses import dataclass
from urllib.parse import urlsplit

from leaseforge.common.config import setting


def api_url(text: str) -> str:
    """Parses the URL of a server, http(s)://host[:port][/prefix], and removes a slash at the end."""
    message = "must be the address of a server, such as http://127.0.0.1:8080 or https://example.com/jobs"
    try:
        parts = urlsplit(text.strip())
        is_valid = parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port != 0
    except ValueError:
        raise ValueError(message) from None
    if not is_valid or parts.username is not None or parts.query or parts.fragment or not text.strip().isprintable():
        raise ValueError(message)
    return f"{parts.scheme}://{parts.netloc}{parts.path}".rstrip("/")


def api_token(text: str) -> str:
    """Checks that a token can be sent in a header."""
    if not text or not text.isascii() or not text.isprintable() or " " in text:
        raise ValueError("must be an access token or an API token, without spaces")
    return text


@dataclass(frozen=True, slots=True)
class ClientSettings:
    """These variables override the saved sign-in."""

    api_url: str | None = setting(
        "LEASEFORGE_API_URL", default=None, parse=api_url, help="URL of the server, without /api"
    )
    token: str | None = setting(
        "LEASEFORGE_TOKEN", default=None, parse=api_token, secret=True, help="access token or API token"
    )
