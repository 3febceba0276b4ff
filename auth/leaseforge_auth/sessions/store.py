"""Redis calls for browser sessions."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from leaseforge.model.states import ResultCode
from leaseforge.store.call import Arg, Call, read_result_code
from leaseforge_auth import keys
from leaseforge_auth.scripts import script_call

MAX_SESSIONS_PER_ACCOUNT = 50
PUBLIC_ID_DIGITS = 16


@dataclass(frozen=True, slots=True)
class SessionInfo:
    """A session as shown in lists. `id` does not work as a cookie. Times are Redis time in ms."""

    id: str
    created_at_ms: int
    seen_at_ms: int
    address: str
    agent: str


@dataclass(frozen=True, slots=True)
class ProviderSession:
    """The session at the single sign-on provider: the digest of its id, and the ID token for a logout. Or ''."""

    digest: str
    id_token: str = field(repr=False)


def public_id(session_id: str) -> str:
    """Returns the id that lists show. It does not work as a cookie."""
    return keys.session_digest(session_id)[:PUBLIC_ID_DIGITS]


def open_session(
    session_id: str,
    *,
    username: str,
    epoch: int,
    idle_ms: int,
    address: str = "",
    agent: str = "",
    provider_session: ProviderSession | None = None,
) -> Call[ResultCode]:
    """Stores a new session. Returns ok, or conflict if the account changed since the login."""
    args: tuple[tuple[str, Arg], ...] = (
        ("username", username),
        ("epoch", str(epoch)),
        ("idle_ms", idle_ms),
        ("digest", keys.session_digest(session_id)),
        ("address", address),
        ("agent", agent),
        ("limit", MAX_SESSIONS_PER_ACCOUNT),
        ("sid", provider_session.digest if provider_session else ""),
        ("id_token", provider_session.id_token if provider_session else ""),
    )
    return script_call(
        "session_open",
        args,
        read_result_code,
        session=keys.session(session_id),
        account=keys.account(username),
        sessions=keys.sessions_of(username),
    )


def read_session(session_id: str, *, idle_ms: int, absolute_ms: int, extend: bool) -> Call[tuple[str, ...] | None]:
    """Returns username, stored roles, time zone and `generation` of the account, or None if the session has ended."""

    def read(raw: Sequence[bytes]) -> tuple[str, ...] | None:
        return tuple(value.decode() for value in raw) or None

    args: tuple[tuple[str, Arg], ...] = (("idle_ms", idle_ms), ("absolute_ms", absolute_ms), ("extend", int(extend)))
    return script_call("session_read", args, read, session=keys.session(session_id))


def sessions_valid(session_ids: Sequence[str], *, absolute_ms: int) -> Call[list[bool]]:
    """Returns for each session whether it is valid. The check does not keep sessions alive."""

    def read(raw: Sequence[bytes]) -> list[bool]:
        return [status == b"valid" for status in raw]

    digests = [keys.session_digest(session_id) for session_id in session_ids]
    return script_call("session_valid", (("absolute_ms", absolute_ms),), read, digests)


def close_session(session_id: str) -> Call[str]:
    """Ends a session. Returns the ID token of its login, or ''."""
    return script_call("session_close", (), bytes.decode, session=keys.session(session_id))


def list_sessions(username: str) -> Call[tuple[SessionInfo, ...]]:
    """Returns the active sessions of an account, newest first."""

    def read(raw: Sequence[bytes]) -> tuple[SessionInfo, ...]:
        rows = [[value.decode("utf-8", "replace") for value in raw[i : i + 5]] for i in range(0, len(raw), 5)]
        return tuple(
            SessionInfo(digest[:PUBLIC_ID_DIGITS], int(created or 0), int(seen or 0), address, agent)
            for digest, created, seen, address, agent in rows
        )

    return script_call("session_list", (), read, account=keys.account(username), sessions=keys.sessions_of(username))


def revoke_session(username: str, public_id: str) -> Call[ResultCode]:
    """Ends one session of an account. Returns ok or not_found."""
    return script_call("session_revoke", (("id", public_id),), read_result_code, sessions=keys.sessions_of(username))
