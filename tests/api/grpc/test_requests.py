"""A task without options takes a shorter way to its job."""

from dataclasses import asdict, replace
from types import SimpleNamespace

import pytest

from leaseforge.model.errors import BadInput
from leaseforge_api.grpc.calls import Caller
from leaseforge_api.grpc.queue_pb2 import NewTask
from leaseforge_api.grpc.requests import job_from


def convert(**fields):
    caller = Caller(SimpleNamespace(creator="ada"), None, None)
    try:
        job = job_from(NewTask(**{"task_type": "work", **fields}), caller, prefix="tasks[3].")
    except BadInput as error:
        return type(error), error.problems
    return asdict(replace(job, id="", idempotency_key=None))


@pytest.mark.parametrize(
    "fields",
    [
        {},
        {"payload": b'{"to": "ada@example.com"}', "queue": "mail", "priority": 0},
        {"payload": b"\xff", "task_type": " work ", "priority": 3},
        {"task_type": "", "queue": "no such queue", "priority": 10**9},
        {"payload": b"x" * 2_000_000},
        {"max_attempts": 0},
        {"ordered": False},
        {"key": ""},
    ],
    ids="-".join,
)
def test_task_gives_the_same_job_or_error_as_with_an_idempotency_key(fields):
    assert convert(**fields) == convert(**fields, idempotency_key="first")
