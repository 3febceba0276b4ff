"""Joins and masks the output of a job. A secret can span two values, so no value is shown by itself."""

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from leaseforge.common.text import truncate
from leaseforge.features.streams.cursor import read_events
from leaseforge.model.jobs import Job
from leaseforge.model.states import JobState
from leaseforge.model.steps import Step, StepKind, StepState
from leaseforge.model.streams import StreamEvent, assemble_parts, name_part
from leaseforge.store.async_store import Store
from leaseforge_control.jobs.offload import run_sized
from leaseforge_control.masking import ANY_MASK, masked_string

SHOWN_BYTES = 64 * 1024

_FIRST_LINE = re.compile(r".{0,4096}+[!-~]*+")
"""The name in front of a secret may be missing too, and then nothing in its line is recognised."""
_LAST_WORD = re.compile(r"\d*+(?: \d{4,6}+)++|[^\s\u2e80-\U0010ffff]*+")
"""In reversed text: the groups of a card number, or a word. East Asian text has no spaces, and counts as none."""
_KEY_BODY = re.compile(r"(?:\s*+[A-Za-z0-9+/=]{40,}+)++(?:\s++\S++(?=\s++-----END))?")
"""The lines of a private key that has lost its heading."""


@dataclass(frozen=True, slots=True)
class OutputPart:
    """The text of a part, and the number of its values that are not text. `is_open`: its end is left out."""

    name: str
    text: str
    other_values: int
    is_open: bool


@dataclass(frozen=True, slots=True)
class Output:
    """The newest output of a job. `is_cut`: there was more before it."""

    parts: Sequence[OutputPart]
    is_cut: bool


async def load_output(store: Store, job: Job, steps: Sequence[Step]) -> Output | None:
    """Returns None if the job has emitted nothing. Read the job and its steps first: they say which parts are whole."""
    events = await store.run(read_events(job.queue, job.id))
    size = sum(len(event.value) for event in events if isinstance(event.value, str))
    done = {step.name for step in steps if step.kind is StepKind.RUN and step.state is StepState.DONE}
    return await run_sized(size, build_output, job, events, done)


def build_output(job: Job, events: Sequence[StreamEvent], done_steps: Collection[str]) -> Output | None:
    """Masks the whole text of each part, and keeps the last 64 KiB of all parts."""
    after_gap = max((number for number, event in enumerate(events, 1) if event.kind == "gap"), default=0)
    started = {event.part for event in events[after_gap:] if event.kind == "start"}
    values, is_cut = assemble_parts(events), after_gap > 0
    parts: list[OutputPart] = []
    room, prefix = SHOWN_BYTES, name_part("", job.parts)
    for name in reversed(values):
        if room <= 0:
            is_cut = True
            break
        is_whole = job.state is JobState.COMPLETED or not name.startswith(prefix) or name[len(prefix) :] in done_steps
        strings = [value for value in values[name] if isinstance(value, str)]
        text = _mask("".join(strings), has_start=name in started, has_end=is_whole)
        shown = truncate(text, room, keep_end=True)
        room, is_cut = room - len(text.encode()), is_cut or shown != text
        parts.append(OutputPart(name, shown, len(values[name]) - len(strings), bool(strings) and not is_whole))
    return Output(parts[::-1], is_cut) if parts or is_cut else None


def _mask(text: str, *, has_start: bool, has_end: bool) -> str:
    """Leaves out what may be a piece of a secret, because that is not recognised. A cut before masking makes pieces."""
    text = masked_string(text)
    if not has_end:
        unmasked_end = ANY_MASK.split(text)[-1]
        text = text[: len(text) - _match_end(_LAST_WORD, unmasked_end[::-1])]
    if not has_start:
        text = text.lstrip()
        text = text[_match_end(_FIRST_LINE, text) :]
        text = text[_match_end(_KEY_BODY, text) :].lstrip()
    return text


def _match_end(pattern: re.Pattern[str], text: str) -> int:
    found = pattern.match(text)
    return found.end() if found else 0
