"""Finds out where a `Retry` has ended. Python reports neither which `except` has matched nor a missing `raise`."""

import asyncio
import dis
import re
import sys
from contextlib import suppress
from traceback import walk_stack, walk_tb
from types import FrameType
from typing import Any
from weakref import WeakKeyDictionary

from leaseforge.model.retry_policy import Retry
from leaseforge.tasks.current import pool_thread, running_attempt

_LOOKAHEAD_BYTES = 32
"""Enough for a call, its inline caches and the next instruction."""
_PASSING_PACKAGES = {"leaseforge", "leaseforge_worker", "tenacity", "backoff"}
"""They catch an exception only to end the attempt or the step with it, or to repeat the call."""
_RAISE = re.compile(
    r"(LOAD_\w+ )?RAISE_VARARGS"  # raise Retry from error
    r"|(LOAD_\w+ )*(BUILD_TUPLE )?CHECK_EXC_MATCH POP_JUMP\w+ POP_TOP RAISE_VARARGS"  # except Retry: raise
    r"|(LOAD_\w+ )*(BUILD_TUPLE )?CHECK_EG_MATCH COPY POP_JUMP\w+ POP_TOP RAISE_VARARGS"  # except* Retry: raise
)
"""The instructions after a class in code that only raises it."""
_FILLERS = ("EXTENDED_ARG", "NOT_TAKEN", "NOP")
_waits: WeakKeyDictionary[asyncio.Future[Any], object] = WeakKeyDictionary()
"""The asyncio tasks that one task awaits together, as in `gather`, share one value."""


class RetryPath:
    """The code that a new `Retry` can reach. Its traceback will show neither a future nor an exception group."""

    def __init__(self, retry: Retry, task: asyncio.Task[Any] | None) -> None:
        self._retry = retry
        self.tasks: dict[asyncio.Task[Any], FrameType | None] = {}
        """The asyncio tasks that wait for it, each with its outermost frame."""
        self._is_in_pool, self._map = pool_thread.caller is not None, pool_thread.map
        self._is_handled_in_group = any(_handles_group(frame, retry) for frame, _ in walk_stack(sys._getframe()))
        self._tasks_below_handler: list[asyncio.Task[Any]] = []
        if task is not None:
            self._add_waiters(task)
            if self._is_in_pool:  # a thread does not see the frames of the running asyncio task
                with suppress(RuntimeError):  # its loop is closed
                    task.get_loop().call_soon_threadsafe(self._add_waiters, task)

    def _add_waiters(self, task: asyncio.Task[Any]) -> None:
        try:
            pending = [asyncio.capture_call_graph(task)]
        except RecursionError:  # tasks wait for each other
            return
        while pending and (graph := pending.pop()):
            pending += graph.awaited_by
            frames = (entry.frame for entry in graph.call_stack)
            if not self._is_handled_in_group and any(_handles_group(frame, self._retry) for frame in frames):
                self._is_handled_in_group = True
                self._tasks_below_handler = [each for each in list(self.tasks) if each is not graph.future]
            if isinstance(graph.future, asyncio.Task):
                self.tasks.setdefault(graph.future, getattr(graph.future.get_coro(), "cr_frame", None))
                if graph.awaited_by and graph.future not in _waits:
                    _note_wait(graph.future, graph.awaited_by[0].future)

    def is_lost(self) -> bool:
        """True if the `Retry` was raised, and has reached neither the worker nor an `except Retry` or the like."""
        if self._retry.__traceback__ is None:
            return False
        frame = self._retry.__traceback__.tb_frame
        can_reach_group = self._is_handled_in_group and not any(map(_has_returned, self._tasks_below_handler))
        if can_reach_group and not _next_operations(frame)[0].startswith("RETURN"):
            return False
        if any(frame is outermost and self._has_ended(task) for task, outermost in list(self.tasks.items())):
            return True  # it stays in the asyncio task, whatever the last function has done with it
        package = str(frame.f_globals.get("__name__")).partition(".")[0]
        return package not in _PASSING_PACKAGES and not _tests_for_class(frame, self._retry)

    def is_pending(self) -> bool:
        """True if the `Retry` is in a future or may be on its way there. The task can still handle it, or lose it."""
        tasks = list(self.tasks)
        if len(tasks) > 1 and not tasks[0].done():
            return True
        is_in_future = self._is_in_pool or any(task.done() for task in tasks)
        return is_in_future and (self._retry.__traceback__ is None or self.is_lost())

    def list_waits(self, *, only_reached: bool = False) -> set[object]:
        """Returns each `gather` and `map` around the call. With `only_reached`, those that have got the `Retry`."""
        tasks = [task for task in list(self.tasks) if not only_reached or self._has_ended(task)]
        has_left_call = not only_reached or any(_is_of_pool(frame) for frame, _ in walk_tb(self._retry.__traceback__))
        return {self._map if has_left_call else None, *map(_waits.get, tasks)} - {None}

    def _has_ended(self, task: asyncio.Task[Any]) -> bool:
        return task.done() and not task.cancelled() and task.exception() is self._retry


