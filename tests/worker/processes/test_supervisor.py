"""When a parent restarts a process, when it gives up, and with which status it ends.

The child processes are small programs instead of workers: they report their start and end as a test needs it.
"""

import asyncio
import os
import signal
import sys
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from leaseforge_worker.processes import process, supervisor
from leaseforge_worker.processes.parent_link import BLOCKED, WORKING
from leaseforge_worker.processes.process import ProcessState
from leaseforge_worker.processes.supervisor import ProcessesFailed, ProcessSupervisor
from leaseforge_worker.settings import WorkerSettings
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow

# argv: the descriptor of the parent's socket. `life` counts the starts: the file `lives` grows by a byte at each.
PROGRAM = """
import os, signal, socket, sys
parent = socket.socket(fileno=int(sys.argv[1]))
lives = os.open("lives", os.O_WRONLY | os.O_APPEND | os.O_CREAT)
os.write(lives, b".")
life = os.lseek(lives, 0, os.SEEK_CUR)

def began(drain_s=0):
    parent.sendall(b"%g redis://127.0.0.1:1\\n" % drain_s)

def serve_forever():
    began()
    while True:
        signal.pause()

def serve(status):
    signal.signal(signal.SIGTERM, lambda *_: os._exit(status))
    serve_forever()

"""


@pytest.fixture(autouse=True)
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    """Short pauses: their growth is tested where they are made."""
    monkeypatch.setattr(process, "FIRST_RESTART_DELAY_S", 0.02)
    monkeypatch.setattr(process, "MAX_RESTART_DELAY_S", 0.05)


@pytest.fixture
def parent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[..., ProcessSupervisor]:
    """Makes a parent of processes that run these lines."""
    monkeypatch.chdir(tmp_path)

    def make(lines: str, *, count: int = 1, drain_s: float = 5.0) -> ProcessSupervisor:
        settings = WorkerSettings(processes=count, metrics_address=None, drain_s=drain_s)

        def command(_number: int, descriptor: int) -> list[str]:
            return [sys.executable, "-c", PROGRAM + lines, str(descriptor)]

        return ProcessSupervisor(settings, command, fatal_statuses={7})

    return make


@pytest.fixture
def logs() -> Iterator[list[dict[str, object]]]:
    """What the parent logs."""
    with capture_logs() as captured:
        yield captured  # type: ignore[misc]  # structlog's own type for the same dictionaries


@pytest.fixture
def crashes(monkeypatch):
    """The ends that the parent records for the console."""
    ends = []

    async def record(_supervisor, end):
        ends.append(end)

    monkeypatch.setattr(ProcessSupervisor, "_record_crash", record)
    return ends


def of(logs: list[dict[str, object]], event: str) -> list[dict[str, object]]:
    return [line for line in logs if line["event"] == event]


def lives() -> int:
    """How many processes have been started."""
    return Path("lives").stat().st_size if Path("lives").exists() else 0


async def test_the_others_start_when_the_first_takes_up_work(parent: Callable[..., ProcessSupervisor]) -> None:
    workers = parent("while not os.path.exists('go'): pass\nserve(0)", count=3)
    running = asyncio.create_task(workers.run())
    await eventually(lambda: lives() == 1)
    await asyncio.sleep(0.1)
    assert lives() == 1

    Path("go").touch()

    await eventually(lambda: lives() == 3)
    workers.ask_to_stop()
    assert await running == 0


async def test_a_startup_error_in_the_first_process_stops_the_supervisor(
    parent: Callable[..., ProcessSupervisor],
) -> None:
    with pytest.raises(ProcessesFailed, match="cannot start: see the error above") as failed:
        await parent("sys.exit(7)", count=3).run()

    assert (failed.value.status, lives()) == (7, 1)


async def test_five_failed_starts_stop_the_supervisor(
    parent: Callable[..., ProcessSupervisor], logs: list[dict[str, object]]
) -> None:
    with pytest.raises(ProcessesFailed, match=r"after 5 failed starts .* process 1, was ended by SIGSEGV") as failed:
        await parent("os.kill(os.getpid(), signal.SIGSEGV)", count=3).run()

    assert (failed.value.status, lives()) == (128 + signal.SIGSEGV, 5)
    assert len(of(logs, "process_ended")) == 4


