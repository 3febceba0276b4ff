"""A request without options takes a shorter way to its job."""

from dataclasses import asdict, replace

import msgspec
import pytest

from leaseforge.model.errors import BadInput
from leaseforge_api.jobs.requests import JobRequest, job_from


def convert(body, created_by="ada", **options):
    request = msgspec.json.decode(msgspec.json.encode(body), type=JobRequest)
    try:
        job = job_from(request, created_by=created_by, **options)
    except BadInput as error:
        return type(error), error.problems
    return asdict(replace(job, id="", idempotency_key=None))


@pytest.mark.parametrize("created_by", ["ada", "a" * 1000], ids=["valid", "too long"])
@pytest.mark.parametrize(
    "fields",
    [
        {},
        {"payload": {"to": "ada@example.com"}, "queue": "mail", "priority": 0},
        {"payload": None, "type": " work ", "priority": 3},
        {"type": "", "queue": "no such queue", "priority": 10**9},
        {"payload": "x" * 2_000_000},
        {"ordered": False},
        {"key": ""},
        {"tags": ["urgent"]},
    ],
    ids="-".join,
)
def test_request_gives_the_same_job_or_error_as_with_an_idempotency_key(fields, created_by):
    body = {"type": "work", **fields}

    assert convert(body, created_by) == convert(body, created_by, idempotency_key="first")
