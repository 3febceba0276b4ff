"""Replaces the payload of a job that waits for a retry."""

import hashlib
from functools import partial

import msgspec

from leaseforge.core.transitions.actions.jobs import ActionResult, act_on_job, read_action
from leaseforge.core.transitions.actions.new_payload import check_new_payload
from leaseforge.model.states import ResultCode
from leaseforge.model.validation import check_replay
from leaseforge.store.call import Call, Plan, script_call


def edit_call(
    queue: str, job_id: str, *, action_id: str, payload: bytes, old_payload: bytes | None, search: tuple[str, ...] = ()
) -> Call[ActionResult]:
    """Waiting for a retry to ready: ok, already_done, not_found or conflict."""
    args = (
        ("id", job_id),
        ("action_id", action_id),
        ("seen", "" if old_payload is None else hashlib.sha1(old_payload, usedforsecurity=False).hexdigest()),
        ("payload", payload),
        ("search", msgspec.json.encode(search) if search else b""),
    )
    return script_call("edit_job", queue, args, read_action)


def edit_job(
    job_id: str,
    *,
    queue: str | None = None,
    action_id: str,
    payload: bytes,
    old_payload: bytes | None,
    full_payload: bytes | None = None,
) -> Plan[ResultCode]:
    """Replaces `old_payload` and runs the job now: ok or already_done. Raises BadInput, JobNotFound, InvalidTransition.

    None stands for a payload that the job no longer has. The call then only recognises a repeated action.
    """
    check_replay(action_id, payload)
    search = yield from check_new_payload(job_id, queue, payload, full_payload)
    act = partial(edit_call, action_id=action_id, payload=payload, old_payload=old_payload, search=search)
    return (yield from act_on_job("edit", job_id, queue, act))
