"""Raises `Interrupted` in a thread at its next safe point. Nothing is watched until an interruption is due."""

import os
import sys
import threading
import time
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache
from itertools import pairwise
from traceback import walk_stack
from types import CodeType, FrameType

from leaseforge.tasks.context import Interrupted
from leaseforge_worker.jobs.own_code import is_application_code
from leaseforge_worker.runtime.frames import thread_frames
from leaseforge_worker.runtime.safe_points import is_bytecode_known, is_safe, offsets

_CALLBACK_PATIENCE_S = 0.25
"""A library gets this long to return. Then own code that it calls is interrupted too: that may be the whole task."""
_WAITING_LOOPS = {
    ("subprocess", "Popen._wait"): ("run", "call", "check_call", "check_output"),
    ("subprocess", "_communicate_io_posix"): ("run", "check_output"),
    ("shutil", "copyfileobj"): ("copyfileobj",),
}
"""Loops that count as own code if own code has called one of these functions.

A bare `Popen.wait` is not among them, because nothing would kill its program.
"""
_BLOCKING_WAITS = (("subprocess", "Popen._wait_pidfd"), ("subprocess", "Popen._wait_kqueue"))
"""A waiting loop calls them where the system allows. They return only when the program ends."""


@dataclass
class _Due:
    reason: str
    task_module: str
    root: FrameType | None
    first_callback_at: float = 0.0
    watched: dict[int, CodeType] = field(default_factory=dict)

    def owns(self, frame: FrameType) -> bool:
        return is_application_code(str(frame.f_globals.get("__name__", "")), frame.f_code.co_filename, self.task_module)

    def may_stop_in(self, frame: FrameType) -> bool:
        return self.owns(frame) or bool(_entry_functions(frame))


_due: dict[int, _Due] = {}
_lock = threading.RLock()
_tool = _second_tool = -1
_HOT_STARTS = 1000
"""Events reach all threads. A function that other threads start this often is left alone, to keep them fast."""
_events = sys.monitoring.events
_starts: Counter[int] = Counter()


@cache
def find_obstacle() -> str:
    """Returns why this process cannot interrupt at safe points, or ''. With an obstacle, `request` raises nothing."""
    if not is_bytecode_known():
        return "the bytecode of this Python is unknown; upgrade Leaseforge"
    with _lock:
        return _install()


def request(thread_id: int, reason: str, task_module: str, root: FrameType | None = None) -> None:
    """Interrupts a thread. With `root`, only in code that this frame has called."""
    with _lock:
        due = _due[thread_id] = _Due(reason, task_module, root)
        if not find_obstacle():
            _start_watching()
            frames = thread_frames(thread_id)
            _watch_stack(due, frames)
            _end_blocking_wait(due, frames)


def withdraw(thread_id: int) -> bool:
    """Returns True if an interruption was still due. It is not raised any more."""
    with _lock:
        if (due := _due.pop(thread_id, None)) and not find_obstacle():
            _stop_watching(due)
        return due is not None


def _watch_stack(due: _Due, frames: list[FrameType]) -> None:
    for frame in frames:
        if due.may_stop_in(frame):
            _watch(due, frame)


def _end_blocking_wait(due: _Due, frames: list[FrameType]) -> None:
    """Kills the program that the interruption would kill, so that its waiting loop reaches the next safe point."""
    for frame, loop in pairwise(frames):
        if _function_of(frame) in _BLOCKING_WAITS and _may_raise_at(due, loop, loop.f_lasti):
            due.first_callback_at = time.monotonic() - _CALLBACK_PATIENCE_S  # the task must not go on without it
            with suppress(PermissionError):  # a program of another user, as under sudo
                frame.f_locals["self"].kill()


def _function_of(frame: FrameType) -> tuple[str, str]:
    return str(frame.f_globals.get("__name__")), frame.f_code.co_qualname


def _entry_functions(frame: FrameType) -> tuple[str, ...]:
    return _WAITING_LOOPS.get(_function_of(frame), ())


