"""Verifies the logout tokens of OpenID Connect Back-Channel Logout 1.0."""

from typing import Any

import msgspec

from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge_auth.oidc.errors import SsoDenied
from leaseforge_auth.oidc.id_tokens import LEEWAY_S, MAX_CHARACTERS, FindKey, verify_signature
from leaseforge_auth.oidc.metadata import Metadata

EVENT = "http://schemas.openid.net/event/backchannel-logout"
MAX_AGE_S = 600
"""Older tokens are refused. Some providers send no expiry time."""


class LogoutToken(msgspec.Struct, frozen=True):
    """The claims of a logout token. It names a user (`sub`), a session at the provider (`sid`), or both."""

    iss: str
    aud: str | list[str]
    iat: float
    jti: str
    events: dict[str, Any]
    exp: float | None = None
    sub: str | None = None
    sid: str | None = None


async def read_logout_token(
    text: str, metadata: Metadata, *, client_id: str, find_key: FindKey, now_s: float
) -> LogoutToken:
    """Verifies signature and claims. Raises BadInput, and SsoUnavailable or SsoMisconfigured without keys."""
    if len(text) > MAX_CHARACTERS:
        raise _invalid(f"is too large: the limit is {MAX_CHARACTERS:,} characters")
    try:
        claims, _ = await verify_signature(text, metadata.algorithms, find_key=find_key)
        token = msgspec.convert(claims, LogoutToken)
    except SsoDenied:
        raise _invalid("must be a JWT that the provider signed") from None
    except msgspec.ValidationError as error:
        raise _invalid(f"has invalid claims: {error}") from None
    checks = {
        "iss": token.iss == metadata.issuer,
        "aud": client_id in (token.aud if isinstance(token.aud, list) else [token.aud]),
        "iat": now_s - MAX_AGE_S <= token.iat <= now_s + LEEWAY_S,
        "exp": token.exp is None or token.exp > now_s - LEEWAY_S,
        "jti": bool(token.jti),
        "events": isinstance(token.events.get(EVENT), dict),
        "sub or sid": bool(token.sub or token.sid),
        "nonce": "nonce" not in claims,  # an ID token has one
    }
    if invalid := [claim for claim, is_valid in checks.items() if not is_valid]:
        raise _invalid(f"has invalid claims: {', '.join(invalid)}")
    return token


def _invalid(message: str) -> BadInput:
    return BadInput([FieldProblem("logout_token", message)])
