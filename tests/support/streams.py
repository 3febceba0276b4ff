"""Writes a stream as a worker does, and assembles it as the guide does."""

from collections.abc import Iterable

from leaseforge.features.streams.calls import Batch, write_stream_call
from leaseforge.model.claim import Claim
from leaseforge.model.states import ResultCode
from leaseforge.model.streams import StreamEvent, encode_emitted, encode_event
from leaseforge.store.call import Call


def emit_call(job: Claim, *values: object, first: int = 1, step: str = "") -> Call[list[ResultCode]]:
    """One batch, numbered from `first`. The first batch of an attempt begins with `start`."""
    events = [encode_event(step)] * (first == 1) + [encode_event(step, encode_emitted(value)) for value in values]
    batch = Batch(first + len(events) - 1, b"[%b]" % b",".join(events))
    return write_stream_call(job.queue, [(job.id, job.token, batch)])


def assemble(events: Iterable[StreamEvent]) -> str:
    """Returns the text of all parts."""
    parts: dict[str, str] = {}
    for event in events:
        if event.kind == "gap":
            parts.clear()
        elif event.kind == "start" and event.part in parts:
            parts[event.part] = ""
        elif event.kind == "value":
            parts[event.part] = parts.get(event.part, "") + event.value
    return "".join(parts.values())


def outline(events: Iterable[StreamEvent]) -> list[object]:
    """Returns each value, and the kind of each other event."""
    return [event.value if event.kind == "value" else event.kind for event in events]
