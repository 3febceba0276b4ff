"""Parses and checks the W3C trace context that each job carries. Does not need OpenTelemetry."""

import re
from typing import NamedTuple, TypeGuard

from leaseforge.model.limits import MAX_TRACESTATE_BYTES

_TRACEPARENT = re.compile(r"(?!ff)[0-9a-f]{2}-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2}")
_LATER_VERSION = re.compile(rf"(?!00)({_TRACEPARENT.pattern})-.*")
_MAX_MEMBERS = 32
_MEMBER = re.compile(
    r"[a-z0-9][a-z0-9_\-*/@]{0,255}=[\x21-\x2b\x2d-\x3c\x3e-\x7e\x20]{0,255}[\x21-\x2b\x2d-\x3c\x3e-\x7e]"
)
_SAMPLED = 1


class TraceContext(NamedTuple):
    """A span that others can continue: its `traceparent`, and the `tracestate` of tracing systems, or ''."""

    traceparent: str
    tracestate: str = ""

    @property
    def trace_id(self) -> str:
        """The trace id as 32 hex digits."""
        return self.traceparent[3:35]


def is_traceparent(text: object) -> TypeGuard[str]:
    """Returns whether `text` is a valid traceparent of version 00."""
    return isinstance(text, str) and _TRACEPARENT.fullmatch(text) is not None


def is_tracestate(text: object) -> bool:
    """Returns whether `text` is a valid tracestate of at most 512 bytes."""
    if not isinstance(text, str) or not 0 < len(text) <= MAX_TRACESTATE_BYTES:
        return False
    members = [member.strip(" \t") for member in text.split(",")]
    keys = [member.partition("=")[0] for member in members if member]
    return (
        0 < len(keys) <= _MAX_MEMBERS
        and len(set(keys)) == len(keys)
        and all(_MEMBER.fullmatch(member) for member in members if member)
    )


def read_headers(traceparent: str | None, tracestate: str | None) -> TraceContext | None:
    """Returns the trace context of a request, or None if it is missing or invalid."""
    sent = (traceparent or "").strip(" \t")
    if not is_traceparent(sent):
        later = _LATER_VERSION.fullmatch(sent)
        if later is None:
            return None
        sent = later[1]  # later versions may append fields
    # Version 00 defines only the sampled flag.
    flags = int(sent[53:55], 16) & _SAMPLED
    state = (tracestate or "").strip(" \t")
    return TraceContext(f"00-{sent[3:52]}-{flags:02x}", state if is_tracestate(state) else "")
