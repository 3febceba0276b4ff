"""Request and response types for login and the caller's account."""

from typing import Annotated

from msgspec import UNSET, Meta, Struct, UnsetType

from leaseforge_api.field_types import Instant
from leaseforge_api.tokens.schemas import show_queues
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.accounts.passwords import MAX_PASSWORD_BYTES
from leaseforge_auth.tokens.access_tokens import IssuedToken


class LoginRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """A username and its password."""

    username: Annotated[str, Meta(min_length=1, max_length=256)]
    password: Annotated[str, Meta(min_length=1, max_length=MAX_PASSWORD_BYTES)]


class PasswordRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """The current and the new password."""

    current: Annotated[str, Meta(min_length=1, max_length=MAX_PASSWORD_BYTES)]
    new: Annotated[str, Meta(min_length=1, max_length=MAX_PASSWORD_BYTES)]


class User(Struct, frozen=True):
    """An account and its current permissions. Only a limited account has `queues`."""

    username: str
    roles: list[str]
    permissions: list[str]
    queues: list[str] | UnsetType = UNSET


class LogoutRequest(Struct, frozen=True):
    """The form that a single sign-on provider sends when a user's session there ends."""

    logout_token: str


class LoginResponse(Struct, frozen=True):
    """An access token that expires in `expires_in` seconds."""

    access_token: str
    token_type: str
    expires_in: int
    user: User


class Me(Struct, frozen=True):
    """The caller, and the expiry of its token, null if it does not expire."""

    username: str
    roles: list[str]
    permissions: list[str]
    expires_at: Instant | None
    queues: list[str] | UnsetType = UNSET


class SsoMethod(Struct, frozen=True):
    """Single sign-on: the provider's name and the address where a login starts."""

    enabled: bool
    provider: str | None
    login_url: str | None


class LoginMethods(Struct, frozen=True):
    """Available login methods. If `password` is false, only emergency accounts can use one."""

    password: bool
    sso: SsoMethod


class ExchangeRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """The one-time code of a login, and the verifier if the login started with a challenge."""

    code: Annotated[str, Meta(min_length=1, max_length=256)]
    code_verifier: Annotated[str, Meta(pattern=r"^([A-Za-z0-9._~-]{43,128})?$")] = ""


def user(identity: Identity) -> User:
    """Builds the response for an identity."""
    return User(identity.username, [*identity.roles], sorted(identity.permissions), show_queues(identity.queues))


def login_response(issued: IssuedToken, identity: Identity) -> LoginResponse:
    """Builds the response for a new access token."""
    return LoginResponse(issued.token, "Bearer", issued.expires_in_s, user(identity))
