"""What steps did and what their tasks saw, kept outside Redis, and the rules that it must meet."""

from collections import Counter, defaultdict
from collections.abc import Iterator
from typing import NamedTuple


class Member(NamedTuple):
    """A job of a family. Its `path` names its input, whichever id it has."""

    id: str
    path: str
    parent: str
    parent_step: str


class EffectLedger:
    """`entries` has a member, a step and an outcome that the task has acted on, or None where the function ran."""

    def __init__(self) -> None:
        self.entries: list[tuple[Member, str, str | None]] = []
        self.rewinds: dict[str, list[frozenset[str]]] = defaultdict(list)
        """By job id: for each action that may make steps run again, the steps that must stay."""
        self._wrong_results: list[str] = []

    def note_run(self, member: Member, step: str) -> None:
        self.entries.append((member, step, None))

    def note_outcome(self, member: Member, step: str, outcome: str) -> None:
        self.entries.append((member, step, outcome))

    def check_result(self, member: Member, step: str, result: object, expected: object) -> None:
        if result != expected:
            self._wrong_results.append(f"wrong result: {member.path} {step!r} got {result}, not {expected}")

    def problems(self) -> list[str]:
        return [*dict.fromkeys(self._wrong_results), *self._repeated_steps(), *self._repeated_children()]

    def _allowed_repeats(self, job_id: str, step: str) -> int:
        return sum(step not in kept for kept in self.rewinds[job_id])

    def _repeated_steps(self) -> Iterator[str]:
        """A step with an outcome neither runs again nor gets another outcome."""
        outcomes: dict[tuple[Member, str], str | None] = {}
        changes: dict[tuple[Member, str], list[str]] = defaultdict(list)
        for member, step, outcome in self.entries:
            earlier = outcomes.get((member, step))
            if earlier not in (None, outcome):
                changes[member, step].append(f"{earlier}, then {outcome or 'ran again'}")
            outcomes[member, step] = outcome
        for (member, step), found in changes.items():
            if len(found) > self._allowed_repeats(member.id, step):
                yield f"repeated step: {member.path} ({member.id}) {step!r}: {found}"

    def _repeated_children(self) -> Iterator[str]:
        """A second child does not repeat the work of the first."""
        runs = {(member, step) for member, step, outcome in self.entries if outcome is None and member.parent}
        for (member, step), jobs in Counter((member._replace(id=""), step) for member, step in runs).items():
            if jobs > 1 + self._allowed_repeats(member.parent, member.parent_step):
                yield f"repeated child: {member.path} (of {member.parent}) ran {step!r} in {jobs} jobs"
