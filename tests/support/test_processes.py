"""Child processes of tests."""

import signal
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.support import Process, reset_ignored_signals


@pytest.fixture
def _ignored_signals() -> Iterator[None]:
    """What a background job under `nohup` starts with."""
    before = {number: signal.signal(number, signal.SIG_IGN) for number in (signal.SIGINT, signal.SIGHUP)}
    yield
    for number, handler in before.items():
        signal.signal(number, handler)


@pytest.mark.usefixtures("_ignored_signals")
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGHUP])
def test_a_child_does_not_inherit_ignored_signals(processes: Callable[..., Process], number: signal.Signals) -> None:
    reset_ignored_signals()

    child = processes([sys.executable, "-c", "import time; print('started'); time.sleep(600)"])
    child.wait_for_output("started")
    child.signal(number)

    assert child.wait() != 0


def test_an_unfinished_line_is_left_out(processes: Callable[..., Process]) -> None:
    child = processes([sys.executable, "-c", "print('whole'); print('half', end='')"])
    child.wait()

    assert child.lines() == ["whole"]


def test_a_forked_module_runs_like_a_new_interpreter(processes: Callable[..., Process], tmp_path: Path) -> None:
    lines = ["import os, sys", "print(__name__, sys.argv[1:], os.environ['WHO'], os.getcwd())", "sys.exit(3)"]
    (tmp_path / "shown.py").write_text("\n".join(lines))

    child = processes([sys.executable, "-m", "shown", "one", "two"], env={"WHO": "ada"}, cwd=tmp_path)

    assert child.wait() == 3
    assert child.output() == f"__main__ ['one', 'two'] ada {tmp_path}\n"


def test_a_forked_process_reports_the_signal_that_ended_it(processes: Callable[..., Process], tmp_path: Path) -> None:
    (tmp_path / "waits.py").write_text("import time\nprint('started')\ntime.sleep(600)\n")
    child = processes([sys.executable, "-m", "waits"], cwd=tmp_path)
    child.wait_for_output("started")

    child.signal(signal.SIGKILL)

    assert child.wait() == -signal.SIGKILL
