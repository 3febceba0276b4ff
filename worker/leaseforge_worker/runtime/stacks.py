"""Formats where the code of a running attempt is, like a traceback. Callable from any thread."""

import asyncio
from collections.abc import Iterator
from traceback import StackSummary
from types import FrameType
from typing import Any

from leaseforge_worker.jobs.job import ClaimedJob
from leaseforge_worker.runtime.frames import awaitable_frame, thread_frames

_MAX_FRAMES = 100
_MAX_THREADS = 5


def format_job(job: ClaimedJob, loop_thread_id: int) -> str:
    """The stack of an attempt in this process, followed by those of its `to_thread` calls. '' if it has ended."""
    parts = []
    if (task := job.task) is not None:
        parts.append(format_coroutine(task, loop_thread_id))
    elif job.stopping.thread_id and not job.stopping.is_thread_done:
        parts.append(format_thread(job.stopping.thread_id, "Thread"))
    thread_ids = [thread_id for ids in list((job.stopping.thread_calls or {}).values()) for thread_id in ids]
    parts += [format_thread(thread_id, "Thread of asyncio.to_thread") for thread_id in thread_ids[:_MAX_THREADS]]
    return "\n".join(filter(None, parts))


def format_thread(thread_id: int, title: str) -> str:
    """The stack of a thread, from the task inwards."""
    return _format(title, thread_frames(thread_id)[::-1])


def format_coroutine(task: asyncio.Task[Any], loop_thread_id: int) -> str:
    """The awaits of a task, or the stack of the event loop's thread if the task runs right now."""
    if asyncio.current_task(task.get_loop()) is task:
        return format_thread(loop_thread_id, "Coroutine, running on the event loop")
    return _format("Coroutine", list(_awaiting_frames(task.get_coro())))


def _awaiting_frames(awaitable: object) -> Iterator[FrameType]:
    while (frame := awaitable_frame(awaitable)) is not None:
        yield frame
        awaitable = getattr(awaitable, "cr_await", None) or getattr(awaitable, "gi_yieldfrom", None)


def _format(title: str, frames: list[FrameType]) -> str:
    start = max((index + 1 for index, frame in enumerate(frames) if _calls_task(frame)), default=0)
    shown = (frames[start:] or frames)[-_MAX_FRAMES:]
    lines = StackSummary.extract((frame, frame.f_lineno or 0) for frame in shown).format()
    return f"{title} (most recent call last):\n{''.join(lines)}" if lines else ""


def _calls_task(frame: FrameType) -> bool:
    """The worker calls the code of tasks in functions named `_call_...`."""
    module = str(frame.f_globals.get("__name__"))
    return module.startswith("leaseforge_worker.") and frame.f_code.co_name.startswith("_call_")
