"""Issues, checks, refreshes and revokes access tokens."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import lru_cache

from leaseforge.model.states import ResultCode
from leaseforge.store.async_store import Store
from leaseforge.store.call import Call, replicated
from leaseforge.store.shared_reads import SharedReads
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Role, permissions_of
from leaseforge_auth.access.queues import Queues
from leaseforge_auth.accounts.store import Account, AccountStatus, read_token, revoke_token
from leaseforge_auth.errors import NotAuthenticated
from leaseforge_auth.tokens.jwt import LEEWAY_S, Claims, TokenKeys

REFRESHABLE_S = 7 * 86_400
"""Time after the login during which its token can be refreshed."""


@dataclass(frozen=True, slots=True)
class IssuedToken:
    """A new access token and its lifetime."""

    token: str
    expires_in_s: int


class AccessTokens:
    """Manages access tokens. For `is_alone` see SharedReads."""

    def __init__(
        self, store: Store, *, keys: TokenKeys, ttl_s: int, is_alone: Callable[[], bool] = lambda: True
    ) -> None:
        self._store = store
        self._keys = keys
        self._ttl_s = ttl_s
        self._accounts = SharedReads(self._read_account, is_alone=is_alone)

    async def _read_account(self, token: tuple[str, str]) -> AccountStatus | None:
        return await self._store.run(read_token(*token))

    def issue(self, account: Account) -> IssuedToken:
        """Creates a token for an account that has just logged in."""
        return IssuedToken(self._keys.issue(account.username, epoch=account.epoch, ttl_s=self._ttl_s), self._ttl_s)

    async def refresh(self, claims: Claims, *, now_s: float) -> IssuedToken:
        """Revokes a valid token and returns a new one.

        Raises NotAuthenticated if the token was revoked before, or if the login is more than 7 days old.
        """
        left_s = int(claims.logged_in_at + REFRESHABLE_S - now_s)
        if left_s <= 0:
            raise NotAuthenticated("the login has expired: log in again", had_credential=True)
        # It waits for no replica: after an error, the caller would have neither the old token nor a new one.
        if await self._store.run(_spend(claims, now_s)) is not ResultCode.OK:
            raise NotAuthenticated("the token was already refreshed or revoked: log in again", had_credential=True)
        ttl_s = min(self._ttl_s, left_s)
        token = self._keys.issue(
            claims.username, epoch=claims.epoch, ttl_s=ttl_s, now_s=now_s, logged_in_at=claims.logged_in_at
        )
        return IssuedToken(token, ttl_s)

    async def identify(self, token: str) -> tuple[Identity, Claims]:
        """Returns the caller with the current roles of the account.

        Raises NotAuthenticated if the token is invalid, or if the account was changed, disabled or deleted since.
        """
        claims = self._keys.read(token)
        account = await self._accounts.get((claims.username, claims.jti))
        if account is None or account.epoch != claims.epoch:
            raise NotAuthenticated("the token is no longer valid: log in again", had_credential=True)
        return _identity(claims.username, account.roles, account.queues, account.generation), claims

    async def revoke(self, claims: Claims, *, now_s: float) -> ResultCode:
        """Revokes a token. Returns ok, or already_done if it was revoked before."""
        return await self._store.run(replicated(_spend(claims, now_s)))


def _spend(claims: Claims, now_s: float) -> Call[ResultCode]:
    # Redis remembers it until every server would refuse it as expired, even with a slow clock.
    left_s = max(1.0, claims.expires_at - now_s + 2 * LEEWAY_S)
    return revoke_token(claims.jti, ttl_ms=int(left_s * 1000))


@lru_cache(1024)
def _identity(username: str, roles: tuple[Role, ...], queues: Queues, generation: int) -> Identity:
    return Identity(username, roles, permissions_of(roles), "token", queues=queues, generation=generation)
