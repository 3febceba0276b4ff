"""Loops of the standard library in which a task can stop. They have private names, so run this on each Python."""

import ctypes
import io
import os
import queue
import shutil
import subprocess
import threading
from functools import partial
from unittest.mock import Mock

import pytest

from leaseforge.tasks.decorator import task
from leaseforge_worker.runtime import safe_interrupts
from tests.support.waiting import eventually

PIDFD_OPEN = 434
_library = {"__name__": "library", "lock": threading.Lock()}
exec(compile("def locked(call):\n    with lock:\n        call()", "/venv/site-packages/library.py", "exec"), _library)


class Program:
    """A program that prints lines until `end`. The test starts it, so that it knows its process id."""

    def __init__(self, folder):
        self._pid, self._end = folder / "pid", folder / "end"
        script = 'echo $$ > "$0"; until [ -e "$1" ]; do echo line; sleep 0.01; done; rm "$1"'
        self.command = ["sh", "-c", script, str(self._pid), str(self._end)]

    def has_started(self):
        return self._pid.exists() and self._pid.read_text().strip()

    def is_running(self):
        try:
            os.kill(int(self._pid.read_text()), 0)
        except ProcessLookupError:
            return False
        return True

    def has_finished(self):
        """After `end`, returns whether the program has run to its last line."""
        return not self._end.exists()

    def end(self):
        self._end.touch()


@pytest.fixture
def program(tmp_path):
    program = Program(tmp_path)
    yield program
    program.end()


async def time_out(running, function, has_started, *, inside="<lambda>"):
    """Times a task out once it has started and is in the function named `inside`."""
    runner = running(task(name="works", timeout=60)(lambda: function()))
    job = runner.start("works")
    await eventually(lambda: has_started() and f", in {inside}\n" in runner.attempts.format_stack(job))
    for _deadline in ("timeout", "interruption"):
        await runner.expire(job)
    return partial(runner.end, job)


@pytest.mark.parametrize(
    "call",
    [
        partial(subprocess.run, timeout=600),
        partial(subprocess.run, capture_output=True),
        partial(subprocess.call, timeout=600),
        partial(subprocess.check_call, timeout=600),
        partial(subprocess.check_output, timeout=600),
    ],
    ids=["run", "run with output", "call", "check_call", "check_output"],
)
async def test_waiting_for_a_program_is_interrupted_and_kills_it(running, program, call):
    end = await time_out(running, lambda: call(program.command), program.has_started)

    settlement = await end()

    assert (settlement.timed_out, settlement.abandoned, program.is_running()) == (True, False, False)
    assert "subprocess.py" in settlement.traceback


@pytest.fixture
def blocking_waits(monkeypatch):
    """Gives `subprocess` the system call `pidfd_open`, which some builds of Python leave out."""
    monkeypatch.setattr(os, "pidfd_open", partial(ctypes.CDLL(None).syscall, PIDFD_OPEN), raising=False)
    monkeypatch.setattr(subprocess, "_CAN_USE_PIDFD_OPEN", True)


@pytest.mark.linux
@pytest.mark.parametrize("call", [subprocess.run, subprocess.call, subprocess.check_call])
async def test_a_wait_that_blocks_is_interrupted_too(running, program, blocking_waits, call):
    end = await time_out(running, lambda: call(program.command, timeout=600), program.has_started, inside="_wait_pidfd")

    settlement = await end()

    assert (settlement.timed_out, settlement.abandoned, program.is_running()) == (True, False, False)
    assert "subprocess.py" in settlement.traceback


@pytest.mark.linux
async def test_a_program_that_may_not_be_killed_times_out_at_its_end(running, program, blocking_waits, monkeypatch):
    monkeypatch.setattr(subprocess.Popen, "kill", Mock(side_effect=PermissionError))  # as under sudo
    call = partial(subprocess.run, program.command, timeout=600)
    end = await time_out(running, lambda: call(), program.has_started, inside="_wait_pidfd")
    program.end()

    assert ((await end()).timed_out, program.has_finished()) == (True, True)


async def test_copying_a_stream_is_interrupted(running):
    chunks, target = queue.SimpleQueue(), io.BytesIO()

    class Source:
        read = chunks.get  # in C, so that no own code runs

    chunks.put(b"first")
    end = await time_out(running, lambda: shutil.copyfileobj(Source, target), target.getvalue)
    for chunk in (b"second", b"third", b""):
        chunks.put(chunk)

    assert ((await end()).timed_out, b"third" in target.getvalue()) == (True, False)


def under_the_lock_of_a_library(command):
    _library["locked"](partial(subprocess.run, command, timeout=600))


def in_finally(command):
    try:
        pass
    finally:
        subprocess.run(command, timeout=600, check=True)


def bare_wait(command):
    subprocess.Popen(command).wait(600)


@pytest.mark.parametrize("code", [under_the_lock_of_a_library, in_finally, bare_wait])
async def test_other_waits_for_a_program_go_on_to_their_end(running, program, code, monkeypatch):
    monkeypatch.setattr(subprocess, "_CAN_USE_PIDFD_OPEN", False)
    monkeypatch.setattr(subprocess, "_CAN_USE_KQUEUE", False)
    checked, check = [], safe_interrupts._raise_if_safe

    def count_and_check(due, frame, offset):
        check(due, frame, offset)
        checked.append(frame.f_code.co_name == "_wait" and offset)

    monkeypatch.setattr(safe_interrupts, "_raise_if_safe", count_and_check)
    # The program can start before `Popen` returns, and the call of `wait` in own code is a safe point.
    end = await time_out(running, lambda: code(program.command), program.has_started, inside="_wait")
    await eventually(lambda: any(offset and checked.count(offset) > 2 for offset in set(checked)))
    assert program.is_running()
    program.end()

    settlement = await end()

    assert (settlement.timed_out, "subprocess.py" in settlement.traceback) == (True, False)
    assert not _library["lock"].locked()


@pytest.mark.linux
@pytest.mark.parametrize("code", [under_the_lock_of_a_library, in_finally, bare_wait])
async def test_other_waits_that_block_keep_their_program(running, program, blocking_waits, code):
    end = await time_out(running, lambda: code(program.command), program.has_started, inside="_wait_pidfd")
    program.end()

    settlement = await end()

    assert (settlement.timed_out, program.has_finished()) == (True, True)
