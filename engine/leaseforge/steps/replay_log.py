"""Keeps a task with steps from adding the same lines to its job's log in every attempt."""

from collections import deque
from collections.abc import Callable

_MAX_LINES = 200
"""The log keeps no more."""


class ReplayLog:
    """Holds the lines of `ctx.log` back while the task replays its stored steps.

    A line is dropped if a stored step follows it, because an earlier attempt has written it.
    """

    def __init__(self, write: Callable[[str], None], *, is_replaying: bool) -> None:
        self._write = write
        self._is_replaying = is_replaying
        self._buffer: deque[str] = deque(maxlen=_MAX_LINES)

    def add(self, line: str) -> None:
        """Writes or holds a line."""
        if self._is_replaying:
            self._buffer.append(line)
        else:
            self._write(line)

    def pass_stored_step(self, *, is_newest: bool) -> None:
        """Drops the held lines. The newest step ends the replay."""
        self._buffer.clear()
        self._is_replaying &= not is_newest

    def end_replay(self) -> None:
        """Writes the held lines, because the task has reached a new step or its end."""
        self._is_replaying = False
        while self._buffer:
            self._write(self._buffer.popleft())
