"""One child process, as its parent sees it."""

import asyncio
import re
import signal
import socket
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import StrEnum

from leaseforge.common.redis_url import Secret
from leaseforge.common.retry_delays import RetryDelays
from leaseforge.features.workers.crashes import MAX_LOG_BYTES
from leaseforge_worker.loops.watchdog import BLOCKED_S
from leaseforge_worker.processes.parent_link import BLOCKED, RECYCLING, WORKING
from leaseforge_worker.processes.signals import signal_child

FIRST_RESTART_DELAY_S = 0.5
MAX_RESTART_DELAY_S = 10.0
STABLE_AFTER_S = 30.0
"""After a process ran this long, the restart delay begins at its first value again."""
_LAST_MESSAGE_TIMEOUT_S = 1.0
_RECYCLING_LINE = re.compile(RECYCLING + rb"(.*)\n")


class ProcessState(StrEnum):
    """The state of a child process."""

    STARTING = "starting"
    """It runs, but does not claim jobs yet."""
    RUNNING = "running"
    WAITING = "waiting"
    """It does not run and will be started: for the first time, or again after a crash."""
    STOPPED = "stopped"
    """It exited as asked and is not started again."""


@dataclass(frozen=True, slots=True)
class ProcessExit:
    """The end of a process.

    `status` is the exit status as a shell reports it: 128 + the signal's number if a signal ended the process.
    `pid` is None if the process could not be started.
    """

    pid: int | None
    status: int
    has_started: bool
    """True if it claimed jobs before it ended."""
    lifetime_s: float
    last_log: str = ""
    redis_url: str = ""
    """The Redis that it used. Its tasks can choose one, and the parent does not import them."""

    @property
    def description(self) -> str:
        """The exit status in words, for the log."""
        if self.status <= 128:
            return f"ended with exit code {self.status}"
        try:
            return f"was ended by {signal.Signals(self.status - 128).name}"
        except ValueError:
            return f"ended with exit code {self.status}"


def restart_delays() -> RetryDelays:
    """Returns the delays between restarts of a process that keeps crashing."""
    return RetryDelays(first_s=FIRST_RESTART_DELAY_S, longest_s=MAX_RESTART_DELAY_S)


