"""Sends events to a program until the server stops or its token is no longer valid."""

import asyncio
import hashlib
import time
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from typing import Any

from litestar import Request

from leaseforge.model.errors import LeaseforgeError
from leaseforge_api.events.feed import EventFeed, event_text
from leaseforge_api.events.schemas import EndEvent, EventTopic, StartEvent, TroubleEvent
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.queues import Queues
from leaseforge_auth.errors import AuthError
from leaseforge_auth.tokens.access_tokens import AccessTokens
from leaseforge_auth.tokens.api_tokens import ApiTokens, VerifiedToken, identify_bearer
from leaseforge_auth.tokens.jwt import Claims
from leaseforge_control.live.poller import Listener

RETRY_MS = 3_000
CHECK_S = 2.0
"""Time between two checks of a token. A stream with a revoked token ends after at most twice as long."""
HEARTBEAT_S = 10.0
_CHUNK = 100
"""Events sent at once. Limits the memory for a slow client."""


@dataclass(frozen=True, slots=True)
class Bearer:
    """The token of a stream's request. `expires_at_s` is Unix time, or None if it does not expire."""

    token: str
    username: str
    expires_at_s: float | None
    queues: Queues

    @property
    def has_expired(self) -> bool:
        """True if the token has expired by this machine's clock."""
        return self.expires_at_s is not None and time.time() >= self.expires_at_s


def bearer_of(request: Request[Identity, Any, Any]) -> Bearer:
    """Returns the token of an authenticated request."""
    shown: Claims | VerifiedToken = request.auth
    expires_at_ms = shown.expires_at_ms
    token = request.headers["authorization"].partition(" ")[2].strip()
    expires_at_s = None if expires_at_ms is None else expires_at_ms / 1000
    return Bearer(token, request.user.username, expires_at_s, request.user.queues)


class TokenValidity:
    """Checks tokens of open requests every two seconds, once for all requests with the same token."""

    def __init__(self, tokens: AccessTokens, api_tokens: ApiTokens) -> None:
        self._tokens = tokens
        self._api_tokens = api_tokens
        self._checks: dict[bytes, tuple[float, asyncio.Task[Identity]]] = {}

    async def is_valid(self, bearer: Bearer, topics: Sequence[EventTopic]) -> bool:
        """True if the token is valid with the same queues and allows these topics, or Redis is not available."""
        if bearer.has_expired:
            return False
        try:
            identity = await self.identify(bearer)
        except LeaseforgeError as error:
            return not isinstance(error, AuthError)
        return identity.queues == bearer.queues and all(identity.can(topic.permission) for topic in topics)

    async def identify(self, bearer: Bearer) -> Identity:
        """Returns the caller as of the latest check. Raises NotAuthenticated or an error of Redis."""
        return await asyncio.shield(self._check(bearer.token))

    def _check(self, token: str) -> asyncio.Task[Identity]:
        now = time.monotonic()
        key = hashlib.sha256(token.encode()).digest()
        begun_at, check = self._checks.get(key, (0.0, None))
        if check is None or now - begun_at >= CHECK_S:
            self._checks = {other: known for other, known in self._checks.items() if now - known[0] < 2 * CHECK_S}
            check = asyncio.create_task(self._identify(token))
            check.add_done_callback(_retrieve)
            self._checks[key] = (now, check)
        return check

    async def _identify(self, token: str) -> Identity:
        identity, _ = await identify_bearer(token, self._tokens, self._api_tokens)
        return identity


def _retrieve(check: asyncio.Task[Identity]) -> None:
    """Marks the result as read, because the stream that asked may have ended."""
    if not check.cancelled():
        check.exception()


async def stream_events(
    feed: EventFeed,
    listener: Listener,
    validity: TokenValidity,
    bearer: Bearer,
    topics: Sequence[EventTopic],
    last_event_id: str | None,
) -> AsyncIterator[bytes]:
    """Yields the stream. Ends when the server stops or the token is no longer valid."""
    sent = feed.number_of(last_event_id)
    yield f"retry: {RETRY_MS}\n".encode() + _start(topics, sent)
    last_sent_at = time.monotonic()
    has_error = False
    async for update in listener.updates(keepalive_s=CHECK_S):
        if not await validity.is_valid(bearer, topics):
            yield event_text("end", EndEvent("not-authenticated"))
            return
        events = []
        if update is not None and update.trouble and not has_error:
            has_error = True
            events = [event_text("trouble", TroubleEvent(update.trouble))]
        elif update is not None and not update.trouble:
            if sent and feed.is_behind(sent):
                sent = 0
                events = [_start(topics, sent)]
            if feed.number > sent or has_error:
                number = feed.number
                events += feed.events_since(sent, topics, bearer.queues)
                sent, has_error = number, False
        if not events and time.monotonic() - last_sent_at >= HEARTBEAT_S:
            events = [b": still here\n\n"]
        for start in range(0, len(events), _CHUNK):
            yield b"".join(events[start : start + _CHUNK])
            last_sent_at = time.monotonic()
    yield event_text("end", EndEvent("stopping"))


def _start(topics: Sequence[EventTopic], sent: int) -> bytes:
    return event_text("start", StartEvent(list(topics), resumed=sent > 0))
