import asyncio
import os
import signal
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from leaseforge_cli.dev.processes import DevProcesses, StopRequests
from leaseforge_cli.exit_codes import CommandFailed, ExitCode
from leaseforge_worker.processes import process
from leaseforge_worker.processes.process import WorkerProcess
from tests.support import eventually

WAIT = "import time; time.sleep(60)"


def child(script: str) -> WorkerProcess:
    """A child that runs a Python script instead of a command."""
    return WorkerProcess(lambda _descriptor: [sys.executable, "-c", script], has_own_session=True)


async def load() -> None:
    """No demo load."""


@asynccontextmanager
async def running(worker: str, said: list[str]) -> AsyncIterator[DevProcesses]:
    """Runs the script as the worker beside an idle server, and stops both."""
    processes = DevProcesses(worker=child(worker), server=child(WAIT), drain_s=0, say=said.append)
    requests = StopRequests()
    task = asyncio.create_task(processes.run(requests, load=load(), background=()))
    await eventually(lambda: processes.worker.pid and processes.server.pid)
    yield processes
    requests.stop.set()
    await task


@pytest.fixture(autouse=True)
def _short_delays(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(process, "FIRST_RESTART_DELAY_S", 0.01)


async def test_a_killed_process_is_restarted_and_reported_until_all_stop() -> None:
    said: list[str] = []
    async with running(WAIT, said) as processes:
        first = processes.worker.pid
        assert first is not None

        os.kill(first, signal.SIGKILL)

        await eventually(lambda: processes.worker.pid not in (None, first))
        assert said == ["worker was ended by SIGKILL; restarting it in 0.0 s"]

    assert (processes.worker.pid, processes.server.pid) == (None, None)
    assert len(said) == 2
    assert said[1].startswith("stopping: ")


@pytest.mark.parametrize("code", [ExitCode.SETTINGS, ExitCode.ADDRESS_IN_USE, ExitCode.TASKS])
async def test_a_permanent_error_of_one_process_stops_both(code: ExitCode) -> None:
    processes = DevProcesses(
        worker=child(f"raise SystemExit({code.value})"), server=child(WAIT), drain_s=0, say=lambda _line: None
    )

    with pytest.raises(CommandFailed) as failed:
        await processes.run(StopRequests(), load=load(), background=())

    assert failed.value.code is code
    assert processes.server.pid is None


async def test_a_process_that_ignores_sigterm_is_killed(tmp_path: Path) -> None:
    ready = tmp_path / "ready"
    stubborn = child(
        "import pathlib, signal, time\nsignal.signal(signal.SIGTERM, signal.SIG_IGN)\n"
        f"pathlib.Path({str(ready)!r}).touch()\ntime.sleep(60)"
    )
    task = asyncio.create_task(stubborn.run_once())
    await eventually(ready.exists)

    assert not await stubborn.stop(timeout_s=0.05)

    assert (await task).status == 128 + signal.SIGKILL
