"""Signs and verifies access tokens (JWT), with several keys so that secrets can be rotated.

A token names the account but not its roles, which are read for each request. It contains the account's epoch at login.
A password change or a disabled account changes the epoch and so invalidates all tokens.
"""

import hashlib
import secrets
import time
from collections.abc import Sequence
from dataclasses import dataclass

import jwt

from leaseforge_auth.errors import NotAuthenticated
from leaseforge_auth.key_ring import KeyRing

ISSUER = "leaseforge"
AUDIENCE = "leaseforge-api"
# Checked in the header, so that a JWT signed for another purpose is never accepted as an access token.
TOKEN_TYPE = "at+jwt"  # noqa: S105 - a media type, not a secret
ALGORITHM = "HS256"
LEEWAY_S = 30
MAX_TOKEN_CHARACTERS = 4096
_CACHE_SIZE = 4096


@dataclass(frozen=True, slots=True)
class Claims:
    """Claims of a valid token. `expires_at` and `logged_in_at` are Unix times in seconds."""

    username: str
    epoch: int
    jti: str
    expires_at: int
    logged_in_at: int

    @property
    def expires_at_ms(self) -> int:
        """`expires_at` in ms."""
        return self.expires_at * 1000


class TokenKeys:
    """Signs tokens with the newest secret and accepts tokens signed with any of them."""

    def __init__(self, secrets_newest_first: Sequence[str]) -> None:
        self._keys = KeyRing(secrets_newest_first, "leaseforge access token")
        self._cache: dict[bytes, Claims] = {}

    def issue(
        self, username: str, *, epoch: int, ttl_s: int, now_s: float | None = None, logged_in_at: int | None = None
    ) -> str:
        """Creates a token that is valid for `ttl_s` seconds. Pass `logged_in_at` when refreshing an older login."""
        issued_at = int(time.time() if now_s is None else now_s)
        claims = {
            "iss": ISSUER,
            "aud": AUDIENCE,
            "sub": username,
            "iat": issued_at,
            "exp": issued_at + ttl_s,
            "jti": secrets.token_urlsafe(16),
            "epoch": epoch,
            "auth_time": issued_at if logged_in_at is None else logged_in_at,
        }
        headers = {"kid": self._keys.newest_id, "typ": TOKEN_TYPE}
        return jwt.encode(claims, jwt.Key.from_secret(self._keys.newest, ALGORITHM), headers=headers)

    def read(self, token: str) -> Claims:
        """Verifies a token and returns its claims. Raises NotAuthenticated.

        Clocks of several servers may differ by 30 s. Verified tokens are cached; only their expiry is checked again.
        """
        digest = hashlib.sha256(token.encode("utf-8", "surrogatepass")).digest()
        cached = self._cache.get(digest)
        if cached is not None and cached.expires_at > time.time() - LEEWAY_S:
            return cached
        claims = self._verified(token)
        if len(self._cache) >= _CACHE_SIZE:
            self._cache.clear()
        self._cache[digest] = claims
        return claims

    def _verified(self, token: str) -> Claims:
        try:
            if len(token) > MAX_TOKEN_CHARACTERS:
                raise jwt.InvalidTokenError
            header = jwt.get_unverified_header(token)
            key = self._keys.get(str(header.get("kid")))
            if key is None or header.get("typ") != TOKEN_TYPE:
                raise jwt.InvalidTokenError
            claims = jwt.decode(
                token,
                jwt.Key.from_secret(key, ALGORITHM),
                audience=AUDIENCE,
                issuer=ISSUER,
                leeway=LEEWAY_S,
                options={"require": ["iss", "aud", "sub", "iat", "exp", "jti", "epoch", "auth_time"]},
            )
        except (jwt.InvalidTokenError, ValueError) as error:
            raise NotAuthenticated("the token is invalid or has expired: log in again", had_credential=True) from error
        numbers = (claims["epoch"], claims["auth_time"])
        if not all(type(number) is int for number in numbers) or not claims["sub"] or not claims["jti"]:
            raise NotAuthenticated("the token is invalid or has expired: log in again", had_credential=True)
        return Claims(claims["sub"], claims["epoch"], claims["jti"], int(claims["exp"]), claims["auth_time"])
