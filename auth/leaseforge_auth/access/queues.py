"""The queues that an account or token is limited to: names such as `mail`, and prefixes such as `shop.*`."""

from collections.abc import Iterable, Sequence
from functools import lru_cache

from leaseforge.common.text import truncate
from leaseforge.common.typed_text import split_list, trim
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.names import queue_name_problem
from leaseforge_auth.access.permissions import Role

Queues = tuple[str, ...] | None
"""None means no limit. An empty tuple allows no queue."""

MAX_QUEUE_PATTERNS = 20
ALL_QUEUES = "*"
"""Stands for all queues in a check. No pattern covers it."""


def check_queues(patterns: Sequence[str] | None, roles: Iterable[Role] = ()) -> Queues:
    """Returns the patterns without spaces and duplicates. Raises BadInput for the field `queues`."""
    if patterns is None:
        return None
    queues = tuple(dict.fromkeys(map(trim, patterns)))
    if Role.ADMIN in roles:
        problems = ["cannot limit an administrator: choose another role, or allow all queues"]
    elif not 1 <= len(queues) <= MAX_QUEUE_PATTERNS:
        problems = [f"must have 1 to {MAX_QUEUE_PATTERNS} names or prefixes"]
    else:
        problems = [
            f"{truncate(pattern, 80)!r} is not a queue name such as mail, or a prefix such as shop.*"
            for pattern in queues
            if not _is_pattern(pattern)
        ]
    if problems:
        raise BadInput([FieldProblem("queues", problem) for problem in problems])
    return queues


def split_queues(text: str) -> Queues:
    """Splits typed text at commas and spaces. Empty text means no limit."""
    return tuple(" ".join(split_list(text)).split()) or None


def covers(queues: Queues, name: str) -> bool:
    """Returns whether `queues` allow a queue, or all queues with a prefix."""
    return queues is None or any(name.startswith(each[:-1]) if each[-1] == "*" else name == each for each in queues)


@lru_cache(256)
def common_queues(first: Queues, second: Queues) -> Queues:
    """Returns the patterns for the queues that both allow."""
    if first is None or second is None:
        return second if first is None else first
    return tuple(each for each in dict.fromkeys(first + second) if covers(first, each) and covers(second, each))


def _is_pattern(text: str) -> bool:
    # A prefix is valid if it can start a name.
    return queue_name_problem(f"{text[:-1]}_" if len(text) > 1 and text[-1] == "*" else text) is None
