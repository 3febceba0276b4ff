"""Runs a worker in a background thread with its own event loop."""

import threading
from abc import ABC, abstractmethod
from typing import Self

from leaseforge_worker.jobs.variables import copy_decimal_context
from leaseforge_worker.runtime.event_loop import WorkerEventLoop

_POLL_S = 0.005


class BackgroundRunner(ABC):
    """Runs once, either in the caller's event loop or in a thread between `start` and `stop`."""

    def __init__(self, slots: int = 1) -> None:
        self._slots = slots
        self._is_used = False
        self._thread: threading.Thread | None = None
        self._status = 0
        self._error: BaseException | None = None

    @property
    @abstractmethod
    def is_claiming(self) -> bool:
        """True if Redis has answered a claim. A worker that serves every queue may also have found no queue yet."""

    @abstractmethod
    def ask_to_stop(self) -> None:
        """Starts a drain. Can be called again, from any thread and from a signal handler."""

    @abstractmethod
    async def _run(self) -> int:
        """Works until `ask_to_stop`. Returns the exit status."""

    def start(self) -> Self:
        """Starts the worker in a thread and returns when it claims jobs. Raises the same errors as `run`.

        If Redis goes away after the first contact, this waits until it is back or `ask_to_stop` is called.
        It blocks: in an event loop use `run` instead. The thread does not keep the program alive. If the program ends
        without `stop`, other workers recover the running jobs when their leases end.
        """
        self._use()
        variables = copy_decimal_context()
        self._thread = threading.Thread(target=self._run_in_thread, name="worker", daemon=True, context=variables)
        self._thread.start()
        try:
            while not self.is_claiming and self._thread.is_alive():
                self._thread.join(_POLL_S)
        except BaseException:
            self.ask_to_stop()
            raise
        if self._error is not None:
            raise self._error
        return self

    def wait(self, timeout: float | None = None) -> bool:
        """Waits up to `timeout` seconds for the worker to end. Returns whether it has ended.

        Raises the error that ended the worker. Cannot be called from the worker's own thread.
        """
        if self._thread is None:
            return True
        if threading.current_thread() is self._thread:
            raise RuntimeError("the worker's own thread cannot wait for its end: use ask_to_stop()")
        self._thread.join(timeout)
        if self._thread.is_alive():
            return False
        if self._error is not None:
            raise self._error
        return True

    def stop(self) -> int:
        """Drains the worker, waits for its end and returns the exit status. Raises the error that ended the worker.

        Can be called again, and without `start`. Cannot be called from the worker's own thread: an `async def` handler
        uses `ask_to_stop` instead.
        """
        self.ask_to_stop()
        self.wait()
        return self._status

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _use(self) -> None:
        if self._is_used:
            raise RuntimeError("a worker runs once: make another one")
        self._is_used = True

    def _run_in_thread(self) -> None:
        event_loop = WorkerEventLoop(slots=self._slots)
        try:
            self._status = event_loop.run(self._run())
        except BaseException as error:  # raised in the thread that calls `wait` or `stop`
            self._error = error
        finally:
            event_loop.close()
