"""Entries of the audit trail."""

from enum import StrEnum
from typing import Any

import msgspec

from leaseforge.model import limits

MAX_TARGET = 200
MAX_REASON = limits.MAX_REASON
MAX_DETAIL_BYTES = 4096
VISIBLE_CHARACTER = r"[^\s\u00ad\u200b-\u200f\u2028-\u202e\u2060-\u2064\ufeff]"
"""Pattern for a reason with at least one visible character."""


class Step(StrEnum):
    """Each action has two entries: the intent before it starts, and the outcome."""

    INTENT = "intent"
    OUTCOME = "outcome"


class Result(StrEnum):
    """Result of an action. `unknown` means there is no outcome: the action still runs, or its server stopped."""

    OK = "ok"
    REFUSED = "refused"
    """Nothing was changed: missing permission, invalid input or a conflicting state."""
    FAILED = "failed"
    """Internal error, or a failure of Redis or of an alert's destination. Something may have been changed."""
    UNKNOWN = "unknown"


class Entry(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One entry. Both entries of an action have the same `id`. Times are Redis time in ms.

    `user` is '' if the caller is unknown, as after a refused login. `credential` is session, token or api_token, and
    `token_id` and `token_name` identify an API token. `detail` has small facts about the change, never secrets.
    An outcome repeats all fields of its intent. Its `began_at_ms` is the time of the intent.
    """

    id: str
    step: Step
    at_ms: int
    action: str
    user: str = ""
    roles: tuple[str, ...] = ()
    credential: str = ""
    token_id: str = ""
    token_name: str = ""
    address: str = ""
    target: str = ""
    reason: str = ""
    request_id: str = ""
    began_at_ms: int = 0
    result: Result = Result.UNKNOWN
    status: int = 0
    detail: dict[str, Any] = {}


class Stored(msgspec.Struct, frozen=True):
    """An entry as stored in Redis. `is_open` marks an intent without outcome."""

    sequence: int
    body: bytes
    mac: str
    kid: str
    is_open: bool = False

    def entry(self) -> Entry | None:
        """Decodes the entry. Returns None if it is damaged."""
        try:
            return decode(self.body)
        except msgspec.MsgspecError, UnicodeDecodeError:
            return None


encode = msgspec.json.Encoder().encode
decode = msgspec.json.Decoder(Entry).decode
