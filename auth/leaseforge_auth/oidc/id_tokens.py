"""Verifies ID tokens with the public keys of the provider."""

import base64
import re
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any

import jwt
import msgspec
from authlib.oidc.core import CodeIDToken
from cryptography.hazmat.primitives.asymmetric.ec import SECP256R1, EllipticCurvePublicKey
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey
from joserfc.errors import ClaimError

from leaseforge_auth.oidc.errors import SsoDenied

MAX_KEYS = 100
_MIN_RSA_BITS = 2048
_PARTS = {"RSA": ("n", "e"), "EC": ("crv", "x", "y"), "OKP": ("crv", "x")}


@dataclass(frozen=True, slots=True)
class VerifyingKey:
    """A public key with its id ('' if it has none) and its algorithm."""

    id: str
    algorithm: str
    key: jwt.PyJWK


def read_keys(document: Mapping[str, Any]) -> tuple[VerifyingKey, ...]:
    """Reads the keys of a JWK set that can verify ID tokens. Others are ignored, above all shared secrets."""
    listed = document.get("keys")
    if not isinstance(listed, list):
        return ()
    keys = (_read_key(entry) for entry in listed[:MAX_KEYS] if isinstance(entry, dict))
    return tuple(key for key in keys if key is not None)


def find_key(keys: tuple[VerifyingKey, ...], *, kid: str | None, algorithm: str) -> VerifyingKey | None:
    """Returns the key with this id. Without an id, returns the key for the algorithm if there is only one."""
    matching = [key for key in keys if key.algorithm == algorithm and (kid is None or key.id == kid)]
    return matching[0] if len(matching) == 1 else None


def _read_key(entry: Mapping[str, Any]) -> VerifyingKey | None:
    kty, kid = entry.get("kty"), entry.get("kid", "")
    if kty not in _PARTS or not isinstance(kid, str) or entry.get("use", "sig") != "sig":
        return None
    operations = entry.get("key_ops", ["verify"])
    if not isinstance(operations, list) or "verify" not in operations:
        return None
    # Ignore private parts, in case the provider publishes them.
    public = {"kty": kty} | {name: entry.get(name) for name in _PARTS[kty]}
    algorithm = {"RSA": "RS256", "EC": "ES256", "OKP": "EdDSA"}[kty]
    try:
        key = jwt.PyJWK(public, algorithm)
    except jwt.PyJWTError, ValueError, TypeError, KeyError:
        return None
    if entry.get("alg", algorithm) not in (algorithm, "Ed25519" if kty == "OKP" else algorithm) or not _is_strong(
        key.key
    ):
        return None
    return VerifyingKey(kid, algorithm, key)


def _is_strong(key: object) -> bool:
    if isinstance(key, RSAPublicKey):
        return key.key_size >= _MIN_RSA_BITS
    if isinstance(key, EllipticCurvePublicKey):
        return isinstance(key.curve, SECP256R1)
    return isinstance(key, Ed25519PublicKey)


LEEWAY_S = 30
MAX_CHARACTERS = 32_768
_ALGORITHM = re.compile(r"[A-Za-z0-9]{1,16}")

FindKey = Callable[..., Awaitable[VerifyingKey | None]]
"""Looks up a key by `kid` and `algorithm`. See `Provider.key`."""


@dataclass(frozen=True, slots=True)
class Expected:
    """Required claims and accepted signature algorithms of an ID token."""

    issuer: str
    client_id: str
    nonce: str
    algorithms: tuple[str, ...]


async def read_id_token(
    token: object, expected: Expected, *, find_key: FindKey, access_token: str, now_s: float
) -> Mapping[str, Any]:
    """Verifies signature and claims of an ID token and returns its claims.

    Raises SsoDenied if the token is invalid, and SsoUnavailable or SsoMisconfigured if keys cannot be fetched.
    """
    if not isinstance(token, str) or not token:
        raise _refused("none", "the provider sent no ID token")
    claims, algorithm = await verify_signature(token, expected.algorithms, find_key=find_key)
    _check_claims(claims, algorithm, expected, access_token=access_token, now_s=now_s)
    return claims


