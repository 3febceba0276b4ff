"""Checks the limits that an operator sets for a queue."""

from collections.abc import Mapping

from leaseforge.model import limits
from leaseforge.model.errors import BadInput, FieldProblem

LIMIT_BOUNDS: Mapping[str, tuple[float, float]] = {
    "max_running": (1, 1_000_000),
    "rate": (0.001, limits.MAX_RATE),
    "burst": (1, limits.MAX_RATE),
    "keep_ms": (60_000, 365 * 86_400_000),
    "keep": (0, 10_000_000),
    "dead_keep_ms": (60_000, 10 * 365 * 86_400_000),
    "dead_keep": (0, 10_000_000),
    "key_limit": (1, limits.MAX_KEY_LIMIT),
    "stuck_after_ms": (1000, 365 * 86_400_000),
    "key_rate": (0.001, limits.MAX_RATE),
}
"""Lowest and highest value of each limit."""
LIMIT_NAMES = tuple(LIMIT_BOUNDS)
"""In the order of the arguments of configure.lua."""
RATES = ("rate", "key_rate")
"""The limits that need not be whole numbers."""


def check_limits(changes: Mapping[str, float | None]) -> Mapping[str, float | None]:
    """Returns the changes of a queue's limits. Raises BadInput with all invalid ones."""
    problems = []
    for name, value in changes.items():
        bounds = LIMIT_BOUNDS.get(name)
        if bounds is None:
            problems.append(FieldProblem(name, f"is not a limit: use {', '.join(LIMIT_NAMES)}"))
        elif value is not None and not _is_within(value, bounds, is_integer=name not in RATES):
            kind = "a number" if name in RATES else "a whole number"
            problems.append(FieldProblem(name, f"must be {kind} from {bounds[0]:,} to {bounds[1]:,}"))
    if problems:
        raise BadInput(problems)
    return changes


def _is_within(value: object, bounds: tuple[float, float], *, is_integer: bool) -> bool:
    if isinstance(value, bool) or not isinstance(value, int if is_integer else int | float):
        return False
    return bounds[0] <= value <= bounds[1]
