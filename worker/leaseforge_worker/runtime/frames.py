"""Reads the frames of code that may be running in another thread."""

import sys
from traceback import walk_stack
from types import FrameType


def thread_frames(thread_id: int) -> list[FrameType]:
    """The frames of a thread, innermost first. Empty if it has ended."""
    top = sys._current_frames().get(thread_id)  # documented, despite its name
    return [] if top is None else [frame for frame, _ in walk_stack(top)]


def awaitable_frame(awaitable: object) -> FrameType | None:
    """The frame of a coroutine or generator. None if it has ended, or is neither."""
    return getattr(awaitable, "cr_frame", None) or getattr(awaitable, "gi_frame", None)
