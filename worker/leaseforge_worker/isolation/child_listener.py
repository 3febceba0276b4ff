"""The second thread of a child process. It reads the worker's messages while the main thread runs a handler."""

import os
import selectors
import signal
import socket
import threading
import traceback
import weakref
from collections.abc import Callable
from typing import NoReturn

from leaseforge.common.text import truncate
from leaseforge_worker.isolation.child_run import SEND_EVERY_S, ChildRun, FrameWriter
from leaseforge_worker.isolation.protocol import (
    READ_BYTES,
    FrameReader,
    InterruptRun,
    Renewed,
    RunUpdate,
    ShowStack,
    Stack,
    StepAnswer,
    StopRun,
    ToListener,
    decode_to_listener,
)

_UPDATE_BYTES = 256
"""Enough for a few updates. Reserving more would slow down each job."""


class Listener:
    """Passes the worker's messages to the current attempt, and sends its progress while there are none.

    Jobs arrive on another socket, so an update can overtake its job, or arrive after the next one.
    """

    def __init__(self, channel: socket.socket, writer: FrameWriter) -> None:
        self._channel = channel
        self._writer = writer
        self._frames = FrameReader()
        self._lock = threading.Lock()
        self._number = 0
        self._early_updates: list[RunUpdate] = []
        self.current: Callable[[], ChildRun | None] = lambda: None
        """A weak reference to the latest attempt, so that its variables can be freed."""

    def start(self) -> None:
        """Starts the thread. It ends the process when it cannot read any more."""
        threading.Thread(target=self._listen, name="worker", daemon=True).start()

    def attach(self, number: int, run: ChildRun) -> None:
        """Makes this attempt the current one, and applies the updates that have arrived for it.

        It reads them itself, because the thread would have to compete with the handler for the GIL.
        """
        with self._lock:
            self._number, self.current = number, weakref.ref(run)
            while self._early_updates:
                _apply(self._early_updates.pop(0), run)
            self._read(_UPDATE_BYTES)

    def _listen(self) -> None:
        try:
            selector = selectors.DefaultSelector()  # `select.select` refuses descriptors above 1,023
            selector.register(self._channel, selectors.EVENT_READ)
            while True:
                # It also wakes between jobs. Waking it for each job would cost more than a short job.
                if selector.select(SEND_EVERY_S):
                    with self._lock:
                        self._read(READ_BYTES)
                else:
                    self._send_progress()
        except ConnectionError:
            exit_without_worker()
        except BaseException:  # for example, a handler closed the socket
            traceback.print_exc()
        finally:
            os._exit(os.EX_SOFTWARE)  # not SIGKILL, which would look like a lack of memory

    def _read(self, limit: int) -> None:
        """Handles the messages that have arrived, and waits for none."""
        try:
            data = self._channel.recv(limit, socket.MSG_DONTWAIT)
        except BlockingIOError:
            return
        if not data:
            exit_without_worker()
        for body in self._frames.feed(data):
            self._handle(decode_to_listener(body))

    def _handle(self, message: ToListener) -> None:
        run = self.current()
        match message:
            case ShowStack():
                stack = "" if run is None else run.format_stack()
                self._writer.send(Stack(truncate(stack, READ_BYTES, keep_end=True)))
            case StepAnswer():
                if run is not None:
                    run.answer_step(message)
            case _ if message.run_number > self._number:
                self._early_updates.append(message)
            case _ if message.run_number == self._number and run is not None:
                _apply(message, run)

    def _send_progress(self) -> None:
        if (run := self.current()) is not None and not run.ended:
            run.send_progress()
            run.wake_if_interrupted()


def _apply(update: RunUpdate, run: ChildRun) -> None:
    match update:
        case Renewed():
            run.lease_until = update.lease_until
        case StopRun():
            run.stop(update.reason)
        case InterruptRun():
            run.interrupt(update.reason)


def exit_without_worker() -> NoReturn:
    """The worker is gone: ends this process and the programs that its handlers started."""
    try:
        os.killpg(0, signal.SIGKILL)
    finally:
        os._exit(os.EX_SOFTWARE)
