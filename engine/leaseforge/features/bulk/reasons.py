"""Says why a bulk operation left jobs out, for the console and the command line. bulk_act.lua has the keys."""

from collections.abc import Mapping

_SKIPS = {
    "other_action": "changed by another action, a signal or a newer request",
    "cancelled": "cancelled in the meantime",
    "ended": "ended in the meantime",
    "running": "running at that moment; pause the queue and repeat the action",
    "left_query": "no longer in the query",
    "went_on": "went on in the meantime",
}
_REFUSALS = {
    "unique_key_taken": "another job holds the unique key",
    "invalid_transition": "payload no longer stored",
    "follows_batch": "final job of a batch",
    "waits_at_step": "waits at a step: answer or skip it under Workflows",
    "has_steps": "a job with steps cannot move",
    "fault": "error in Redis",
}

RUNNING_ADVICE = "This action changes a job only between two attempts. Pause the queue, then repeat the action."


def describe_skips(changed: int, by_reason: Mapping[str, int], gone: int) -> dict[str, int]:
    """Returns the number of skipped jobs for each reason that occurred."""
    skips = {_SKIPS.get(reason, reason): count for reason, count in by_reason.items()}
    # A stored operation can count skipped jobs without their reasons.
    skips["changed in the meantime"] = changed - sum(by_reason.values())
    skips["no longer there, may have run"] = gone
    return {reason: count for reason, count in skips.items() if count > 0}


def describe_refusal(kind: str) -> str:
    """Explains a key of `BulkCounts.failed`."""
    return _REFUSALS.get(kind, kind)


def describe_running(count: int) -> str:
    """Says that running jobs match the query, but were not counted."""
    return "1 running job is not included" if count == 1 else f"{count:,} running jobs are not included"
