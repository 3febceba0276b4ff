"""Makes a process that a task forks, for example with `multiprocessing`, behave like the fork of a plain script."""

import os
import signal
import sys
import threading
import traceback
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from types import FrameType
from typing import Any, NoReturn

SignalHandler = Callable[[int, FrameType | None], None]

depth = 0
"""Rises by one in each fork. Comparing it is cheaper than asking the system for the process id."""

spawn_lock = threading.RLock()
"""Held while the worker starts a process. A fork at that moment would inherit a pipe that the worker waits for."""

_replaced: dict[int, tuple[SignalHandler, Any]] = {}
"""For each signal that the worker handles: its handler and the one before."""
_masks: list[Iterable[int]] = []


@contextmanager
def handling_signals(numbers: Iterable[int], handler: SignalHandler) -> Iterator[None]:
    """Installs a signal handler for this process only: its forks get the previous one. Main thread only."""
    before = {number: signal.signal(number, handler) for number in numbers}
    _replaced.update({number: (handler, previous) for number, previous in before.items()})
    try:
        yield
    finally:
        for number, previous in before.items():
            _replaced.pop(number, None)
            if signal.getsignal(number) is handler:
                signal.signal(number, previous or signal.SIG_DFL)


def exit_fork(error: BaseException | None) -> NoReturn:
    """Ends a fork whose task has returned or raised, with the exit status of a plain script."""
    status = 0 if error is None else 1
    with suppress(Exception):
        if not isinstance(error, SystemExit):
            if error is not None:
                traceback.print_exception(error)
        elif error.code is None or isinstance(error.code, int):
            status = error.code or 0
        else:
            sys.stderr.write(f"{error.code}\n")
    flush_output()
    os._exit(status & 0xFF)


def flush_output() -> None:
    """Writes what `print` has buffered. A task may have closed or replaced the streams."""
    for stream in (sys.stdout, sys.stderr):
        try:  # noqa: SIM105 -- `suppress` is slow, and this runs after each isolated job
            stream.flush()
        except Exception:  # noqa: S110
            pass


def _before_fork() -> None:
    spawn_lock.acquire()
    # Python drops a signal that reaches the fork before its handlers are restored. Blocked, the signal waits.
    _masks.append(signal.pthread_sigmask(signal.SIG_BLOCK, list(_replaced)))


def _after_fork() -> None:
    mask = _masks.pop()
    spawn_lock.release()
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _in_fork() -> None:
    global depth, spawn_lock
    depth += 1
    spawn_lock = threading.RLock()
    if _replaced:
        signal.set_wakeup_fd(-1)  # it belongs to the worker's event loop
    for number, (handler, previous) in _replaced.items():
        if signal.getsignal(number) is handler:
            signal.signal(number, previous or signal.SIG_DFL)
    _replaced.clear()
    signal.pthread_sigmask(signal.SIG_SETMASK, _masks.pop())


os.register_at_fork(before=_before_fork, after_in_parent=_after_fork, after_in_child=_in_fork)
