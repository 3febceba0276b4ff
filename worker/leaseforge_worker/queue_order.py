"""The queues that a worker serves, and their order or weights."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from leaseforge.model.limits import MAX_QUEUES
from leaseforge.model.names import queue_name_problem

EVERY = "*"
MAX_WEIGHT = 1000


@dataclass(frozen=True, slots=True)
class QueueSelection:
    """The queues from the worker's settings.

    `every`: all queues, new ones too. Without `weights` the order is strict: the worker claims from a queue only
    while the queues before it are empty. With `weights`, each queue gets its share of the jobs.
    """

    names: tuple[str, ...] = ()
    weights: Mapping[str, int] | None = None
    every: bool = False

    @property
    def is_strict(self) -> bool:
        """True if the order of `names` decides, and not weights."""
        return not self.every and self.weights is None

    def with_default(self, queues: Iterable[str]) -> QueueSelection:
        """Returns this selection, or `queues` with equal weights if it is empty."""
        if self.names or self.every:
            return self
        names = tuple(dict.fromkeys(queues)) or ("default",)
        return QueueSelection(names, dict.fromkeys(names, 1) if len(names) > 1 else None)


def parse_queues(text: str) -> QueueSelection:
    """Reads `a,b` (strict order), `a=3,b=1` (weighted) or `*` (every queue).

    Raises ValueError, which names every problem.
    """
    parts = [part.strip() for part in text.split(",")]
    if parts == [EVERY]:
        return QueueSelection(every=True)
    names: list[str] = []
    weights: dict[str, int] = {}
    problems: list[str] = []
    for part in parts:
        name, weighted, weight = (word.strip() for word in part.partition("="))
        if name == EVERY:
            problems.append("'*' stands alone: it means every queue")
        elif problem := queue_name_problem(name):
            problems.append(f"queue {name!r} {problem}")
        elif name in names:
            problems.append(f"queue {name!r} is named twice")
        names.append(name)
        if weighted:
            if not (weight.isascii() and weight.isdigit() and 1 <= int(weight[:9]) <= MAX_WEIGHT):
                problems.append(f"the weight of {name!r} must be from 1 to {MAX_WEIGHT}")
            else:
                weights[name] = int(weight)
        elif "=" in text:
            problems.append(f"give every queue a weight or none ({name!r} has none)")
    if len(names) > MAX_QUEUES:
        problems.append(f"at most {MAX_QUEUES} queues")
    if problems:
        raise ValueError("; ".join(problems))
    return QueueSelection(tuple(names), weights or None)
