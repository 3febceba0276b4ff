"""A worker process's connection to the parent that started it."""

import contextlib
import faulthandler
import os
import socket
import threading
from collections.abc import Callable

import msgspec

from leaseforge.observability.logging import warning_listeners
from leaseforge_worker.running.recycling import Predecessor

WORKING = b"\x01"
BLOCKED = b"\x02"
"""The heartbeats of a child: its event loop works, or is blocked."""
RECYCLING = b"\x03"
"""Starts a line with the Predecessor of a recycled child, as JSON. The parent passes the JSON to the replacement."""
NO_PREDECESSOR = b"null"

_decode_predecessor = msgspec.json.Decoder(Predecessor | None).decode


class ParentChannel:
    """The child's end of a socket pair with its parent process.

    The child sends a line with its drain time and its Redis URL when it starts to claim jobs, then a heartbeat each
    second. The parent sends only lines about the child's predecessor.

    When the parent exits or is killed, the socket closes: the worker then drains and exits.
    A process that still loads its tasks exits at once.
    """

    def __init__(self, descriptor: int) -> None:
        """Takes over an inherited file descriptor. Raises OSError if it is not a socket."""
        self._socket = socket.socket(fileno=descriptor)
        self._socket.set_inheritable(False)  # a program that a handler starts must not keep the connection open
        self._lock = threading.Lock()
        self._stop: Callable[[], None] | None = None
        self._sends_stack = False
        self._unread = b""
        self._predecessor: Predecessor | None = None
        self._on_predecessor: Callable[[Predecessor | None], None] = lambda _predecessor: None
        self.is_closed = False
        """True if the parent has exited."""
        with contextlib.suppress(OSError):  # the first line is there before the process starts
            self._receive(socket.MSG_DONTWAIT)
        threading.Thread(target=self._wait_for_parent_exit, name="parent", daemon=True).start()

    def stop_on_exit(self, stop: Callable[[], None]) -> None:
        """Calls `stop` when the parent exits, or now if it has already exited."""
        with self._lock:
            self._stop = stop
        if self.is_closed:
            stop()

    def report_started(self, redis_url: str, drain_s: float) -> None:
        """Tells the parent that this worker claims jobs. Then sends it warnings, errors and the stack of a crash."""
        with contextlib.suppress(OSError):  # the parent has exited: the other thread notices that
            self._socket.sendall(f"{drain_s} {redis_url.strip()}\n".encode())
        with self._lock:
            if not self.is_closed and not faulthandler.is_enabled():
                # The C stack would push the Python stack out of the report, which has a size limit.
                faulthandler.enable(self._socket.fileno(), all_threads=False, c_stack=False)
                self._sends_stack = True
        warning_listeners.append(self._send_line)

    def beat(self, is_working: bool) -> None:
        """Tells the parent that this process is alive, and whether its event loop works."""
        self._send(WORKING if is_working else BLOCKED)

    def report_jobs(self, jobs: Predecessor) -> None:
        """Tells the parent which jobs this recycled process still runs. The first call starts the replacement."""
        self._send(RECYCLING + msgspec.json.encode(jobs) + b"\n")

    def watch_predecessor(self, listener: Callable[[Predecessor | None], None]) -> None:
        """Calls `listener` now, and from another thread after each change. None: there is no predecessor."""
        with self._lock:
            self._on_predecessor = listener
            listener(self._predecessor)

    def _receive(self, flags: int = 0) -> bool:
        """Reads from the parent. Returns False if it has exited."""
        data = self._socket.recv(4096, flags)
        *lines, self._unread = (self._unread + data).split(b"\n")
        with self._lock:
            for line in lines:
                self._predecessor = _decode_predecessor(line)
                self._on_predecessor(self._predecessor)
        return bool(data)

    def _send_line(self, line: str) -> None:
        self._send(f"{line}\n".encode(errors="replace").translate(None, WORKING + BLOCKED + RECYCLING))

    def _send(self, data: bytes) -> None:
        with contextlib.suppress(OSError):  # a parent that does not read must not block the worker
            self._socket.send(data, socket.MSG_DONTWAIT)

    def _wait_for_parent_exit(self) -> None:
        with contextlib.suppress(OSError):
            while self._receive():
                pass
        with self._lock:
            if self._sends_stack:
                faulthandler.disable()  # the descriptor may be reused
            self._socket.close()
            self.is_closed = True
            stop = self._stop
        if stop is None:
            os._exit(0)
        stop()
