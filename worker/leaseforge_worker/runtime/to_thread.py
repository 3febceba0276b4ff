"""The threads for `asyncio.to_thread` and `run_in_executor(None, ...)`."""

import os
import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextvars import ContextVar, copy_context
from typing import Any

from leaseforge.tasks.frameworks import wrap_for_thread
from leaseforge_worker.jobs.job import ClaimedJob

running_job: ContextVar[ClaimedJob | None] = ContextVar("running_job", default=None)
"""The job of a coroutine handler and of its sub-tasks."""


def spare_threads(slots: int) -> int:
    """The number of threads that may be stuck while each slot still gets one."""
    return slots + min(32, (os.cpu_count() or 1) + 4)


class ToThreadPool(ThreadPoolExecutor):
    """A pool that lists each unfinished call in `thread_calls` of its job. Cancelling a coroutine does not end them."""

    def __init__(self, slots: int) -> None:
        super().__init__(slots + spare_threads(slots), thread_name_prefix="to_thread")

    def submit[T](self, fn: Callable[..., T], /, *args: Any, **kwargs: Any) -> Future[T]:
        """Runs the function in a copy of the caller's context variables. The thread's own would reach the next job."""
        job, fn = running_job.get(), wrap_for_thread(fn)
        if job is None:
            return super().submit(copy_context().run, fn, *args, **kwargs)
        thread_ids: list[int] = []

        def _call_function() -> T:
            thread_ids.append(threading.get_ident())
            return fn(*args, **kwargs)

        future = super().submit(copy_context().run, _call_function)
        calls = job.stopping.thread_calls = {} if job.stopping.thread_calls is None else job.stopping.thread_calls
        calls[future] = thread_ids
        future.add_done_callback(calls.pop)
        return future
