"""Errors of single sign-on.

SsoError (AuthError)
├── SsoOff                  no provider is configured
├── SsoBadReturn            the return URL is not allowed
├── SsoLost                 the login is unknown, finished or expired
├── SsoOtherBrowser         the login was started in another browser
├── SsoDenied               the provider or our rules reject the user
├── SsoUnavailable          the provider is down or sent an invalid response
└── SsoMisconfigured        our settings and the provider's do not match

`cause` is a short code for logs and the audit trail. The message is shown to the user and contains no secrets.
`log_fields` has the provider's own words, for the log only.
"""

from collections.abc import Mapping

from leaseforge.common.text import truncate
from leaseforge_auth.errors import AuthError

MAX_MESSAGE_BYTES = 600
"""A message can name a host or an address from the provider."""


class SsoError(AuthError):
    """Base of all errors of single sign-on."""

    def __init__(self, cause: str, message: str, log_fields: Mapping[str, object] | None = None) -> None:
        super().__init__(truncate(message, MAX_MESSAGE_BYTES))
        self.cause = cause
        self.log_fields = log_fields or {}


class SsoOff(SsoError):
    """No provider is configured."""

    def __init__(self) -> None:
        super().__init__("off", "single sign-on is not configured: set LEASEFORGE_OIDC_ISSUER")


class SsoBadReturn(SsoError):
    """The return URL is neither a console page nor in the list of allowed URLs."""

    def __init__(self) -> None:
        super().__init__("bad_return", "return_to must be a console page or a URL from LEASEFORGE_OIDC_RETURN_URLS")


class SsoLost(SsoError):
    """The login is unknown, finished or expired. A login can be completed once, within ten minutes."""


class SsoOtherBrowser(SsoError):
    """The login was started in another browser, or under another host name of this server."""


class SsoDenied(SsoError):
    """The provider or our rules reject the user."""


class SsoUnavailable(SsoError):
    """The provider is down or sent an invalid response. Retry later."""


class SsoMisconfigured(SsoError):
    """An administrator has to change the settings here or at the provider."""
