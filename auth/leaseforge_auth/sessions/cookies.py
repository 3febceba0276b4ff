"""The session cookie of the console."""

import hashlib
from dataclasses import dataclass

from litestar.datastructures import Cookie

from leaseforge_auth.access.addresses import is_loopback


@dataclass(frozen=True, slots=True)
class SessionCookie:
    """Name and attributes of the session cookie.

    With https the cookie is Secure and has the `__Host-` prefix, so that sibling domains cannot set it. With plain
    http, sessions work for loopback addresses only, because the cookie could be intercepted elsewhere.
    """

    name: str
    is_secure: bool
    max_age_s: int

    def with_value(self, session_id: str) -> Cookie:
        """Returns the cookie to set at login."""
        return new_cookie(self.name, session_id, max_age_s=self.max_age_s, is_secure=self.is_secure)

    def removed(self) -> Cookie:
        """Returns an expired cookie, which makes the browser delete its own."""
        return new_cookie(self.name, "", max_age_s=0, is_secure=self.is_secure)

    def is_allowed_for_host(self, host: str | None) -> bool:
        """Returns whether requests with this Host header may use a session."""
        return self.is_secure or is_loopback(host or "")


def session_cookie(*, is_secure: bool, root_path: str, max_age_s: int) -> SessionCookie:
    """Returns the session cookie of this installation."""
    return SessionCookie(cookie_name("leaseforge", is_secure=is_secure, root_path=root_path), is_secure, max_age_s)


def cookie_name(name: str, *, is_secure: bool, root_path: str) -> str:
    """Returns the name for this installation. It depends on the path prefix, so that two on one host do not clash."""
    if root_path:
        name += f"-{hashlib.sha256(root_path.encode()).hexdigest()[:8]}"
    return f"__Host-{name}" if is_secure else name


def new_cookie(name: str, value: str, *, max_age_s: int, is_secure: bool) -> Cookie:
    """Returns a cookie that scripts cannot read."""
    return Cookie(
        key=name,
        value=value,
        path="/",
        max_age=max_age_s,
        secure=is_secure,
        httponly=True,
        # With Strict, browsers would not send the cookie after the redirect from a single sign-on provider.
        samesite="lax",
    )
