"""The sign-in page and the error pages of single sign-on."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from urllib.parse import quote

from leaseforge_api.errors import kind_of
from leaseforge_auth.accounts.password_login import PasswordLogin
from leaseforge_auth.oidc import errors
from leaseforge_auth.oidc.settings import LOGIN_PATH
from leaseforge_auth.oidc.sso import SingleSignOn


@dataclass(frozen=True, slots=True)
class LoginPage:
    """The sign-in page. `undone` means that the last action was not run, because the session had ended."""

    username: str
    next: str
    problem: str | None
    is_usable: bool = True
    provider: str = ""
    sso_path: str = ""
    has_form: bool = True
    is_emergency_only: bool = False
    undone: bool = False
    expired: bool = False


@dataclass(frozen=True, slots=True)
class NewPasswordPage:
    """The page that asks for a new password. Without a session, its form must send the temporary one again."""

    username: str
    password: str = field(repr=False)
    next: str
    problem: str = ""
    errors: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class SignedOutPage:
    """The page that forwards to the provider's sign-out."""

    provider: str
    url: str


@dataclass(frozen=True, slots=True)
class SsoErrorPage:
    """A failed single sign-on. `cause` and `reference` identify it in the log."""

    status: int
    title: str
    detail: str
    advice: str
    cause: str
    reference: str
    can_switch_account: bool


def login_page(
    password_login: PasswordLogin, sso: SingleSignOn, username: str, back: str, problem: str | None, *, wants_form: bool
) -> LoginPage:
    """Builds the page. If only emergency accounts have passwords, the form appears only with `wants_form`."""
    is_emergency_only = bool(password_login.password_for)
    return LoginPage(
        username,
        back,
        problem,
        provider=sso.settings.provider,
        sso_path=f"{LOGIN_PATH}?return_to={quote(back, safe='/')}" if sso.settings.is_on else "",
        has_form=password_login.password_for is None or (is_emergency_only and wants_form),
        is_emergency_only=is_emergency_only,
    )


_KINDS: dict[type[errors.SsoError], tuple[str, str]] = {
    errors.SsoOff: ("Single sign-on is off", "Sign in with your username and password."),
    errors.SsoBadReturn: ("Invalid return address", "Start again from the sign-in page."),
    errors.SsoLost: ("This sign-in has expired", "A sign-in link works once, for ten minutes. Start again."),
    errors.SsoOtherBrowser: (
        "This sign-in started in another browser",
        "Use the same browser and host name, and allow cookies. If someone sent you this link, do not use it.",
    ),
    errors.SsoDenied: ("Access denied", "Send the cause below to an administrator."),
    errors.SsoUnavailable: ("The sign-in provider is not answering", "Try again in a moment."),
    errors.SsoMisconfigured: ("Single sign-on is misconfigured", "Ask an administrator to check the settings."),
}
_CAUSES = {
    "email_not_verified": (
        "Your e-mail address is not verified",
        "Verify it at the provider. If the provider verifies none, "
        "an administrator can set LEASEFORGE_OIDC_TRUST_EMAIL.",
    ),
    "no_email": (
        "Your e-mail address is missing",
        "Add one at the provider, or ask an administrator to request the scope email.",
    ),
    "no_role": (
        "You have no role here",
        "Ask an administrator to add you to a group at the provider, or to list your address in the server's settings.",
    ),
    "account_disabled": ("Your account is disabled", "Ask an administrator to enable it or to change its end date."),
    "no_name": ("Your name is taken", "Ask an administrator to remove the other account."),
    "provider_denied": ("The provider denied access", "Try again, or ask the provider's administrator for access."),
}


def sso_error_page(error: errors.SsoError, reference: str) -> SsoErrorPage:
    """Explains why single sign-on failed."""
    title, advice = _KINDS[type(error)]
    if isinstance(error, errors.SsoDenied):
        title, advice = _CAUSES.get(error.cause, (title, advice))
    detail = f"{str(error)[:1].upper()}{str(error)[1:]}."
    can_switch_account = error.cause in _CAUSES and error.cause != "provider_denied"
    return SsoErrorPage(kind_of(error).status, title, detail, advice, error.cause, reference, can_switch_account)