async def test_a_process_that_dies_at_work_is_always_started_again(
    parent: Callable[..., ProcessSupervisor], logs: list[dict[str, object]]
) -> None:
    workers = parent("serve(0) if life > 8 else (began(), os._exit(1))")
    running = asyncio.create_task(workers.run())

    await eventually(lambda: lives() == 9)
    workers.ask_to_stop()

    assert await running == 0
    assert {line["how"] for line in of(logs, "process_ended")} == {"ended with exit code 1"}


async def test_a_failed_restart_does_not_stop_running_processes(
    parent: Callable[..., ProcessSupervisor], logs: list[dict[str, object]]
) -> None:
    workers = parent("serve(0) if life == 1 else sys.exit(7)", count=2)
    running = asyncio.create_task(workers.run())

    await eventually(lambda: lives() >= 9)
    workers.ask_to_stop()

    assert await running in {0, 7}  # 7 if one failed right while all were told to stop
    assert {line["process"] for line in of(logs, "process_ended")} == {2}


async def test_a_process_without_usable_slots_is_replaced_at_once(
    parent: Callable[..., ProcessSupervisor], logs: list[dict[str, object]]
) -> None:
    workers = parent("serve(0) if life > 1 else (began(), os._exit(75))")
    running = asyncio.create_task(workers.run())

    await eventually(lambda: lives() == 2)
    workers.ask_to_stop()

    assert await running == 0
    [ended] = of(logs, "process_ended")
    assert (ended["how"], ended["next_start_in_s"]) == ("ended with exit code 75", 0.0)


async def test_the_status_is_the_worst_of_all(parent: Callable[..., ProcessSupervisor]) -> None:
    workers = parent("serve(0 if life != 2 else 9)", count=3)
    running = asyncio.create_task(workers.run())

    await eventually(lambda: sum(process.has_started for process in workers._processes) == 3)
    workers.ask_to_stop()

    assert await running == 9


async def test_a_process_stopped_during_startup_counts_as_a_clean_exit(
    parent: Callable[..., ProcessSupervisor],
) -> None:
    workers = parent("signal.pause()")
    running = asyncio.create_task(workers.run())
    await eventually(lambda: lives() == 1)

    workers.ask_to_stop()

    assert await running == 0


async def test_a_request_to_stop_reaches_one_that_is_just_being_started(
    parent: Callable[..., ProcessSupervisor],
) -> None:
    workers = parent("serve(0)")
    running = asyncio.create_task(workers.run())
    await asyncio.sleep(0)

    workers.ask_to_stop()

    assert await running == 0


