"""Interrupts a coroutine for which a `def` handler waits. Django runs its `async def` tasks this way."""

import asyncio
import threading

from leaseforge_worker.jobs.own_code import is_application_code
from leaseforge_worker.runtime import safe_interrupts
from leaseforge_worker.runtime.frames import awaitable_frame, thread_frames

_CHECK_S = 0.05


class InnerCoroutine:
    """The current asyncio task, whose event loop has its own thread. It can be interrupted until `close`.

    `handler_thread_id` waits for it, and meanwhile runs the functions that it passes to `sync_to_async`.
    """

    def __init__(self, handler_thread_id: int, task_module: str) -> None:
        task = asyncio.current_task()
        if task is None:
            raise AssertionError("only a coroutine creates it")
        self._task = task
        self._loop = task.get_loop()
        self._thread_id = threading.get_ident()
        self._handler_thread_id = handler_thread_id
        self._task_module = task_module
        self._lock = threading.Lock()
        self._is_open = True
        self._is_interrupted = False

    @property
    def is_in_sync_code(self) -> bool:
        """True while the handler's thread runs code of the application."""
        return any(
            is_application_code(str(frame.f_globals.get("__name__", "")), frame.f_code.co_filename, self._task_module)
            for frame in thread_frames(self._handler_thread_id)
        )

    def take_over(self, reason: str) -> None:
        """Takes the interruption that is due in the handler's thread, unless a synchronous function gets it first."""
        if self.is_in_sync_code:
            with self._lock:
                if self._is_open:
                    self._loop.call_soon_threadsafe(self._loop.call_later, _CHECK_S, self.take_over, reason)
        elif safe_interrupts.withdraw(self._handler_thread_id):
            self.interrupt(reason)

    def interrupt(self, reason: str) -> None:
        """Cancels the coroutine. If it blocks its event loop, it gets Interrupted at a safe point instead."""
        with self._lock:
            if self._is_open:
                self._is_interrupted = True
                root = awaitable_frame(self._task.get_coro())
                safe_interrupts.request(self._thread_id, reason, self._task_module, root)
                self._loop.call_soon_threadsafe(self._cancel)

    def close(self) -> None:
        """Call it in the coroutine, because its thread and its event loop may end next."""
        with self._lock:
            self._is_open = False
        if self._is_interrupted:
            safe_interrupts.withdraw(self._thread_id)

    def _cancel(self) -> None:
        if safe_interrupts.withdraw(self._thread_id):
            self._task.cancel()
