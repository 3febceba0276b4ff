"""Times, durations and reasons in requests and responses."""

from datetime import UTC, datetime
from functools import lru_cache
from typing import TYPE_CHECKING, Annotated, Literal

import msgspec

from leaseforge.model.query import STATE_NAMES
from leaseforge.model.states import JobState
from leaseforge_auth.audit.entries import MAX_REASON, VISIBLE_CHARACTER
from leaseforge_control.instants import instant as instant
from leaseforge_control.instants import instant_or_none as instant_or_none

Instant = Annotated[str, msgspec.Meta(extra_json_schema={"format": "date-time"}, examples=["2026-08-19T15:30:00.000Z"])]
"""A time in UTC with milliseconds."""

if TYPE_CHECKING:
    StateName = str
else:
    StateName = Literal[STATE_NAMES]  # a type checker cannot read the values from a tuple
JobStatus = Annotated[str, msgspec.Meta(extra_json_schema={"enum": [*(state.value for state in JobState), "gone"]})]
"""The state of a job, or `gone` if it was removed or the caller may not read it."""

HiddenFields = Annotated[
    list[str],
    msgspec.Meta(description="The fields that you may not read, such as `limits.burst`. They hold empty values."),
]


def seconds(ms: int | None) -> float | None:
    """Converts milliseconds to seconds."""
    return None if ms is None else ms / 1000


Reason = Annotated[
    str,
    msgspec.Meta(
        min_length=1,
        max_length=MAX_REASON,
        pattern=VISIBLE_CHARACTER,
        examples=["the mail server is back"],
        description="The reason, for the audit trail.",
    ),
]


@lru_cache(16)
def instant_of(unix_s: float) -> Instant:
    """Formats a Unix time for a response. Cached, because jobs that are stored together have the same time."""
    return instant(datetime.fromtimestamp(unix_s, UTC))


def unix_s(at: datetime) -> float:
    """Converts a time of a request to Unix time. Without a time zone it is UTC."""
    return (at if at.tzinfo else at.replace(tzinfo=UTC)).timestamp()


def unix_ms(at: datetime | None) -> int | None:
    """Converts an optional time to Unix time in milliseconds."""
    return None if at is None else round(unix_s(at) * 1000)
