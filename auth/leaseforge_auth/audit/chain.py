"""The hash chain of the audit trail: each entry has a MAC over its content and the MAC of the previous entry.

Verification finds entries that were changed, removed or inserted by someone with access to Redis but without
LEASEFORGE_AUTH_SECRET. It cannot detect that the whole trail was restored from an older backup. To detect that too,
keep the head that `leaseforge audit verify` prints.
"""

import hmac
from collections.abc import Sequence
from dataclasses import dataclass

from leaseforge_auth.key_ring import KeyRing

PURPOSE = "leaseforge audit trail"
START = ""
"""Stands for the previous MAC of the first entry."""


@dataclass(frozen=True, slots=True)
class Head:
    """A position in the trail: sequence and MAC of an entry, and a signature (`seal`) over both."""

    sequence: int = 0
    mac: str = START
    seal: str = ""


class Chain:
    """Computes and checks MACs with the keys of this installation."""

    def __init__(self, secrets_newest_first: Sequence[str]) -> None:
        self._keys = KeyRing(secrets_newest_first, PURPOSE)

    @property
    def kid(self) -> str:
        """Id of the key that signs new entries."""
        return self._keys.newest_id

    def knows(self, kid: str) -> bool:
        """Returns whether this key is available, so that its entries can be checked."""
        return self._keys.get(kid) is not None

    def mac(self, before: str, sequence: int, body: bytes, *, kid: str | None = None) -> str:
        """Computes the MAC of an entry after the one with the MAC `before`. Raises KeyError for an unknown key."""
        return self._digest(kid or self.kid, b"entry", before, sequence, body)

    def head(self, sequence: int, mac: str) -> Head:
        """Signs the position of the newest entry."""
        return Head(sequence, mac, self._seal(b"head", sequence, mac))

    def anchor(self, sequence: int, mac: str) -> Head:
        """Signs the position of the last deleted entry."""
        return Head(sequence, mac, self._seal(b"anchor", sequence, mac))

    def is_head(self, head: Head) -> bool:
        """Returns whether the signature of this head is valid."""
        return self._is_sealed(b"head", head)

    def is_anchor(self, anchor: Head) -> bool:
        """Returns whether the signature of this anchor is valid. A trail without deleted entries has none."""
        return anchor == Head() or self._is_sealed(b"anchor", anchor)

    def _seal(self, kind: bytes, sequence: int, mac: str) -> str:
        return f"{self.kid}.{self._digest(self.kid, kind, mac, sequence, b'')}"

    def _is_sealed(self, kind: bytes, position: Head) -> bool:
        kid, _, _ = position.seal.partition(".")
        if not self.knows(kid):
            return False
        expected = f"{kid}.{self._digest(kid, kind, position.mac, position.sequence, b'')}"
        return hmac.compare_digest(position.seal.encode(), expected.encode())

    def _digest(self, kid: str, kind: bytes, before: str, sequence: int, body: bytes) -> str:
        key = self._keys.get(kid)
        if key is None:
            raise KeyError(kid)
        # Only the last part can contain spaces, so two different entries never produce the same input.
        return hmac.digest(key, b" ".join((kind, before.encode(), str(sequence).encode(), body)), "sha256").hex()
