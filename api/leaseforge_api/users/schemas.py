"""Request and response types for users and sessions."""

from datetime import datetime
from typing import Annotated

from msgspec import UNSET, Meta, Struct, UnsetType

from leaseforge_api.field_types import HiddenFields, Instant, Reason, instant_of
from leaseforge_api.tokens.schemas import QueuePatterns, instant_or_never, show_queues
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.accounts.passwords import MAX_PASSWORD_BYTES
from leaseforge_auth.accounts.store import AccountInfo
from leaseforge_auth.sessions.store import SessionInfo

Roles = Annotated[list[Role], Meta(max_length=len(Role))]
Password = Annotated[str, Meta(min_length=1, max_length=MAX_PASSWORD_BYTES)]
EndDate = Annotated[datetime, Meta(tz=True, description="From this time on the account counts as disabled.")]


class UserRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """A new account."""

    username: Annotated[str, Meta(min_length=1, max_length=64)]
    roles: Roles
    password: Password
    reason: Reason | UnsetType = UNSET
    ends_at: EndDate | None = None
    queues: QueuePatterns | None = None


class UserChangeRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """Changes to an account. Missing fields stay as they are. Null removes `ends_at` or the limit of `queues`."""

    roles: Roles | UnsetType = UNSET
    disabled: bool | UnsetType = UNSET
    password: Password | UnsetType = UNSET
    reason: Reason | UnsetType = UNSET
    ends_at: EndDate | UnsetType | None = UNSET
    queues: QueuePatterns | UnsetType | None = UNSET


class Account(Struct, frozen=True):
    """An account. `origin` tells what created and manages it: settings, cli, api or oidc."""

    username: str
    roles: list[str]
    origin: str
    disabled: bool
    has_password: bool
    created_at: Instant
    changed_at: Instant
    last_login_at: Instant | None
    ends_at: Instant | None
    queues: list[str] | UnsetType = UNSET
    hidden_fields: HiddenFields | UnsetType = UNSET


class Session(Struct, frozen=True):
    """A browser session. `last_seen_at` is accurate to one minute."""

    id: str
    created_at: Instant
    last_seen_at: Instant
    address: str | None
    user_agent: str | None


def account(info: AccountInfo) -> Account:
    """Builds the response for an account."""
    return Account(
        info.username,
        [*info.roles],
        info.origin,
        info.is_disabled,
        info.has_password,
        instant_of(info.created_at_ms / 1000),
        instant_of(info.changed_at_ms / 1000),
        instant_or_never(info.last_login_at_ms),
        instant_or_never(info.ends_at_ms),
        show_queues(info.queues),
    )


def session(info: SessionInfo) -> Session:
    """Builds the response for a session."""
    return Session(
        info.id,
        instant_of(info.created_at_ms / 1000),
        instant_of(info.seen_at_ms / 1000),
        info.address or None,
        info.agent or None,
    )
