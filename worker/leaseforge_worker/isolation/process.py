"""The worker's side of one child process for isolated tasks."""

import asyncio
import contextlib
import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, cast

import msgspec

from leaseforge.tasks.isolation import Isolation
from leaseforge_worker.isolation.protocol import (
    READ_BYTES,
    BadFrame,
    Begin,
    Ended,
    FrameReader,
    FromChild,
    ToListener,
    ToMainThread,
    decode_from_child,
    encode_frame,
)
from leaseforge_worker.jobs.outcomes import Failure
from leaseforge_worker.runtime import forks

_PROGRAM: Final = """\
import sys
sys.path[:] = sys.argv[5:]
from leaseforge_worker.isolation.child_main import main
arguments = [int(argument) for argument in sys.argv[1:5]]
del sys.argv[1:]
main(*arguments)
"""
_LAST_MESSAGES_S = 0.5
"""Time to read the last messages of a child process that has ended."""


class TaskProcess(asyncio.Protocol):
    """A new Python interpreter, started by exec, so it shares no threads, locks or connections with the worker.

    It has its own session: Ctrl-C does not reach it, and one signal kills it with the programs it started.
    `on_message` is called on the event loop with each message, `on_exit` once after the last one.
    """

    def __init__(
        self,
        begin: Begin,
        *,
        output_fd: int,
        dump_fd: int,
        loop: asyncio.AbstractEventLoop,
        on_message: Callable[[FromChild], None],
        on_exit: Callable[[], None],
    ) -> None:
        """Starts the process. It dies with the calling thread: the event loop's. Raises OSError."""
        self.returncode: int | None = None
        self.killed_for = ""
        """Why the worker killed the process, or ''."""
        self._loop = loop
        self._on_message = on_message
        self._on_exit = on_exit
        self._frames = FrameReader()
        self._transport: asyncio.WriteTransport | None = None
        self._job_transport: asyncio.WriteTransport | None = None
        self._closed = False
        self._reaped = False
        self._has_reported_end = False
        self._signals = threading.Lock()
        with forks.spawn_lock, contextlib.ExitStack() as always, contextlib.ExitStack() as on_error:
            ours, theirs = socket.socketpair()
            on_error.enter_context(ours)
            always.enter_context(theirs)
            our_jobs, their_jobs = socket.socketpair()
            on_error.enter_context(our_jobs)
            always.enter_context(their_jobs)
            descriptors = (theirs.fileno(), their_jobs.fileno(), dump_fd)
            self._process = subprocess.Popen(  # noqa: S603 -- the same interpreter
                [sys.executable, "-c", _PROGRAM, *map(str, (*descriptors, os.getpid(), *sys.path))],
                stdin=subprocess.DEVNULL,
                stdout=output_fd,
                stderr=2,
                pass_fds=descriptors,
                start_new_session=True,
            )
            self.pid: Final = self._process.pid
            self._reaper = threading.Thread(target=self._reap, name=f"child-{self.pid}", daemon=True)
            try:
                self._reaper.start()
            except RuntimeError as error:
                self._kill_group()
                self._process.wait()
                raise OSError(f"no thread can watch it: {error}") from error
            on_error.pop_all()
        self._ours, self._our_jobs = ours, our_jobs
        self._connecting = loop.create_task(self._connect(begin))

    def send(self, message: ToMainThread | ToListener) -> None:
        """Sends a message to a process that has reported Ready. Does nothing if the process has ended."""
        transport = self._job_transport if isinstance(message, ToMainThread) else self._transport
        if transport is not None and not transport.is_closing():
            transport.write(encode_frame(message))

    def kill(self, why: str) -> None:
        """Kills the process and the programs it started. Callable from any thread."""
        self.killed_for = self.killed_for or why
        with self._signals:
            if not self._reaped:
                self._kill_group()

    def send_signal(self, number: int) -> None:
        """Sends a signal to the process alone, unless it has ended. Callable from any thread."""
        with self._signals, contextlib.suppress(ProcessLookupError):
            if not self._reaped:
                os.kill(self.pid, number)

    def wait(self, within_s: float) -> None:
        """Waits until the process has ended, and closes its sockets."""
        self._reaper.join(within_s)
        self._connecting.cancel()
        (self._transport or self._ours).close()
        (self._job_transport or self._our_jobs).close()

    # asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """The connection is open."""
        self._transport = cast(asyncio.WriteTransport, transport)

    def data_received(self, data: bytes) -> None:
        """Reads messages. Kills the process if it sends anything else."""
        try:
            for body in self._frames.feed(data):
                self._on_message(decode_from_child(body))
        except (BadFrame, msgspec.MsgspecError) as error:
            self.kill(f"it sent an unknown message: {error}")

    def eof_received(self) -> bool:
        """The process closed its end. Returns True to keep this end open until the process has ended."""
        self._connection_ended()
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        """The connection is closed. A write to a process that has died closes it before its last messages are read."""
        if exc is not None:
            with contextlib.suppress(OSError):
                while data := self._ours.recv(READ_BYTES):
                    self.data_received(data)
        self._connection_ended()

    async def _connect(self, begin: Begin) -> None:
        # The child never writes to this socket. Its transport closes itself when the child's end closes.
        self._job_transport, _ = await self._loop.create_unix_connection(asyncio.Protocol, sock=self._our_jobs)
        await self._loop.create_unix_connection(lambda: self, sock=self._ours)
        self.send(begin)

    def _reap(self) -> None:
        # Until the process is reaped, no other process gets its id. So its group can be killed safely.
        with contextlib.suppress(ChildProcessError):
            os.waitid(os.P_PID, self.pid, os.WEXITED | os.WNOWAIT)
        with self._signals:
            self._kill_group()
            returncode = self._process.wait()
            self._reaped = True
        with contextlib.suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(self._died, returncode)

    def _connection_ended(self) -> None:
        if self._closed:
            return
        self._closed = True
        if self.returncode is None:
            self._loop.call_later(
                _LAST_MESSAGES_S, self._kill_without_connection
            )  # most have ended and will be reaped soon
        else:
            self._report_end()

    def _kill_without_connection(self) -> None:
        if self.returncode is None:
            self.kill("it closed its connection to the worker")

    def _kill_group(self) -> None:
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self.pid, signal.SIGKILL)

    def _died(self, returncode: int) -> None:
        self.returncode = returncode
        if self._closed:
            self._report_end()
        else:
            self._loop.call_later(_LAST_MESSAGES_S, self._report_end)

    def _report_end(self) -> None:
        if not self._has_reported_end:
            self._has_reported_end = True
            for transport in filter(None, (self._transport, self._job_transport)):
                transport.close()
            self._on_exit()


NOT_STARTED = "child_not_started"


@dataclass(frozen=True, slots=True)
class Crashed:
    """The child process died while it ran the attempt."""

    failure: Failure


@dataclass(frozen=True, slots=True)
class NotStarted:
    """No child process could be started for the attempt."""

    failure: Failure


End = Ended | Crashed | NotStarted


def what_killed(process: TaskProcess | None, isolation: Isolation) -> Failure:
    """Describes how the process died. `kind` is the signal or the exit status."""
    code = process.returncode if process is not None else None
    why = process.killed_for if process is not None else ""
    if code is None or (why and code == -signal.SIGKILL):
        return Failure("connection_lost", f"the child process was killed: {why}")
    if code >= 0:
        return Failure(f"exit_status_{code}", f"the child process ended with exit status {code}")
    try:
        name = signal.Signals(-code).name
    except ValueError:
        name = f"signal_{-code}"
    hint = ""
    if name == "SIGXCPU" and isolation.cpu_s is not None:
        hint = f": its handler used more than {isolation.cpu_s} s of processor time"
    elif name == "SIGKILL":
        hint = ", by the system when memory ran out, or by another process"
    return Failure(name, f"the child process was killed by {name}{hint}")