def _note_wait(task: asyncio.Task[Any], waiter: asyncio.Future[Any]) -> None:
    """Finds the other tasks at the first `Retry`. `gather` then raises it, and the waiter may go on to another wait."""
    wait = _waits[task] = object()
    attempt = task.get_context().get(running_attempt)
    for other in asyncio.all_tasks(task.get_loop()):
        if other not in _waits and other.get_context().get(running_attempt) is attempt:
            with suppress(RecursionError):  # tasks wait for each other
                graph = asyncio.capture_call_graph(other, limit=0)
                if graph and any(each.future is waiter for each in graph.awaited_by):
                    _waits[other] = wait


def _has_returned(task: asyncio.Task[Any]) -> bool:
    return task.done() and not task.cancelled() and task.exception() is None


def _is_of_pool(frame: FrameType) -> bool:
    return frame.f_globals.get("__name__") == "concurrent.futures.thread"


def is_discarded(error: Exception) -> bool:
    """True if the new exception is a statement by itself. One that is stored may be meant for some cases only."""
    for frame, _ in walk_stack(sys._getframe(1)):
        is_constructor = frame.f_code.co_name == "__init__" and frame.f_locals.get("self") is error
        is_ours = str(frame.f_globals.get("__name__")).startswith(
            ("leaseforge.guards.lost_retries", "leaseforge.model.")
        )
        if not is_constructor and not is_ours:
            current, following = _next_operations(frame)
            return current.startswith("CALL") and following == "POP_TOP"
    return False


def _handles_group(frame: FrameType, error: Exception) -> bool:
    """True if the function has `except* Retry` or the like."""
    return dis.opmap["CHECK_EG_MATCH"] in frame.f_code.co_code[::2] and _tests_for_class(frame, error)


def _next_operations(frame: FrameType) -> tuple[str, str]:
    """Returns the names of the instruction that a frame runs, and of the one that follows it."""
    current, *rest = frame.f_code.co_code[frame.f_lasti : frame.f_lasti + _LOOKAHEAD_BYTES : 2]
    return dis.opname[current], next((dis.opname[opcode] for opcode in rest if opcode != dis.opmap["CACHE"]), "")


def _tests_for_class(frame: FrameType, error: Exception) -> bool:
    """True if the code uses a class of the exception other than to call it, raise it or raise it again."""
    classes = [cls for cls in type(error).__mro__ if issubclass(cls, Retry)]
    names = {cls.__name__ for cls in classes}
    code = frame.f_code
    parameters = code.co_varnames[: code.co_argcount + code.co_kwonlyargcount]
    for name in (*code.co_names, *code.co_freevars, *parameters):  # an alias, or a tuple of classes
        value = frame.f_locals.get(name, frame.f_globals.get(name))
        if any(item is cls for item in _as_tuple(value) for cls in classes):
            names.add(name)
    instructions = [each for each in dis.get_instructions(code) if each.opname not in _FILLERS]
    calls = {_start(each) for each in instructions if each.opname.startswith("CALL")}
    return any(
        load.opname.startswith("LOAD_")
        and load.opname != "LOAD_CONST"
        and not names.isdisjoint(_as_tuple(load.argval))  # one instruction can load two names
        and _start(load) not in calls
        and not _RAISE.match(" ".join(each.opname for each in instructions[index + 1 :]))
        for index, load in enumerate(instructions)
    )


def _as_tuple(value: object) -> tuple[object, ...]:
    return value if type(value) is tuple else (value,)


def _start(instruction: dis.Instruction) -> tuple[int | None, int | None]:
    """A call starts at the same place in the source as the name of its function."""
    positions = instruction.positions or dis.Positions()
    return positions.lineno, positions.col_offset