async def verify_signature(token: str, algorithms: tuple[str, ...], *, find_key: FindKey) -> tuple[dict[str, Any], str]:
    """Returns the unchecked claims and the algorithm of a token with a valid signature. Raises SsoError."""
    if len(token) > MAX_CHARACTERS:
        size = f"{len(token):,} characters, and the limit is {MAX_CHARACTERS:,}"
        raise _refused("form", f"the ID token is too large: it has {size}. The provider must send fewer claims")
    if token.count(".") != 2:
        raise _refused("form", "the ID token is not a signed JWT")
    header = _header(token)
    algorithm = header.get("alg")
    if not isinstance(algorithm, str) or algorithm not in algorithms:
        name = algorithm if isinstance(algorithm, str) and _ALGORITHM.fullmatch(algorithm) else "an unknown algorithm"
        fix = f"set the client's id_token_signed_response_alg at the provider to {' or '.join(algorithms)}"
        raise _refused("algorithm", f"the ID token is signed with {name}: {fix}")
    if "crit" in header or "b64" in header:
        raise _refused("crit", "the ID token uses an unsupported extension")
    kid = header.get("kid")
    if kid is not None and (not isinstance(kid, str) or not kid or len(kid) > 256):
        raise _refused("kid", "the ID token has an invalid key id")
    key = await find_key(kid=kid, algorithm=algorithm)
    if key is None:
        raise _refused("kid", "the ID token is signed with an unknown key")
    try:
        return _verified(token, key), algorithm
    except SsoDenied:
        # Some providers replace a key and keep its id, or use no ids.
        newer = await find_key(kid=kid, algorithm=algorithm, failed=key)
        if newer is None or newer is key:
            raise
        return _verified(token, newer), algorithm


def _header(token: str) -> Mapping[str, Any]:
    encoded = token.partition(".")[0]
    try:
        raw = base64.b64decode(encoded + "=" * (-len(encoded) % 4), altchars=b"-_", validate=True)
        header = msgspec.json.decode(raw)
    except ValueError, msgspec.MsgspecError, RecursionError:
        header = None
    if not isinstance(header, dict):
        raise _refused("form", "the ID token is not a signed JWT")
    return header


def _verified(token: str, key: VerifyingKey) -> dict[str, Any]:
    try:
        signed = jwt.PyJWS().decode_complete(token, key.key, algorithms=[key.algorithm])
        claims = msgspec.json.decode(signed["payload"])
    except jwt.PyJWTError, ValueError, TypeError, msgspec.MsgspecError, RecursionError:
        raise _refused("signature", "the signature of the ID token is invalid") from None
    if not isinstance(claims, dict):
        raise _refused("form", "the ID token has no claims")
    return claims


def _check_claims(
    claims: dict[str, Any], algorithm: str, expected: Expected, *, access_token: str, now_s: float
) -> None:
    """Checks the claims with Authlib. The two `validate` functions refuse values that it accepts or fails on."""
    token = CodeIDToken(
        claims,
        {"alg": algorithm},
        options={
            "iss": {"essential": True, "value": expected.issuer},
            "aud": {"essential": True, "value": expected.client_id},
            "sub": {"validate": lambda _, subject: 1 <= len(subject) <= 255 and subject.isprintable()},
            "at_hash": {"validate": lambda _, digest: isinstance(digest, str)},
        },
        params={"nonce": expected.nonce, "client_id": expected.client_id, "access_token": access_token},
    )
    try:
        token.validate(int(now_s), LEEWAY_S)
    except ClaimError as error:
        advice = ": check the clocks of this server and the provider" if error.claim in ("exp", "iat", "nbf") else ""
        raise _refused(error.claim, f"the ID token has an invalid {error.claim} claim{advice}") from None


def _refused(check: str, message: str) -> SsoDenied:
    return SsoDenied(f"id_token_{check}", message)
