"""Settings for single sign-on with OpenID Connect."""

from collections.abc import Callable
from dataclasses import dataclass, fields, replace
from urllib.parse import urlsplit

import msgspec

from leaseforge.common.config import boolean, seconds, setting
from leaseforge.common.typed_text import lower_scheme, split_list
from leaseforge.model.errors import BadInput, FieldProblem, SettingsError
from leaseforge_auth.access.addresses import is_loopback
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.access.queues import check_queues, split_queues
from leaseforge_auth.oidc.return_url import normalized_return_url
from leaseforge_auth.tokens.api_tokens import DEFAULT_LOGIN_INTERVAL_S, MAX_TTL_S

CALLBACK_PATH = "/api/auth/oidc/callback"
LOGIN_PATH = "/api/auth/oidc/login"
DISCOVERY_PATH = "/.well-known/openid-configuration"
_TENANTLESS = ("/common", "/organizations", "/consumers")
_DEFAULT_ROLES = (Role.VIEWER, Role.OPERATOR, Role.PRODUCER)


def issuer(text: str) -> str:
    """Parses the issuer URL. Only its scheme is normalized, because it must match the provider's value exactly."""
    found = lower_scheme(text.strip())
    if "{" in found or any(f"{path}/" in f"{found}/" for path in _TENANTLESS if "microsoftonline" in found):
        raise ValueError("must name your own tenant, such as https://login.microsoftonline.com/<tenant id>/v2.0")
    if DISCOVERY_PATH in found:
        raise ValueError(f"must not include {DISCOVERY_PATH}")
    parts = urlsplit(found)
    if not parts.hostname or parts.query or parts.fragment or parts.username or not found.isascii() or " " in found:
        raise ValueError("must be the provider's issuer URL, such as https://login.example.com/realms/staff")
    _check_scheme(found)
    return found


def redirect_url(text: str) -> str:
    """Parses the callback URL of this server."""
    found = lower_scheme(text.strip())
    parts = urlsplit(found)
    if not parts.hostname or parts.query or parts.fragment or parts.username or not parts.path.endswith(CALLBACK_PATH):
        raise ValueError(f"must be this server's public URL followed by {CALLBACK_PATH}")
    _check_scheme(found)
    return found


def return_urls(text: str) -> tuple[str, ...]:
    """Parses URLs of other applications."""
    found = tuple(normalized_return_url(entry) for entry in entries(text))
    for entry in found:
        _check_scheme(entry)
    return found


def emails(text: str) -> tuple[str, ...]:
    """Parses e-mail addresses. Mail programs separate them with semicolons."""
    found = [entry.strip("<>") for entry in entries(text.replace(";", ","))]
    for entry in found:
        name, _, domain = entry.rpartition("@")
        if not name or not domain or " " in entry or "*" in entry:
            raise ValueError("must be complete e-mail addresses separated by commas, without wildcards")
    return tuple(normalise_email(entry) for entry in found)


def normalise_email(email: str) -> str:
    """Lower-cases an e-mail address for comparison. Non-ASCII ones stay: two of them could become equal."""
    return email.lower() if email.isascii() else email


def entries(text: str) -> tuple[str, ...]:
    """Parses values separated by commas or line breaks, or a JSON list if values contain commas."""
    if text.lstrip().startswith("["):
        try:
            found = msgspec.json.decode(text, type=list[str])
        except msgspec.MsgspecError as error:
            raise ValueError(f"must be a valid JSON list of strings if it starts with [: {error}") from None
    else:
        found = split_list(text)
    return tuple(dict.fromkeys(entry.strip() for entry in found if entry.strip()))


def queue_groups(text: str) -> tuple[tuple[str, tuple[str, ...]], ...]:
    """Parses entries such as `shop-team=mail shop.*`. A group's name may contain `=`."""
    found = []
    for entry in entries(text):
        group, _, patterns = entry.rpartition("=")
        if not group.strip():
            raise ValueError(f"must be entries such as `shop-team=mail shop.*`, with spaces between queues: {entry!r}")
        try:
            found.append((group.strip(), check_queues(split_queues(patterns) or ()) or ()))
        except BadInput as error:
            raise ValueError(f"group {group.strip()}: {error.problems[0].message}") from None
    return tuple(found)


