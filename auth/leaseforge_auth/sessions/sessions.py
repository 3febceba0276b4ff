"""Browser sessions. The cookie holds a random id, everything else is stored in Redis."""

import secrets
from collections.abc import Sequence
from dataclasses import dataclass, field

from leaseforge.common.text import truncate
from leaseforge.model.states import ResultCode
from leaseforge.store.async_store import Store
from leaseforge_auth.access.grants import decode_queues, decode_roles
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import permissions_of
from leaseforge_auth.accounts.store import Account
from leaseforge_auth.sessions import csrf
from leaseforge_auth.sessions.cookies import SessionCookie
from leaseforge_auth.sessions.store import (
    ProviderSession,
    SessionInfo,
    close_session,
    list_sessions,
    open_session,
    public_id,
    read_session,
    sessions_valid,
)

_ID_BYTES = 32
_AGENT_BYTES = 200
_CHECK_BATCH = 500
_ID_CHARACTERS = len(secrets.token_urlsafe(_ID_BYTES))


@dataclass(frozen=True, slots=True)
class NewSession:
    """A new session: the id for the cookie, and the token for its forms."""

    id: str = field(repr=False)
    csrf_token: str = field(repr=False)


class Sessions:
    """Creates, reads and ends sessions. They expire after `idle_s` without a request, and `absolute_s` after login."""

    def __init__(self, store: Store, *, cookie: SessionCookie, idle_s: int, absolute_s: int) -> None:
        self.cookie = cookie
        self._store = store
        self._idle_ms = idle_s * 1000
        self._absolute_ms = absolute_s * 1000

    async def create(
        self, account: Account, *, address: str = "", agent: str = "", provider_session: ProviderSession | None = None
    ) -> NewSession | None:
        """Creates a session for an account that has just logged in. `agent` is the User-Agent header.

        Returns None if the account was changed or disabled since the login.
        """
        session_id = secrets.token_urlsafe(_ID_BYTES)
        idle_ms = min(self._idle_ms, self._absolute_ms)
        opened = open_session(
            session_id,
            username=account.username,
            epoch=account.epoch,
            idle_ms=idle_ms,
            address=address,
            agent=truncate(agent, _AGENT_BYTES),
            provider_session=provider_session,
        )
        if await self._store.run(opened) is not ResultCode.OK:
            return None
        return NewSession(session_id, csrf.token_for(session_id))

    async def read(self, session_id: str, *, extend: bool = True) -> Identity | None:
        """Returns the caller with the current roles, or None if the session has ended.

        With `extend=False` the request does not count as activity. Use it for background polling.
        """
        if len(session_id) != _ID_CHARACTERS:
            return None
        found = await self._store.run(
            read_session(session_id, idle_ms=self._idle_ms, absolute_ms=self._absolute_ms, extend=extend)
        )
        if found is None:
            return None
        username, grants, time_zone, generation = found
        roles, token = decode_roles(grants), csrf.token_for(session_id)
        return Identity(
            username,
            roles,
            permissions_of(roles),
            "session",
            token,
            time_zone=time_zone,
            queues=decode_queues(grants),
            generation=int(generation or 1),
        )

    async def ended(self, session_ids: Sequence[str]) -> frozenset[str]:
        """Returns those sessions that have ended. The check does not keep sessions alive."""
        ended: set[str] = set()
        for start in range(0, len(session_ids), _CHECK_BATCH):
            batch = session_ids[start : start + _CHECK_BATCH]
            valid = await self._store.run(sessions_valid(batch, absolute_ms=self._absolute_ms))
            ended.update(session_id for session_id, is_valid in zip(batch, valid, strict=True) if not is_valid)
        return frozenset(ended)

    async def destroy(self, session_id: str) -> str:
        """Ends the session, unless it has already ended. Returns the ID token of its login, or ''."""
        return await self._store.run(close_session(session_id))

    def public_id(self, session_id: str) -> str:
        """Returns the id that lists show for this session."""
        return public_id(session_id)

    async def listed(self, username: str) -> tuple[SessionInfo, ...]:
        """Returns the sessions of an account, newest first, at most 50."""
        return await self._store.run(list_sessions(username))