async def test_a_process_that_does_not_exit_is_killed(
    parent: Callable[..., ProcessSupervisor], logs: list[dict[str, object]], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(supervisor, "EXIT_TIMEOUT_S", 0.1)
    workers = parent("signal.signal(signal.SIGTERM, signal.SIG_IGN)\nbegan()\nwhile True: signal.pause()", drain_s=0.1)
    running = asyncio.create_task(workers.run())
    await eventually(lambda: workers._processes[0].has_started)

    workers.ask_to_stop()

    assert await running == 128 + signal.SIGKILL
    assert len(of(logs, "process_killed")) == 1


async def test_a_process_is_killed_only_after_the_drain_time_that_its_tasks_declare(
    parent: Callable[..., ProcessSupervisor], logs: list[dict[str, object]], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(supervisor, "EXIT_TIMEOUT_S", 0)
    workers = parent("signal.signal(signal.SIGTERM, signal.SIG_IGN)\nbegan(0.2)\nwhile True: signal.pause()", drain_s=0)
    running = asyncio.create_task(workers.run())
    await eventually(lambda: workers._processes[0].has_started)

    workers.ask_to_stop()
    await running

    assert [line["after_s"] for line in of(logs, "process_killed")] == [0.2]


async def test_a_second_signal_kills_all(parent: Callable[..., ProcessSupervisor]) -> None:
    workers = parent("signal.signal(signal.SIGTERM, signal.SIG_IGN)\nserve_forever()", count=2)
    running = asyncio.create_task(workers.run())
    await eventually(lambda: sum(process.has_started for process in workers._processes) == 2)

    os.kill(os.getpid(), signal.SIGTERM)
    await eventually(workers._stop.is_set)
    os.kill(os.getpid(), signal.SIGINT)

    assert await running == 128 + signal.SIGINT
    assert [process.pid for process in workers._processes] == [None, None]


async def test_the_parent_is_ready_while_every_process_runs(parent: Callable[..., ProcessSupervisor]) -> None:
    workers = parent("serve(0) if life != 2 or os.path.exists('go') else signal.pause()", count=2)
    running = asyncio.create_task(workers.run())
    await eventually(lambda: {process.state for process in workers._processes} == {"running", "starting"})
    assert not workers.health().accepts_work

    Path("go").touch()
    os.kill(workers._processes[1].pid or 0, signal.SIGKILL)

    await eventually(lambda: workers.health().accepts_work)
    assert [process.state for process in workers._processes] == [ProcessState.RUNNING] * 2
    workers.ask_to_stop()
    assert not workers.health().accepts_work
    assert await running == 0


async def test_a_frozen_process_is_not_ready_and_a_silent_one_is_replaced(parent, logs, crashes, tmp_path, monkeypatch):
    monkeypatch.setattr(supervisor, "TICK_S", 0.01)
    monkeypatch.setattr(supervisor, "BLOCKED_S", 0.0)
    one = parent(f"""
import time
began()
while life > 1 or not os.path.exists("silent"):
    parent.sendall({BLOCKED!r} if life == 1 else {WORKING!r})
    time.sleep(0.005)
signal.pause()
""")
    one._settings = replace(one._settings, lease_s=0.5, stop_timeout_s=0.5)
    run = asyncio.create_task(one.run())

    await eventually(lambda: one._processes[0].is_frozen)
    assert not one.health().accepts_work
    (tmp_path / "silent").touch()
    await eventually(lambda: of(logs, "process_killed") and one.health().accepts_work, within_s=60)
    one.ask_to_stop()
    await run
    assert [end.last_log.partition(":")[0] for end in crashes] == ["process_killed"]


RECYCLES = """
import time
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
if life == 1:
    began()
    parent.sendall(b'\\x03{"busy_slots": 1}\\n')
    while not os.path.exists("end"):
        time.sleep(0.01)
    os._exit(int(open("end").read() or 9))
if os.path.exists("port in use") and not os.path.exists("end"):
    sys.exit(7)
began()
with open("received", "wb", buffering=0) as received:
    while True:
        received.write(parent.recv(100))
"""


def received():
    return Path("received").read_text().splitlines() if Path("received").exists() else []


@pytest.mark.parametrize("status", [76, 9])
async def test_a_replacement_starts_at_once_and_learns_when_its_predecessor_ends(parent, logs, crashes, status):
    workers = parent(RECYCLES)
    running = asyncio.create_task(workers.run())
    await eventually(lambda: set(received()) == {'{"busy_slots": 1}'} and workers.health().accepts_work)

    Path("status").write_text(str(status))
    Path("status").rename("end")

    await eventually(lambda: received()[-1] == "null")
    workers.ask_to_stop()
    assert (await running, lives()) == (0, 2)
    assert [end.status for end in crashes] == ([] if status == 76 else [9])


async def test_a_stop_reaches_the_predecessor(parent):
    workers = parent(RECYCLES)
    running = asyncio.create_task(workers.run())
    await eventually(received)

    workers.ask_to_stop()

    assert await running == 0


async def test_a_replacement_that_cannot_start_beside_its_predecessor_is_tried_again(parent):
    Path("port in use").touch()
    workers = parent(RECYCLES)
    running = asyncio.create_task(workers.run())
    await eventually(lambda: lives() > supervisor.MAX_FAILED_STARTS + 1)

    Path("end").touch()

    await eventually(lambda: received()[-1:] == ["null"])
    workers.ask_to_stop()
    assert await running == 0
