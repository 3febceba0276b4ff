"""Request bodies for batches."""

from typing import Annotated

from msgspec import Meta, Struct

from leaseforge.features.batches.producer import DEFAULT_WITHIN_MS, MAX_WITHIN_MS
from leaseforge_api.jobs.requests import JobRequest

MAX_MEMBERS_PER_REQUEST = 10_000


class MembersRequest(Struct, frozen=True, forbid_unknown_fields=True):
    """Up to 10,000 members. If one is invalid, none is stored."""

    jobs: Annotated[
        list[JobRequest], Meta(max_length=MAX_MEMBERS_PER_REQUEST, examples=[[{"type": "send_email", "queue": "mail"}]])
    ]


class BatchRequest(MembersRequest, frozen=True, forbid_unknown_fields=True):
    """Up to 10,000 members, and the job that runs when they have ended, or after `within_seconds` at the latest.

    `member_of` is the id of another batch, which then waits for the `then` job.
    """

    then: Annotated[JobRequest, Meta(examples=[{"type": "report"}])]
    within_seconds: Annotated[float, Meta(ge=1, le=MAX_WITHIN_MS / 1000)] = DEFAULT_WITHIN_MS / 1000
    member_of: str | None = None
