"""Runs a Redis-compatible server as a subprocess, for `leaseforge dev` and for tests."""

import contextlib
import fcntl
import hashlib
import os
import re
import signal
import socket
import subprocess
import tempfile
import threading
import time
from collections.abc import Mapping
from pathlib import Path
from typing import IO, Self
from urllib.parse import quote

from leaseforge.features.embedded.binary import MADE_BY, EmbeddedServerError, ServerBinary, choose_binary

# The limit is 104 to 108 bytes, depending on the operating system.
MAX_SOCKET_PATH_BYTES = 100
LOG_BYTES_KEPT = 1024 * 1024


_ALLOCATOR = {"GLIBC_TUNABLES": "glibc.malloc.tcache_count=1000"}
"""The bundled server uses the allocator of the C library. A larger cache makes scripts a third to a half faster."""


class EmbeddedServer:
    """A server process and its data folder.

    A `durable` server writes an append-only file, so that a killed process loses no data. A power failure loses what
    the operating system has not yet put on the disk. Other servers store nothing.

    With `port`, the server listens on the loopback interface, otherwise on a Unix socket that only its owner can open.
    """

    def __init__(
        self,
        data_dir: Path,
        *,
        port: int | None = None,
        durable: bool = True,
        binary: ServerBinary | None = None,
        config: Mapping[str, str] | None = None,
    ) -> None:
        self.data_dir = data_dir.resolve()
        self.port = port
        self.durable = durable
        self.binary = binary
        self.config = dict(config or {})
        self.is_reused = False
        # `start` and `stop` can be called from two threads, for example when a program is stopped during a restart.
        self._changing = threading.RLock()
        self._process: subprocess.Popen[bytes] | None = None
        self._ownership: IO[str] | None = None
        self._socket_path = _socket_path(self.data_dir) if port is None else None

    @property
    def url(self) -> str:
        """The URL for clients."""
        if self._socket_path is not None:
            return f"unix://{quote(str(self._socket_path))}?db=0"
        return f"redis://127.0.0.1:{self.port}/0"

    @property
    def log_file(self) -> Path:
        """The file with the output of the server."""
        return self.data_dir / "redis.log"

    @property
    def pid(self) -> int | None:
        """The process id of the running server, or None if it does not answer."""
        match = re.search(rb"process_id:(\d+)", self._send_command(b"INFO server") or b"")
        return int(match[1]) if match else None

    def start(self, *, within_s: float = 120.0) -> Self:
        """Starts the server and waits until it answers. Uses a server that already runs on this folder's socket.

        Can be called again after the process died. The default timeout allows for loading a large append-only file.
        Raises EmbeddedServerError.
        """
        with self._changing:
            self.data_dir.mkdir(parents=True, exist_ok=True, mode=0o700)
            self._take_ownership()
            try:
                self.is_reused = self._accepts_connections()
                if not self.is_reused:
                    self._launch()
                elif self.port is not None:
                    raise EmbeddedServerError(f"port {self.port} is in use")
                self._wait_until_up(within_s)
            except BaseException:
                self.stop()
                raise
        return self

    def is_up(self) -> bool:
        """Returns whether the server answers commands. It does not while it loads its data."""
        return self._send_command(b"PING") == b"+PONG\r\n"

    def has_died(self) -> bool:
        """Returns whether the server process ended."""
        if self._process is not None:
            return self._process.poll() is not None
        return not self._accepts_connections()

    def stop(self, *, within_s: float = 30.0) -> None:
        """Stops the server with SIGTERM, so that it writes its data. Does not stop a server of another program."""
        with self._changing:
            if self._ownership is None:
                return
            try:
                if self._process is not None:
                    pid: int | None = self._process.pid
                else:
                    # Only this folder's server can answer on its socket. On a port, it can be any server.
                    pid = self.pid if self._socket_path is not None else None
                if pid is not None and not self.has_died():
                    with contextlib.suppress(ProcessLookupError):
                        os.kill(pid, signal.SIGTERM)
                    self._wait_until_gone(pid, within_s)
            finally:
                self._process = None
                self._ownership.close()
                self._ownership = None

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _launch(self) -> None:
        if self._ownership is None:
            raise EmbeddedServerError(f"another program starts or stops the server of {self.data_dir}: try again")
        binary = self.binary or choose_binary(self.data_dir)
        if self.durable:
            (self.data_dir / MADE_BY).write_text(f"{binary}\n", encoding="utf-8")
        if self._socket_path is not None:
            self._socket_path.unlink(missing_ok=True)
        if self.log_file.exists() and self.log_file.stat().st_size > LOG_BYTES_KEPT:
            self.log_file.replace(self.log_file.with_suffix(".log.1"))
        with self.log_file.open("ab") as log:
            self._process = subprocess.Popen(  # noqa: S603 - a program we located, with our own arguments
                [str(binary.path), *self._arguments()],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                cwd=self.data_dir,
                start_new_session=True,
                env={**_ALLOCATOR, **os.environ},
            )

    def _wait_until_up(self, within_s: float) -> None:
        deadline = time.monotonic() + within_s
        while not self.is_up():
            if self.has_died():
                raise EmbeddedServerError(f"the server failed to start: {self._last_log_line()} (see {self.log_file})")
            if time.monotonic() > deadline:
                raise EmbeddedServerError(f"the server did not answer within {within_s:.0f} s: see {self.log_file}")
            time.sleep(0.02)

    def _arguments(self) -> list[str]:
        """Returns the command line options of the server."""
        options = {
            "dir": str(self.data_dir),
            "appendonly": "yes" if self.durable else "no",
            "save": "",
            "maxmemory-policy": "noeviction",
            "port": str(self.port or 0),
        }
        if self.durable:
            # `everysec` can answer before it writes, so a kill would lose data. `always` is slow on many laptops.
            options["appendfsync"] = "no"
        if self._socket_path is not None:
            options |= {"unixsocket": str(self._socket_path), "unixsocketperm": "700"}
        else:
            options["bind"] = "127.0.0.1"
        return [part for name, value in (options | self.config).items() for part in (f"--{name}", value)]

    def _take_ownership(self) -> None:
        """Locks the data folder. Only the program with the lock may stop the server.

        The operating system releases the lock when the program ends, so that the next one can take over its server.
        """
        if self._ownership is not None:
            return
        lock = (self.data_dir / "owner.lock").open("a+", encoding="utf-8")
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            lock.close()
        else:
            self._ownership = lock

    def _connect(self) -> socket.socket:
        if self._socket_path is not None:
            connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
            connection.settimeout(1.0)
            try:
                connection.connect(str(self._socket_path))
            except OSError:
                connection.close()
                raise
            return connection
        return socket.create_connection(("127.0.0.1", self.port or 0), timeout=1.0)

    def _accepts_connections(self) -> bool:
        try:
            self._connect().close()
        except OSError:
            return False
        return True

    def _send_command(self, command: bytes) -> bytes | None:
        """Returns the raw reply to a command, or None if the server does not answer."""
        try:
            with self._connect() as connection:
                connection.sendall(command + b"\r\n")
                return connection.recv(65536)
        except OSError:
            return None

    def _wait_until_gone(self, pid: int, within_s: float) -> None:
        deadline = time.monotonic() + within_s
        while not self.has_died():
            if time.monotonic() > deadline:
                raise EmbeddedServerError(
                    f"the server (pid {pid}) did not stop within {within_s:.0f} s: see {self.log_file}"
                )
            time.sleep(0.02)

    def _last_log_line(self) -> str:
        lines = self.log_file.read_text(encoding="utf-8", errors="replace").strip().splitlines()
        return lines[-1] if lines else "no output"


def _socket_path(data_dir: Path) -> Path:
    """Returns the socket's path: in the data folder, or in a private folder with a shorter path if it is too long."""
    inside = data_dir / "redis.sock"
    if len(os.fsencode(inside)) <= MAX_SOCKET_PATH_BYTES:
        return inside
    digest = hashlib.sha256(os.fsencode(data_dir)).hexdigest()[:16]
    short = Path(os.environ.get("XDG_RUNTIME_DIR") or tempfile.gettempdir()) / f"leaseforge-{os.getuid()}-{digest}"
    short.mkdir(mode=0o700, exist_ok=True)
    status = short.lstat()
    if short.is_symlink() or status.st_uid != os.getuid() or status.st_mode & 0o077:
        raise EmbeddedServerError(
            f"{short} is not a private folder of this user: remove it, or use a shorter path than {data_dir}"
        )
    return short / "redis.sock"
