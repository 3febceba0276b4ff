"""Flash messages: a cookie carries them to the next page, signed with the session's CSRF token."""

import base64
import binascii
import hmac
from dataclasses import dataclass, field, replace

import msgspec
from litestar.datastructures import Cookie

COOKIE = "leaseforge-flash"
_MAX_TEXT = 600
_MAX_LABEL = 60
_LIFETIME_S = 60


@dataclass(frozen=True, slots=True)
class Link:
    """A button in a toast, such as Undo. `path` is relative to /console.

    With `is_post`, the button posts to it. If it also has `fields`, the response is a dialog.
    """

    label: str
    path: str
    is_post: bool = False
    fields: dict[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Flash:
    """A message shown once, as a toast. `tone` is "good" or "bad". The console adds the link to the audit `entry`.

    `job_id` is the job that an action has changed.
    """

    tone: str
    text: str
    link: Link | None = None
    entry: Link | None = None
    job_id: str = ""

    @property
    def links(self) -> tuple[Link, ...]:
        """All buttons of the toast."""
        return tuple(link for link in (self.link, self.entry) if link is not None)


def cookie(flash: Flash, *, csrf_token: str, path: str, secure: bool) -> Cookie:
    """Builds the cookie for a message."""
    content = msgspec.json.encode(replace(flash, text=flash.text[:_MAX_TEXT], link=_truncate(flash.link)))
    value = base64.urlsafe_b64encode(_sign(content, csrf_token) + content).decode().rstrip("=")
    return _cookie(value, _LIFETIME_S, path=path, secure=secure)


def removed(*, path: str, secure: bool) -> Cookie:
    """Builds the cookie that deletes the message."""
    return _cookie("", 0, path=path, secure=secure)


def read(value: str | None, *, csrf_token: str) -> tuple[Flash, ...]:
    """Returns the message if its signature is valid for this session."""
    if not value or len(value) > 4_000:
        return ()
    try:
        raw = base64.urlsafe_b64decode(value + "=" * (-len(value) % 4))
        signature, content = raw[:32], raw[32:]
        if not hmac.compare_digest(signature, _sign(content, csrf_token)):
            return ()
        return (msgspec.json.decode(content, type=Flash),)
    except binascii.Error, msgspec.MsgspecError, ValueError:
        return ()


def _truncate(link: Link | None) -> Link | None:
    return link and replace(link, label=link.label[:_MAX_LABEL], path=link.path[:_MAX_TEXT])


def _sign(content: bytes, csrf_token: str) -> bytes:
    return hmac.digest(csrf_token.encode(), b"flash:" + content, "sha256")


def _cookie(value: str, max_age: int, *, path: str, secure: bool) -> Cookie:
    return Cookie(COOKIE, path=path, value=value, max_age=max_age, secure=secure, httponly=True, samesite="lax")
