"""Reads the frames of code that may be running in another thread."""

import gc
import os
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from traceback import walk_stack
from types import FrameType

_lock = threading.RLock()
_is_paused = False


def thread_frames(thread_id: int) -> list[FrameType]:
    """The frames of a thread, innermost first. Empty if it has ended."""
    with _without_collection():
        top = sys._current_frames().get(thread_id)  # documented, despite its name
        return [] if top is None else [frame for frame, _ in walk_stack(top)]


def awaitable_frame(awaitable: object) -> FrameType | None:
    """The frame of a coroutine or generator. None if it has ended, or is neither."""
    with _without_collection():
        return getattr(awaitable, "cr_frame", None) or getattr(awaitable, "gi_frame", None)


@contextmanager
def _without_collection() -> Iterator[None]:
    """Python 3.11 may collect garbage while it builds a frame object, and other threads run meanwhile.

    If the frame's function returns then, Python reads memory that is in other use. It may crash or hang.
    """
    global _is_paused
    with _lock:
        must_pause = sys.version_info < (3, 12) and gc.isenabled()
        try:
            if must_pause:
                _is_paused = True
                gc.disable()
            yield
        finally:
            if must_pause:
                gc.enable()
                _is_paused = False


def _after_fork() -> None:
    """Another thread may have been reading frames."""
    global _lock, _is_paused
    if _is_paused:
        gc.enable()
    _lock, _is_paused = threading.RLock(), False


os.register_at_fork(after_in_child=_after_fork)