class WorkerProcess:
    """Starts one child process, as often as needed, and sends it signals.

    `command` returns the command line for the descriptor of the child's socket (see ParentChannel). The child writes to
    the parent's stdout and stderr. `on_started` is called each time a worker starts to claim jobs.
    `on_recycling` gets each report of a recycled worker.
    A child with its own session does not get the signal of Ctrl-C in a terminal.
    """

    def __init__(
        self,
        command: Callable[[int], Sequence[str]],
        *,
        number: int = 1,
        environment: Mapping[str, str] | None = None,
        has_own_session: bool = False,
        on_started: Callable[[], None] = lambda: None,
        on_recycling: Callable[[bytes], None] = lambda _report: None,
    ) -> None:
        self.number = number
        self.starts = 0
        self.has_started = False
        """True if the current process claims jobs."""
        self.drain_s = 0.0
        """The drain time that it has reported. Its tasks may declare one, and the parent does not load them."""
        self.is_stopped = False
        """True if the process will not be started again."""
        self.silent_s = 0.0
        """Time since its last heartbeat. The caller counts it up."""
        self._is_blocked = False
        self._redis_url = ""
        self._command = command
        self._environment = environment
        self._has_own_session = has_own_session
        self._on_started = on_started
        self._on_recycling = on_recycling
        self._predecessor = b""
        self._writer: asyncio.StreamWriter | None = None
        self._log_tail = bytearray()
        self._delays = restart_delays()
        self._process: asyncio.subprocess.Process | None = None
        self._ending: asyncio.subprocess.Process | None = None
        self._last_signal: signal.Signals | None = None

    @property
    def pid(self) -> int | None:
        """The process id, or None if the process does not run."""
        return self._process.pid if self._process is not None and self._process.returncode is None else None

    @property
    def is_stopping(self) -> bool:
        """True after `drain`, `stop` or `kill`. The process is then not to be started again."""
        return self._last_signal is not None

    @property
    def is_frozen(self) -> bool:
        """True if its event loop is blocked, or if the whole process stands still. Callable from any thread."""
        return self.state is ProcessState.RUNNING and (self._is_blocked or self.silent_s >= BLOCKED_S)

    @property
    def state(self) -> ProcessState:
        """The current state. Callable from any thread."""
        if self.pid is None:
            return ProcessState.STOPPED if self.is_stopped else ProcessState.WAITING
        return ProcessState.RUNNING if self.has_started else ProcessState.STARTING

    async def run_once(self) -> ProcessExit:
        """Starts the process and waits until it ends. Raises OSError if the system cannot start it."""
        self.has_started = self._is_blocked = False
        self.silent_s = 0.0
        started_at = time.monotonic()
        self._log_tail.clear()
        parent_socket, child_socket = socket.socketpair()
        parent_socket.sendall(self._predecessor)
        with child_socket:
            try:
                self._process = await asyncio.create_subprocess_exec(
                    *self._command(child_socket.fileno()),
                    pass_fds=(child_socket.fileno(),),
                    env=self._environment,
                    start_new_session=self._has_own_session,
                )
            except BaseException:
                parent_socket.close()
                raise
        self.starts += 1
        if self._last_signal is not None:  # it was sent while the process was being started
            self._signal(self._last_signal)
        reader, writer = await asyncio.open_connection(sock=parent_socket)
        self._writer = writer
        writer.write(self._predecessor)  # it may have changed during the start
        listening = asyncio.create_task(self._listen(reader))
        try:
            code = await self._process.wait()
            # The process may have reported its start just before it died.
            await asyncio.wait((listening,), timeout=_LAST_MESSAGE_TIMEOUT_S)
        finally:
            listening.cancel()
            writer.close()
        status = code if code >= 0 else 128 - code
        lifetime_s, last_log = time.monotonic() - started_at, self._log_tail.decode(errors="replace")
        return ProcessExit(self._process.pid, status, self.has_started, lifetime_s, last_log, self._redis_url)

    def send_predecessor(self, report: bytes) -> None:
        """Passes on a report of the process that this one replaces. Each later start gets the last report."""
        self._predecessor = report + b"\n"
        if self._writer is not None and not self._writer.is_closing():
            self._writer.write(self._predecessor)

    def restart_delay_s(self, end: ProcessExit) -> float:
        """Returns the delay before the next start. It grows while the process keeps ending soon."""
        if end.lifetime_s > STABLE_AFTER_S:
            self._delays.reset()
        return self._delays.next_s()

    def drain(self) -> None:
        """Asks the process to finish its jobs and exit. Also works while it is being started, and twice."""
        self._signal(signal.SIGTERM)

    async def stop(self, *, timeout_s: float) -> bool:
        """Drains the process and waits for its exit. Returns False if it was killed after the timeout."""
        self._last_signal = signal.SIGTERM
        return await self.end_current_run(timeout_s=timeout_s)

    async def end_current_run(self, *, timeout_s: float) -> bool:
        """Like `stop`, but the process may be started again."""
        process = self._process
        if process is None:
            return True
        if process is not self._ending:  # a second signal would cut its drain short
            self._ending = process
            signal_child(process, signal.SIGTERM)
        try:
            await asyncio.wait_for(process.wait(), timeout_s)
        except TimeoutError:
            signal_child(process, signal.SIGKILL)
            await process.wait()
            return False
        return True

    def kill_current_run(self, log_line: str) -> None:
        """Like `kill`, but the process may be started again. `log_line` becomes the end of its last log."""
        if self._process is not None:
            self._log_tail += f"{log_line}\n".encode()
            signal_child(self._process, signal.SIGKILL)

    def kill(self) -> None:
        """Kills the process."""
        self._signal(signal.SIGKILL)

    def _signal(self, number: signal.Signals) -> None:
        self._last_signal = number
        if self._process is not None:
            signal_child(self._process, number)

    async def _listen(self, reader: asyncio.StreamReader) -> None:
        """Waits for the start, then reads heartbeats and reports, and keeps the end of the child's log."""
        tail = self._log_tail
        with suppress(OSError):
            if start := await reader.readline():
                drain_s, _, redis_url = start.decode().strip().partition(" ")
                self.has_started, self.drain_s, self._redis_url = True, float(drain_s), Secret(redis_url)
                self._on_started()
            while chunk := await reader.read(65_536):
                self.silent_s = 0.0
                if WORKING in chunk or BLOCKED in chunk:
                    self._is_blocked = chunk.rfind(BLOCKED) > chunk.rfind(WORKING)
                tail += chunk.translate(None, WORKING + BLOCKED)
                while line := _RECYCLING_LINE.search(tail):
                    self._on_recycling(bytes(line[1]))
                    del tail[line.start() : line.end()]
                del tail[:-MAX_LOG_BYTES]
