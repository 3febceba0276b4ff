"""Starts large maps and loads large steps, one page at a time. See steps/lib/child_pages.lua."""

from collections.abc import Iterator, Mapping, Sequence
from itertools import batched, zip_longest
from math import ceil

import msgspec

from leaseforge.core.catalog.search_fields import with_search_tags
from leaseforge.core.queries.step_pages import Outline, read_values
from leaseforge.core.transitions.enqueue.calls import register_queue
from leaseforge.core.transitions.outbox.follow_ups import advance_children_call, pack_follow_ups
from leaseforge.core.transitions.steps.calls import describe_children, load_steps_call
from leaseforge.model.job_request import NewJob
from leaseforge.model.limits import MAX_READ_BYTES
from leaseforge.model.states import ResultCode
from leaseforge.model.steps import Child, StoredSteps, Wait, read_steps
from leaseforge.store.call import Call, Plan, read_result_code, script_call

PAGE_SIZE = 100


def stage_children(queue: str, job_id: str, token: str, wait: Wait, jobs: Sequence[NewJob]) -> Plan[int | ResultCode]:
    """Stores the children of a wait and the `jobs` to create for them.

    Returns the number of pages, or another code of `check_room_call`.
    """
    fields = yield from register_queue(queue)
    by_id = {job.id: job for job in jobs}
    pages = list(zip_longest(_split(wait.children, by_id), batched(wait.dropped, PAGE_SIZE, strict=False)))
    for number, (kept, dropped) in enumerate(pages, 1):
        children = kept or ()
        created = [with_search_tags(by_id[child.id], fields) for child in children if child.id in by_id]
        page = describe_children(children, dropped or ()) | {"created": [job.id for job in created]}
        packed = msgspec.msgpack.encode(page), pack_follow_ups(queue, created, are_children=True)
        code = yield from stage_children_call(queue, job_id, token, number, len(pages), *packed)
        if code is not ResultCode.OK:
            return code
    return len(pages)


def _split(children: Sequence[Child], jobs: Mapping[str, NewJob]) -> Iterator[Sequence[Child]]:
    """A page ends with the child that reaches 1 MiB."""
    start = size = 0
    for end, child in enumerate(children, 1):
        size += len(str(child.key)) + (len(jobs[child.id].payload) if child.id in jobs else 0)
        if end - start == PAGE_SIZE or size >= MAX_READ_BYTES or end == len(children):
            yield children[start:end]
            start, size = end, 0


def check_room_call(queue: str, job_id: str, token: str, children: int) -> Call[ResultCode]:
    """Returns ok if Redis has room for a map of this size now, fenced, full, or conflict if other maps have it."""
    return stage_children_call(queue, job_id, token, 0, ceil(children / PAGE_SIZE), b"", b"")


def stage_children_call(
    queue: str, job_id: str, token: str, number: int, pages: int, page: bytes, jobs: bytes
) -> Call[ResultCode]:
    """Stores one packed page."""
    args = (("id", job_id), ("token", token), ("number", number), ("pages", pages), ("page", page), ("jobs", jobs))
    return script_call("stage_children", queue, args, read_result_code)


def load_large_steps(
    queue: str, job_id: str, token: str, reply: StoredSteps | Outline | ResultCode
) -> Plan[StoredSteps | ResultCode]:
    """Goes on from a reply of `load_steps_call`. Returns all steps, or fenced."""
    while isinstance(reply, Outline) or reply is ResultCode.CONFLICT:
        if not isinstance(reply, Outline):
            while (yield from advance_children_call(queue, job_id)):
                pass
        elif (fields := (yield from read_values(queue, job_id, reply))) is not None:
            return read_steps(fields)
        reply = yield from load_steps_call(queue, job_id, token)
    return reply