def scopes(text: str) -> str:
    """Parses scopes separated by spaces."""
    found = " ".join(split_list(text)).split()
    if "openid" not in found:
        raise ValueError("must contain openid, for example: openid email profile")
    return " ".join(dict.fromkeys(found))


def hosts(text: str) -> tuple[str, ...]:
    """Parses host names."""
    found = tuple(entry.lower() for entry in entries(text))
    if any("/" in entry or "*" in entry or entry.count(":") == 1 for entry in found):
        raise ValueError("must be host names or IP addresses separated by commas, without scheme, port or path")
    return found


def default_role(text: str) -> tuple[Role, ...]:
    """Parses the default role."""
    word = text.strip().lower()
    if word == "none":
        return ()
    if word not in _DEFAULT_ROLES:
        raise ValueError(f"must be none, {', '.join(_DEFAULT_ROLES[:-1])} or {_DEFAULT_ROLES[-1]}")
    return (Role(word),)


def short_name(text: str) -> str:
    """Validates the label of the login button."""
    found = text.strip()
    if not 1 <= len(found) <= 40 or not found.isprintable():
        raise ValueError("must be 1 to 40 printable characters")
    return found


def short_text(limit: int) -> Callable[[str], str]:
    """Returns a parser for printable text of up to `limit` characters."""

    def parse(text: str) -> str:
        if len(text) > limit or not text.isprintable():
            raise ValueError(f"must be at most {limit} printable characters")
        return text

    return parse


