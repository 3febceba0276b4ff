"""Finds the errors of child jobs that have made their parents fail, so that one incident can cover both."""

from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress

from leaseforge.core.queries.jobs import job_call
from leaseforge.features.search.find import find_jobs
from leaseforge.model.error_group import ErrorGroup
from leaseforge.model.errors import BadInput, QueueNotFound
from leaseforge.model.jobs import Job
from leaseforge.model.query import JobQuery
from leaseforge.model.states import JobState
from leaseforge.model.steps import STEP_FAILED
from leaseforge.store.call import Pipeline, Plan

MAX_CHECKED_GROUPS = 10
SAMPLE_SIZE = 20
"""The newest jobs of a group stand for all of them."""


def find_child_errors(groups: Sequence[ErrorGroup]) -> Plan[dict[ErrorGroup, ErrorGroup]]:
    """Maps each new error of child jobs to the new error of their parents. A retry of a parent retries its children."""
    new = {(group.queue, group.key): group for group in groups if group.is_new and group.size}
    # A parent fails with the kind of error that its child had.
    kinds = Counter(group.kind for group in new.values())
    found: dict[ErrorGroup, ErrorGroup] = {}
    for group in [group for group in new.values() if kinds[group.kind] > 1][:MAX_CHECKED_GROUPS]:
        with suppress(BadInput, QueueNotFound):  # a damaged group must not hide all incidents
            parents = new.get((yield from _find_group_of_parents(group)))
            if parents and find_top(found, parents) != group:  # a task may be its own child
                found[group] = parents
    return found


def find_top(child_errors: Mapping[ErrorGroup, ErrorGroup], group: ErrorGroup) -> ErrorGroup:
    """The error of the highest parents that have failed because of this one."""
    while group in child_errors:
        group = child_errors[group]
    return group


def has_failed_with(parent: Job, child: Job) -> bool:
    """Returns true if the parent is dead because of the error of this child."""
    is_step_failure = parent.state is JobState.DEAD and parent.reason == STEP_FAILED
    return (
        is_step_failure
        and parent.error is not None
        and child.error is not None
        and parent.error.kind == child.error.kind
    )


def _find_group_of_parents(group: ErrorGroup) -> Plan[tuple[str, str]]:
    """Returns queue and key, or empty texts if a job of the group needs a separate retry."""
    children = (yield from find_jobs(JobQuery().narrow(queue=group.queue, group=group.key), limit=SAMPLE_SIZE)).items
    calls = [job_call(job.parent.queue, job.parent.id, content=False) for job in children if job.parent]
    if len(calls) < len(children):
        return "", ""
    found = Counter[tuple[str, str]]()
    for child, parent in zip(children, (yield from Pipeline(calls)), strict=True):
        if parent and has_failed_with(parent, child):
            found[parent.queue, parent.group or ""] += 1
        elif not parent or parent.waits_for != "children":  # a parent fails only when its last child has ended
            return "", ""
    return found.most_common(1)[0][0] if found else ("", "")
