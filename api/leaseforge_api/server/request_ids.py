"""Request ids for responses and log lines."""

import random
import re
from typing import Any

from leaseforge_auth.access.headers import first_header

HEADER = b"x-request-id"
_VALID_ID = re.compile(r"[A-Za-z0-9._-]{1,64}")
_SCOPE_KEY = "leaseforge_request_id"


def request_id(scope: Any) -> str:
    """The request's id: the valid `X-Request-Id` of the caller, or a new one."""
    known: str | None = scope.get(_SCOPE_KEY)
    if known is None:
        sent = first_header(scope, HEADER)
        # An id is not a secret, so it needs no system call for random bytes.
        known = sent if sent and _VALID_ID.fullmatch(sent) else random.randbytes(16).hex()
        scope[_SCOPE_KEY] = known
    return known
