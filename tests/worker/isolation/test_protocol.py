"""Frames between a worker and its child processes."""

import io
from datetime import UTC, datetime

import msgspec
import pytest

from leaseforge.model.validation import new_job
from leaseforge.tasks.isolation import Isolation
from leaseforge_worker.isolation.protocol import (
    MAX_FRAME_BYTES,
    BadFrame,
    FrameReader,
    FromChild,
    ProgressFrame,
    Raised,
    Ready,
    Returned,
    Run,
    decode_from_child,
    encode_frame,
    read_message,
)
from leaseforge_worker.jobs.outcomes import Failure
from tests.worker.builders import claimed

SAID: list[FromChild] = [
    Ready(),
    ProgressFrame(("one", "zwei ü"), (50, "half")),
    Raised(Failure("E", "message", "trace", "permanent"), must_replace=True),
    Returned(b"\x00\xff", (new_job("t", {"a": 1}, tags=["x"], timeout_ms=5),), must_replace=False),
]


@pytest.mark.parametrize("size", [1, 3, 7, 100_000])
def test_frames_come_out_as_they_went_in_however_they_are_cut(size: int) -> None:
    stream = b"".join(map(encode_frame, SAID))
    frames = FrameReader()

    bodies = [body for at in range(0, len(stream), size) for body in frames.feed(stream[at : at + size])]

    assert [decode_from_child(body) for body in bodies] == SAID


def test_a_job_of_the_largest_size_passes() -> None:
    run = Run(1, claimed(payload=b"\xff" * 1024 * 1024), Isolation(memory_mb=1), 12.5)

    assert read_message(io.BytesIO(encode_frame(run))) == run


@pytest.mark.parametrize("end", [0, 2, -1])
def test_a_job_that_is_cut_off_means_that_the_worker_is_gone(end: int) -> None:
    frame = encode_frame(Run(1, claimed(), Isolation(), 12.5))

    with pytest.raises(EOFError):
        read_message(io.BytesIO(frame[:end]))


def test_a_follow_up_can_start_and_expire_at_a_subclass_of_datetime() -> None:
    class Timestamp(datetime):
        pass

    job = new_job("t", at=Timestamp(2030, 1, 1, tzinfo=UTC), expires_at=Timestamp(2030, 1, 2, tzinfo=UTC))
    returned = Returned(b"", (job,), must_replace=False)

    [body] = FrameReader().feed(encode_frame(returned))

    assert decode_from_child(body) == returned


def test_half_a_frame_is_none() -> None:
    assert list(FrameReader().feed(encode_frame(SAID[1])[:-1])) == []


def test_a_length_that_no_frame_has_is_refused_before_anything_is_kept() -> None:
    with pytest.raises(BadFrame):
        list(FrameReader().feed((MAX_FRAME_BYTES + 1).to_bytes(4, "big") + b"x"))


@pytest.mark.parametrize("body", [b"", b"\x00", b"\x81\xa4type\xa7Unknown", b"\xff" * 9])
def test_a_body_that_no_child_sends_is_refused(body: bytes) -> None:
    with pytest.raises(msgspec.MsgspecError):
        decode_from_child(body)
