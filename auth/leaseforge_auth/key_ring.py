"""Keys derived from LEASEFORGE_AUTH_SECRET. Each purpose has its own, so a signature is valid for one purpose only."""

import hashlib
import hmac
from collections.abc import Sequence


def derive(secret: str, purpose: str) -> bytes:
    """Derives the key for one purpose, such as "leaseforge access token", from a secret."""
    return hmac.digest(secret.encode(), purpose.encode(), "sha256")


def key_id(key: bytes) -> str:
    """Returns a public id for a key."""
    return hashlib.sha256(b"key id " + key).hexdigest()[:16]


class KeyRing:
    """Keys of all secrets for one purpose. The newest signs, all are accepted."""

    def __init__(self, secrets_newest_first: Sequence[str], purpose: str) -> None:
        keys = [derive(secret, purpose) for secret in secrets_newest_first]
        self.newest_id = key_id(keys[0])
        self._keys = {key_id(key): key for key in keys}

    @property
    def newest(self) -> bytes:
        """Returns the key to sign with."""
        return self._keys[self.newest_id]

    def get(self, kid: str) -> bytes | None:
        """Returns the key with this id, or None if it is unknown."""
        return self._keys.get(kid)