@dataclass(frozen=True, slots=True)
class OidcSettings:
    """The provider, and the roles its users get. Single sign-on is off without an issuer."""

    issuer: str = setting(
        "LEASEFORGE_OIDC_ISSUER",
        default="",
        parse=issuer,
        help="issuer URL of the OpenID Connect provider; turns single sign-on on",
    )
    client_id: str = setting(
        "LEASEFORGE_OIDC_CLIENT_ID", default="", parse=short_text(255), help="client ID of this server at the provider"
    )
    client_secret: str = setting(
        "LEASEFORGE_OIDC_CLIENT_SECRET",
        default="",
        parse=short_text(1024),
        secret=True,
        help="client secret from the provider; leave empty for a public client",
    )
    redirect_url: str = setting(
        "LEASEFORGE_OIDC_REDIRECT_URL",
        default="",
        parse=redirect_url,
        help="callback URL of this server, as registered at the provider",
    )
    provider_name: str = setting(
        "LEASEFORGE_OIDC_PROVIDER_NAME",
        default="",
        parse=short_name,
        help='provider name on the sign-in button: "Continue with ..."',
    )
    scopes: str = setting(
        "LEASEFORGE_OIDC_SCOPES",
        default="openid email profile",
        parse=scopes,
        help="OAuth scopes to request, separated by spaces",
    )
    admin_emails: tuple[str, ...] = setting(
        "LEASEFORGE_OIDC_ADMIN_EMAILS",
        default=(),
        parse=emails,
        help="e-mail addresses of administrators, separated by commas",
    )
    operator_emails: tuple[str, ...] = setting(
        "LEASEFORGE_OIDC_OPERATOR_EMAILS",
        default=(),
        parse=emails,
        help="e-mail addresses of operators, separated by commas",
    )
    admin_groups: tuple[str, ...] = setting(
        "LEASEFORGE_OIDC_ADMIN_GROUPS", default=(), parse=entries, help="groups whose members become administrators"
    )
    operator_groups: tuple[str, ...] = setting(
        "LEASEFORGE_OIDC_OPERATOR_GROUPS", default=(), parse=entries, help="groups whose members become operators"
    )
    queue_groups: tuple[tuple[str, tuple[str, ...]], ...] = setting(
        "LEASEFORGE_OIDC_QUEUE_GROUPS",
        default=(),
        parse=queue_groups,
        help="groups whose members become operators of some queues, such as shop-team=mail shop.*, finance=billing",
    )
    groups_claim: str = setting(
        "LEASEFORGE_OIDC_GROUPS_CLAIM",
        default="groups",
        parse=short_text(200),
        help="claim that contains the groups; use dots for nested claims, such as realm_access.roles",
    )
    default_roles: tuple[Role, ...] = setting(
        "LEASEFORGE_OIDC_DEFAULT_ROLE",
        default=(),
        parse=default_role,
        help="role of all other users; none refuses them",
    )
    return_urls: tuple[str, ...] = setting(
        "LEASEFORGE_OIDC_RETURN_URLS",
        default=(),
        parse=return_urls,
        help="URLs of other applications that may receive a one-time code after sign-in",
    )
    trust_email: bool = setting(
        "LEASEFORGE_OIDC_TRUST_EMAIL",
        default=False,
        parse=boolean,
        help="accept e-mail addresses that the provider does not mark as verified",
    )
    allowed_hosts: tuple[str, ...] = setting(
        "LEASEFORGE_OIDC_ALLOWED_HOSTS",
        default=(),
        parse=hosts,
        help="further hosts of the provider that may have private IP addresses",
    )
    end_session: bool = setting(
        "LEASEFORGE_OIDC_END_SESSION",
        default=False,
        parse=boolean,
        help="logging out of the console also offers to log out at the provider",
    )
    login_interval_s: float = setting(
        "LEASEFORGE_OIDC_LOGIN_INTERVAL",
        default=float(DEFAULT_LOGIN_INTERVAL_S),
        parse=seconds(60, MAX_TTL_S),
        help="new personal API tokens of single sign-on accounts pause this long after their owner's last sign-in",
    )

    def __post_init__(self) -> None:
        """Checks settings that depend on each other. Raises SettingsError."""
        if self.issuer:
            if not self.client_id:
                raise SettingsError(
                    [FieldProblem("LEASEFORGE_OIDC_CLIENT_ID", "is required when LEASEFORGE_OIDC_ISSUER is set")]
                )
            return
        changed = [f for f in fields(self) if getattr(self, f.name) != f.default]
        if changed:
            problem = "has no effect without LEASEFORGE_OIDC_ISSUER: set that, or remove this"
            raise SettingsError([FieldProblem(f.metadata["setting"].env, problem) for f in changed])

    @property
    def is_on(self) -> bool:
        """True if a provider is configured."""
        return bool(self.issuer)

    @property
    def groups(self) -> tuple[str, ...]:
        """The groups that give a role."""
        queue_groups = (group for group, _ in self.queue_groups)
        return tuple(dict.fromkeys((*self.operator_groups, *queue_groups, *self.admin_groups)))

    @property
    def has_groups(self) -> bool:
        """True if a user's groups affect their access."""
        return bool(self.groups)

    @property
    def provider(self) -> str:
        """Display name of the provider."""
        return self.provider_name or urlsplit(self.issuer).hostname or ""

    def completed(self, *, web_url: str, root_path: str) -> OidcSettings:
        """Fills in defaults that depend on the public URL of the console. Raises SettingsError."""
        if not self.is_on:
            return self
        variable, origin = "LEASEFORGE_OIDC_REDIRECT_URL", _origin_of(web_url) if web_url else ""
        callback = self.redirect_url or (f"{origin}{root_path}{CALLBACK_PATH}" if origin else "")
        if not callback:
            problem = "is required for single sign-on unless LEASEFORGE_WEB_URL is set"
            raise SettingsError([FieldProblem(variable, problem)])
        if urlsplit(callback).path != root_path + CALLBACK_PATH:
            problem = f"must have the path {root_path}{CALLBACK_PATH}, which includes LEASEFORGE_ROOT_PATH"
            raise SettingsError([FieldProblem(variable, problem)])
        if not origin and callback.startswith("https:"):
            problem = "is required when LEASEFORGE_OIDC_REDIRECT_URL uses https"
            raise SettingsError([FieldProblem("LEASEFORGE_WEB_URL", problem)])
        if origin and _origin_of(callback) != origin:
            problem = f"must start with {origin} like LEASEFORGE_WEB_URL, or the browser would not keep the session"
            raise SettingsError([FieldProblem(variable, problem)])
        default_return_urls = (normalized_return_url(web_url),) if web_url else ()
        return replace(self, redirect_url=callback, return_urls=self.return_urls or default_return_urls)


def _check_scheme(url: str) -> None:
    parts = urlsplit(url)
    if parts.scheme == "https" or (parts.scheme == "http" and is_loopback(parts.netloc)):
        return
    raise ValueError("must use https: plain http is allowed for loopback addresses only")


def _origin_of(url: str) -> str:
    parts = urlsplit(url)
    return f"{parts.scheme}://{parts.netloc}".lower()
