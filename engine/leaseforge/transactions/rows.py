"""The stored format of a job that waits in the table. Later releases must read it."""

import time
from collections.abc import Sequence
from dataclasses import MISSING, fields
from operator import attrgetter
from typing import Any, NamedTuple
from zlib import crc32

import msgspec

from leaseforge.model.job_request import NewJob
from leaseforge.model.validation import check_job
from leaseforge.values.payloads import to_plain_date

_NOT_STORED = ("task", "inherits", "receipt", "holds_receipt")
_DEFAULTS = {each.name: each.default for each in fields(NewJob) if each.name not in _NOT_STORED}
_read_fields = attrgetter(*_DEFAULTS)
_encode = msgspec.msgpack.Encoder(enc_hook=to_plain_date).encode

type NewRow = tuple[str, str, int | None, int, bytes]
"""The columns of `Row` without the id."""


class Row(NamedTuple):
    """A row of the table."""

    id: int
    receipt: str
    redis: str
    """The address without credentials. Services with different Redis servers can share a database."""
    line: int | None
    """The checksum of an ordered or debounced job's key. The rows of a line are sent in the order of their ids."""
    created_at: int
    """Unix time in seconds."""
    job: bytes
    """A msgpack map with the fields of `NewJob` that differ from their defaults."""


def encode_rows(jobs: Sequence[NewJob], redis: str) -> list[NewRow]:
    """Converts jobs that have their receipts and the options of their tasks."""
    now = int(time.time())
    return [(job.receipt, redis, find_line(job), now, _encode(_list_changes(job))) for job in jobs]


def _list_changes(job: NewJob) -> dict[str, Any]:
    return {
        name: value
        for (name, default), value in zip(_DEFAULTS.items(), _read_fields(job), strict=True)
        if value is not default and (default is MISSING or value != default)
    }


def decode_job(row: Row) -> NewJob:
    """Raises BadInput or an error of msgspec if the row is damaged."""
    values = msgspec.msgpack.decode(row.job, type=dict[str, Any])
    job = msgspec.convert(values, NewJob)
    if job.as_sent:  # its values have the types of the job's fields
        sent = msgspec.convert(values | job.as_sent, NewJob)
        job.as_sent = {name: getattr(sent, name) for name in job.as_sent}
    job.receipt = row.receipt
    return check_job(job)


def find_line(job: NewJob) -> int | None:
    """Returns the column `line` for a job."""
    key = job.key if job.ordered else job.unique_key if job.debounce_ms else None
    return None if key is None else crc32(f"{job.queue}\0{key}".encode())
