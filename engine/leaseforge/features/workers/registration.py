"""Registers workers and sends them commands."""

from collections.abc import Sequence
from datetime import datetime
from typing import Any

import msgspec

from leaseforge.features.workers.model import Command, Registered, WorkerReport, is_worker_id
from leaseforge.features.workers.stacks import stack_requests_key
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.keys import SYSTEM, worker_command_key, worker_key
from leaseforge.model.schedule import to_unix_ms
from leaseforge.model.states import ResultCode
from leaseforge.store.call import Call, Plan, read_result_code, replicated, script_call

_pack = msgspec.msgpack.Encoder().encode


def register_worker(report: WorkerReport, *, confirmed_command_id: str = "") -> Call[Registered]:
    """Stores a worker's report and returns its pending command. A confirmed command is not returned again."""
    queues = () if report.exit_status is not None else report.queues  # a crashed process consumes nothing

    def read(raw: Sequence[Any]) -> Registered:
        consumers = dict(zip(queues, raw[4:], strict=True))
        job_ids = tuple(job_id.decode(errors="replace") for job_id in raw[3])
        return Registered(raw[0].decode(), raw[1].decode(), consumers, is_new=bool(raw[2]), stack_requests=job_ids)

    return script_call(
        "register_worker",
        SYSTEM,
        (
            ("id", report.id),
            ("report", _pack(report)),
            ("ttl_ms", report.ttl_ms),
            ("confirmed_command_id", confirmed_command_id),
        ),
        read,
        queues,
        stack_requests=stack_requests_key(report.id),
        **_worker_keys(report.id),
    )


def deregister_worker(worker_id: str, queues: Sequence[str]) -> Call[bool]:
    """Removes a worker that has stopped from the list."""
    return script_call(
        "deregister_worker", SYSTEM, (("id", worker_id),), lambda raw: True, tuple(queues), **_worker_keys(worker_id)
    )


def _worker_keys(worker_id: str) -> dict[str, str]:
    return {"worker": worker_key(worker_id), "command": worker_command_key(worker_id)}


def command_worker(worker_id: str, command: str, *, until: datetime | None = None) -> Plan[bool]:
    """Sends quiet, resume or stop to a worker, which receives it with its next report. False for an unknown worker.

    A newer command replaces one that the worker has not confirmed. A quiet worker resumes at `until`. Raises BadInput.
    """
    if command not in tuple(Command):
        raise BadInput([FieldProblem("command", f"must be one of {', '.join(Command)}")])
    if not is_worker_id(worker_id):
        return False
    until_ms = to_unix_ms(until, "until") if until and command == Command.QUIET else 0
    call: Call[ResultCode] = script_call(
        "command_worker",
        SYSTEM,
        (("id", worker_id), ("command", command), ("ttl_ms", 60_000), ("until_ms", until_ms)),
        read_result_code,
        **_worker_keys(worker_id),
    )
    return (yield from replicated(call)) is ResultCode.OK
