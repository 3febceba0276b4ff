"""Reads one set of jobs in rounds, in the order of its list."""

from collections.abc import Sequence
from dataclasses import dataclass
from math import inf, isfinite, nextafter
from typing import Any, NamedTuple

from leaseforge.features.search.sets import JobSet
from leaseforge.model.states import JobState
from leaseforge.store.call import Call, script_call

_ASCENDING = frozenset({JobState.RUNNING, JobState.READY, JobState.SCHEDULED, JobState.RETRYING})
_INVERTED = bytes(reversed(range(256)))
_SEQUENCE_BYTES = 16
_MAX_MEMBER_BYTES = 56
"""A sequence and an id have 52 bytes. Longer members are damaged, and are cut to keep cursors short."""


class Position(NamedTuple):
    """A place in a set. Positions sort as in the list."""

    sort_key: tuple[float, bytes]
    score: float
    member: bytes


@dataclass(frozen=True, slots=True)
class Match:
    """An entry that matches. `state` and `type` are read only with a matcher."""

    job_set: JobSet
    position: Position
    member: bytes
    state: bytes
    type: bytes

    @property
    def job_id(self) -> str:
        """The id of its job, as `member_id` in lib/job_search.lua reads it."""
        has_sequence = self.job_set.name == JobState.READY and len(self.member) > _SEQUENCE_BYTES
        return self.member[_SEQUENCE_BYTES if has_sequence else 0 :].decode(errors="replace")


class SetScanner:
    """Collects the matches of a set after a score and a member. The last round read `round_start` to `position`."""

    def __init__(self, job_set: JobSet, matcher: bytes, after: tuple[float, bytes] | None = None) -> None:
        self.job_set = job_set
        self._matcher = matcher
        self._is_descending = job_set.name not in _ASCENDING
        low, high = job_set.scores
        start = self._locate(high + 1 if self._is_descending else low, b"")
        self.round_start = self.position = max(start, self._locate(*after)) if after else start
        self._has_position = after is not None or isfinite(start.score)
        self.matches: list[Match] = []
        self.searched = 0
        self.has_more = True

    def next_call(self, limit: int) -> Call[Sequence[Any]]:
        """The call that checks the next `limit` entries. Pass its reply to `advance`."""
        args = (
            ("descending", int(self._is_descending)),
            ("score", repr(self.position.score) if self._has_position else ""),
            ("member", self.position.member),
            ("limit", limit),
            ("matcher", self._matcher),
        )
        return script_call("scan_set", self.job_set.queue, args, list, set=self.job_set.key)

    def advance(self, reply: Sequence[Any]) -> None:
        """Adds the matches of a round and moves to its end."""
        searched, has_more, first, last, rows = reply
        self.searched += searched
        self.matches += [Match(self.job_set, self._locate(row[0], row[1]), *row[1:]) for row in rows]
        if searched:
            self.round_start, self.position, self._has_position = self._locate(*first), self._locate(*last), True
        low, high = self.job_set.scores
        self.has_more = bool(has_more) and low <= self.position.score <= high

    def _locate(self, raw_score: float | bytes, member: bytes) -> Position:
        score, short = float(raw_score), member[:_MAX_MEMBER_BYTES]
        if self._is_descending:
            return Position((-score, short.translate(_INVERTED) + b"\xff"), score, short)
        if short != member:
            # The cut member sorts before the whole one, which every further round would read again.
            if short := short.rstrip(b"\xff"):
                short = short[:-1] + bytes([short[-1] + 1])
            else:
                score = nextafter(score, inf)
        return Position((score, short), score, short)
