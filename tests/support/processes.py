"""Child processes of tests and measurements. Their output goes to files."""

import contextlib
import os
import signal
import subprocess
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Self

from tests.support.fork_server import ForkedProcess, ForkServer
from tests.support.waiting import eventually_sync


def reset_ignored_signals() -> None:
    """Give child processes default signal handling.

    Shells ignore SIGINT in background jobs, `nohup` ignores SIGHUP, and children inherit that. They inherit no handler.
    """
    for number in (signal.SIGINT, signal.SIGHUP):
        if signal.getsignal(number) is signal.SIG_IGN:
            signal.signal(number, lambda *_: None)


def read_whole_lines(file: Path) -> list[str]:
    """Leaves out an unfinished last line. A reader can see half of a write that crosses a page of the file."""
    return file.read_text(encoding="utf-8", errors="replace").split("\n")[:-1]


class Process:
    """A child in a session of its own. `env` is added to the test's environment; None as a value removes a name."""

    def __init__(
        self,
        argv: Sequence[str | Path],
        *,
        output_file: Path,
        env: Mapping[str, str | None] | None = None,
        cwd: Path | None = None,
        fork_server: ForkServer | None = None,
    ) -> None:
        environment = os.environ | {"PYTHONUNBUFFERED": "1"}
        for name, value in (env or {}).items():
            if value is None:
                environment.pop(name, None)
            else:
                environment[name] = value
        self.output_file = output_file
        command = [str(part) for part in argv]
        self._child: subprocess.Popen[bytes] | ForkedProcess
        with output_file.open("ab") as output:
            if fork_server is not None and fork_server.can_start(command, environment):
                self._child = fork_server.start(command, environment, cwd, output.fileno())
                return
            self._child = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                cwd=cwd,
                env=environment,
                start_new_session=True,
            )

    @property
    def pid(self) -> int:
        return self._child.pid

    @property
    def returncode(self) -> int | None:
        """None while it runs; minus the signal's number when a signal ended it."""
        return self._child.poll()

    def output(self) -> str:
        """Everything it printed so far, stdout and stderr together."""
        return self.output_file.read_text(encoding="utf-8", errors="replace")

    def lines(self) -> list[str]:
        """The whole lines that it printed so far."""
        return read_whole_lines(self.output_file)

    def wait_for_output(self, text: str, *, within_s: float = 30.0) -> str:
        """Wait until it has printed the text; a child that ends before fails at once with what it said."""

        def printed() -> bool:
            ended = self.returncode is not None  # looked at first: its last words count
            if text in self.output():
                return True
            if ended:
                self.check_running()
            return False

        try:
            eventually_sync(printed, within_s=within_s)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{text!r} not in:\n{self.output()}") from None
        return self.output()

    def check_running(self) -> None:
        """Raise ChildEnded, with everything it said, when it is no longer running."""
        if self.returncode is not None:
            raise ChildEnded(f"ended with {self.returncode}:\n{self.output()}")

    def signal(self, number: signal.Signals) -> None:
        """Send it a signal; a child that is gone is left in peace."""
        if self.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def wait(self, *, within_s: float = 30.0) -> int:
        """Wait for its end and return its exit code."""
        try:
            return self._child.wait(within_s)
        except subprocess.TimeoutExpired:
            raise AssertionError(f"still running after {within_s:g} s:\n{self.output()}") from None

    def end(self, *, within_s: float = 20.0) -> None:
        """SIGTERM, and SIGKILL when that does not help in time."""
        self.signal(signal.SIGTERM)
        try:
            self._child.wait(within_s)
        except subprocess.TimeoutExpired:
            self.signal(signal.SIGKILL)
            self._child.wait(within_s)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.end()


class ChildEnded(Exception):
    """The child process ended while a test was still waiting for something from it."""


StartProcess = Callable[..., Process]
"""A ProcessGroup, or the fixture `processes`."""


class ProcessGroup:
    """Starts child processes that end with the group: `group([sys.executable, "-m", ...], env={...})`.

    With a fork server, Python modules start much faster.
    """

    def __init__(self, folder: Path, fork_server: ForkServer | None = None) -> None:
        self._folder = folder
        self._fork_server = fork_server
        self._ending = ExitStack()
        self._count = 0

    def __call__(
        self, argv: Sequence[str | Path], *, env: Mapping[str, str | None] | None = None, cwd: Path | None = None
    ) -> Process:
        """Starts one process. Its output goes to the folder of the group."""
        self._count += 1
        output_file = self._folder / f"process-{self._count}.log"
        process = Process(argv, output_file=output_file, env=env, cwd=cwd, fork_server=self._fork_server)
        return self._ending.enter_context(process)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._ending.close()