def _skip_waiting_loop(frame: FrameType) -> FrameType:
    """For a waiting loop under one of its entry functions, returns the caller of that. Otherwise returns the frame."""
    if not (entries := _entry_functions(frame)):
        return frame
    entry = frame
    while entry.f_back is not None and entry.f_back.f_globals is frame.f_globals:
        entry = entry.f_back
    return (entry.f_back or frame) if entry.f_code.co_qualname in entries else frame


def _may_raise_at(due: _Due, frame: FrameType, offset: int) -> bool:
    return is_safe(frame, offset, due.root) and due.owns(_skip_waiting_loop(frame))


def _raise_if_safe(due: _Due, frame: FrameType, offset: int) -> None:
    if not _may_raise_at(due, frame, offset):
        return
    owners = [due.owns(caller) for caller, _ in walk_stack(_skip_waiting_loop(frame))]
    if (False, True) in pairwise(owners):  # own code called a library, which calls back
        due.first_callback_at = due.first_callback_at or time.monotonic()
        if time.monotonic() - due.first_callback_at < _CALLBACK_PATIENCE_S:
            return
    if withdraw(threading.get_ident()):
        raise Interrupted(due.reason)


def _install() -> str:
    global _tool, _second_tool
    if _tool >= 0:
        return ""
    free = [tool for tool in (4, 3, 5, 0) if not sys.monitoring.get_tool(tool)]
    if len(free) < 2:
        return "other tools use the ids of sys.monitoring; turn off a profiler or debugger"
    _tool, _second_tool = free[:2]
    sys.monitoring.use_tool_id(_tool, "leaseforge")
    sys.monitoring.use_tool_id(_second_tool, "leaseforge")
    sys.monitoring.register_callback(_tool, _events.PY_START, _on_start)
    sys.monitoring.register_callback(_tool, _events.PY_RESUME, _on_start)
    sys.monitoring.register_callback(_tool, _events.INSTRUCTION, _on_instruction)
    return ""


def _start_watching() -> None:
    sys.monitoring.set_events(_tool, _events.PY_START | _events.PY_RESUME)
    sys.monitoring.restart_events()
    _starts.clear()


def _watch(due: _Due, frame: FrameType) -> None:
    code = frame.f_code
    if id(code) not in due.watched:
        due.watched[id(code)] = code
        # Python drops our events when code gets its second tool, such as a profiler. So it gets that tool first.
        sys.monitoring.set_local_events(_second_tool, code, _events.PY_START)
        # Not the events CALL and JUMP: on Python 3.12, an exception from a JUMP event skips `finally`.
        sys.monitoring.set_local_events(_tool, code, _events.INSTRUCTION)
        sys.monitoring.set_local_events(_second_tool, code, 0)


def _stop_watching(due: _Due) -> None:
    for key, code in due.watched.items():
        if not any(key in other.watched for other in _due.values()):
            sys.monitoring.set_local_events(_tool, code, 0)
    if not _due:
        sys.monitoring.set_events(_tool, 0)


def _on_start(code: CodeType, _offset: int) -> object:
    """Finds own code that was not on the stack: a coroutine under `asyncio.run`, a helper, a callback."""
    frame = sys._getframe(1)
    if not any(due.may_stop_in(frame) for due in list(_due.values())):
        return sys.monitoring.DISABLE
    if threading.get_ident() not in _due:
        _starts[id(code)] += 1
        return sys.monitoring.DISABLE if _starts[id(code)] > _HOT_STARTS else None
    with _lock:
        if due := _due.get(threading.get_ident()):
            _watch(due, frame)
    return None


def _on_instruction(code: CodeType, offset: int) -> object:
    if offset not in offsets(code).safe:
        return sys.monitoring.DISABLE
    if due := _due.get(threading.get_ident()):
        _raise_if_safe(due, sys._getframe(1), offset)
    return None


def _after_fork() -> None:
    global _lock
    _lock = threading.RLock()  # another thread may have held it
    for thread_id in list(_due):
        withdraw(thread_id)


os.register_at_fork(after_in_child=_after_fork)
