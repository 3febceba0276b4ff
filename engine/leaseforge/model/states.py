"""The states of a job, and the result codes of actions on jobs."""

from enum import StrEnum


class ResultCode(StrEnum):
    """Result of an action on a job or queue."""

    OK = "ok"
    CREATED = "created"
    DUPLICATE = "duplicate"
    """An earlier, equal request stored the job. Nothing was stored again."""
    REFUSED = "refused"
    FULL = "full"
    """Redis has too little memory for a large value or map. Nothing was stored."""
    FENCED = "fenced"
    """The caller no longer holds the job's lease. Nothing changed."""
    CANCELLED = "cancelled"
    """The lease was renewed, but an operator cancelled the job."""
    ALREADY_DONE = "already_done"
    """The same request was carried out before. Nothing changed."""
    NOT_FOUND = "not_found"
    PAUSED = "paused"
    EMPTY = "empty"
    CONFLICT = "conflict"
    """The job's state does not allow the action. Nothing changed."""


class JobState(StrEnum):
    """State of a job."""

    SCHEDULED = "scheduled"
    """Waiting for its start time."""
    READY = "ready"
    """Waiting for a worker."""
    RUNNING = "running"
    """Claimed by a worker that holds a lease."""
    RETRYING = "retrying"
    """Waiting for its next attempt after a failure, a crash or a lost lease."""
    COMPLETED = "completed"
    """Its task has returned."""
    DEAD = "dead"
    """Failed, with no attempts left. Kept until an operator retries or deletes it, or its retention ends."""
    CANCELLED = "cancelled"
    """Cancelled before it ended, or expired."""
    DELETED = "deleted"
    """Deleted by an operator. It can be restored for 24 hours."""


ENDED = (JobState.COMPLETED, JobState.CANCELLED, JobState.DEAD)
"""States of jobs that no worker runs again, unless an operator retries them."""
