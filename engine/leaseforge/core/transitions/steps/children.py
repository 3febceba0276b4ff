"""Looks at the children of steps in their own queues, so that a parent does not depend on their replies."""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from itertools import batched
from typing import Any, NamedTuple

import msgspec

from leaseforge.core.queries.queues import list_queue_names
from leaseforge.core.queries.steps import read_job_steps
from leaseforge.core.transitions.outbox.messages import CANCEL
from leaseforge.core.transitions.steps.calls import receive_replies_call
from leaseforge.model.errors import ScriptFault, StoreUnavailable
from leaseforge.model.limits import CHUNK
from leaseforge.model.steps import Child, StepError, StepState
from leaseforge.store.call import Call, Pipeline, Plan, ReplicaWait, replicated, script_call
from leaseforge.values.changed_types import add_mark

CHECK_EVERY_MS = 5000
CHECK_LIMIT = 500
LOST_AFTER_MS = 3_600_000
"""A child can be missing for a while, because the journal restores one queue after another."""

_OPEN, _MISSING, _STOPPING, _COMPLETED = b"open", b"missing", b"stopping", b"completed "
_LOST = b"deleted " + msgspec.json.encode(StepError("lost", "the child job no longer exists, and may have run"))


class OpenChild(NamedTuple):
    """A child whose outcome its parent lacks. `missing_ms`: for how long checks have missed a child of that wait."""

    parent: str
    id: str
    queue: str
    missing_ms: int | None


class _Found(NamedTuple):
    queue: str
    outcome: bytes


def check_children(queue: str, *, at_once: bool = False) -> Plan[int]:
    """Gives the next waiting parents of a queue the outcomes of their ended children. Returns how many it found.

    Does nothing if a worker has just checked the queue, unless `at_once` is true.
    """
    children = yield from pick_children_call(queue, at_once=at_once)
    outcomes: dict[str, bytes] = {}
    for name, ids in _by_queue((child.queue, child.id) for child in children).items():
        with suppress(StoreUnavailable, ScriptFault):  # the next round reads this queue again
            outcomes |= yield from read_children_call(name, ids)
    missing = [child for child in children if outcomes.get(child.id) == _MISSING]
    overdue = [child.id for child in missing if child.missing_ms is not None and child.missing_ms >= LOST_AFTER_MS]
    outcomes |= dict.fromkeys(overdue, _LOST)
    outcomes |= {job_id: found.outcome for job_id, found in (yield from search_all_queues(overdue)).items()}
    still_missing = {child.parent for child in missing if outcomes[child.id] == _MISSING}
    replies = []
    for child in children:
        outcome = outcomes.get(child.id)
        is_back = child.missing_ms is not None and child.parent not in still_missing
        if outcome is not None and (outcome != _OPEN or is_back):
            replies.append((child.parent, child.id, outcome))
    if replies:
        yield from receive_replies_call(queue, replies)
    return sum(outcome not in (_OPEN, _MISSING) for _, _, outcome in replies)


def has_cancellations(queue: str, children: Sequence[Child]) -> Plan[bool]:
    """Returns whether the outbox of their parent's queue has yet to deliver a cancellation to one of these children.

    A wait withdraws those when it opens. With several pages that is too late, so its retry waits for them.
    It also waits before it replaces a child, which could otherwise run beside the new one.
    """
    for page in batched(children, CHUNK, strict=False):
        # An entry of the outbox reads as open.
        if _OPEN in (yield from read_children_call(queue, [CANCEL + child.id for child in page])).values():
            return True
    return False


def retry_children(
    queue: str, parent: str, children: Sequence[Child], *, action_id: str
) -> Plan[frozenset[str] | None]:
    """Runs the dead and cancelled ones of these children again, and gives the parent the results of completed ones.

    Returns the ids of those that the parent must create again, or None while a child is being cancelled.
    """
    missing: set[str] = set()
    for page in batched(children, CHUNK, strict=False):
        if (ids := (yield from _retry_page(queue, parent, page, action_id))) is None:
            return None
        missing |= ids
    return frozenset(missing)


