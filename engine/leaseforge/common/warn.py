"""Warnings that name the fix, and that a process gives only once."""

import logging
import sys
from collections.abc import Hashable
from types import FrameType

_MAX_REMEMBERED = 1000
_logged: set[Hashable] = set()


def warn_once(advice: str, *, subject: str = "") -> None:
    """Warns once in this process. It uses Python's logging, so that the standard output of a script stays the same."""
    if is_first(subject or advice, _logged):  # first, because a log handler may enqueue a job
        logging.getLogger("leaseforge").warning("%s", advice)


def caller_stacklevel() -> int:
    """Returns the `stacklevel` that makes a Python warning point at the user's code."""
    frame: FrameType | None = sys._getframe(1)
    level = 1
    while frame is not None and str(frame.f_globals.get("__name__")).startswith("leaseforge"):
        frame, level = frame.f_back, level + 1
    return level


def is_first(key: Hashable, seen: set[Hashable]) -> bool:
    """Adds the key, and returns whether it is new. A full set starts again, because keys may come from jobs."""
    if key in seen:
        return False
    if len(seen) >= _MAX_REMEMBERED:
        seen.clear()
    seen.add(key)
    return True