def find_live_children(children: Sequence[Child]) -> Plan[frozenset[str]]:
    """Returns the ids of the children that have completed or have not ended, whatever their parent has stored."""
    live: set[str] = set()
    for page in batched(children, CHUNK, strict=False):
        found = yield from _find_children(page)
        live |= {job_id for job_id, (_, outcome) in found.items() if outcome.startswith((_OPEN, _COMPLETED))}
    return frozenset(live)


def _find_children(children: Sequence[Child]) -> Plan[dict[str, _Found]]:
    found: dict[str, _Found] = {}
    for name, ids in _by_queue((child.queue, child.id) for child in children).items():
        outcomes = yield from read_children_call(name, ids, for_retry=True)
        found |= {job_id: _Found(name, outcome) for job_id, outcome in outcomes.items()}
    return found | (yield from search_all_queues([job_id for job_id in found if found[job_id].outcome == _MISSING]))


def _retry_page(queue: str, parent: str, children: Sequence[Child], action_id: str) -> Plan[frozenset[str] | None]:
    found = yield from _find_children(children)
    results = {job_id: outcome for job_id, (_, outcome) in found.items() if outcome.startswith(_COMPLETED)}
    if results:
        yield from receive_replies_call(queue, [(parent, job_id, outcome) for job_id, outcome in results.items()])
    answers: dict[str, bytes] = {}
    for name, ids in _by_queue((name, job_id) for job_id, (name, _) in found.items() if job_id not in results).items():
        answers |= yield from replicated(retry_children_call(name, ids, action_id=action_id), ReplicaWait.IN_CLUSTER)
    if _STOPPING in answers.values():
        return None
    return frozenset(job_id for job_id, answer in answers.items() if answer == _MISSING)


def count_finished_steps(children: Sequence[Child]) -> Plan[dict[str, int]]:
    """Returns the number of finished steps of each child that still exists and has any."""
    counts = {}
    for child in children:
        with suppress(StoreUnavailable, ScriptFault):  # a queue that the task no longer uses must not stop it
            stored = yield from read_job_steps(child.queue, child.id, with_values=False)
            counts[child.id] = sum(step.state is StepState.DONE for step in stored.steps.values()) if stored else 0
    return {child_id: count for child_id, count in counts.items() if count}


def search_all_queues(ids: Sequence[str]) -> Plan[dict[str, _Found]]:
    """Finds the children that an operator has moved, or that are still in an outbox."""
    names = (yield from list_queue_names()) if ids else []
    found: dict[str, _Found] = {}
    for page in batched(ids if names else (), CHUNK, strict=False):
        replies = yield from Pipeline([read_children_call(name, page) for name in names])
        for name, outcomes in zip(names, replies, strict=True):
            found |= {job_id: _Found(name, outcome) for job_id, outcome in outcomes.items() if outcome != _MISSING}
    return found


def _by_queue(pairs: Iterable[tuple[str, str]]) -> dict[str, list[str]]:
    groups: dict[str, list[str]] = {}
    for queue, job_id in pairs:
        groups.setdefault(queue, []).append(job_id)
    return groups


def pick_children_call(queue: str, *, at_once: bool) -> Call[list[OpenChild]]:
    """The open children of the next waiting parents."""

    def read(raw: Sequence[Any]) -> list[OpenChild]:
        return [OpenChild(parent.decode(), job_id.decode(), name.decode(), ms) for parent, job_id, name, ms in raw]

    args = (("limit", CHECK_LIMIT), ("every_ms", CHECK_EVERY_MS), ("at_once", int(at_once)))
    return script_call("pick_children", queue, args, read)


def read_children_call(queue: str, ids: Sequence[str], *, for_retry: bool = False) -> Call[dict[str, bytes]]:
    """The outcome of each child with its mark, or open, or missing."""

    def read(raw: Sequence[tuple[bytes, bytes]]) -> dict[str, bytes]:
        return dict(zip(ids, (add_mark(outcome, mark.decode(errors="replace")) for outcome, mark in raw), strict=True))

    return script_call("read_children", queue, (("for_retry", int(for_retry)),), read, ids)


def retry_children_call(queue: str, ids: Sequence[str], *, action_id: str) -> Call[dict[str, bytes]]:
    """Retries the children of one queue. Answers open, missing or stopping for each."""
    args = (("action_id", action_id),)
    return script_call("retry_children", queue, args, lambda raw: dict(zip(ids, raw, strict=True)), ids)
