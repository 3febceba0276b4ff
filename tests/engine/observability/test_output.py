"""A process that logs into a pipe whose reader is stalled, slow or gone."""

import json
import os
import signal
import socket
import subprocess
import sys
import textwrap
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest

pytestmark = pytest.mark.slow

START = """
import os, sys, threading, structlog
from leaseforge.observability import output
from leaseforge.observability.logging import configure_logging
configure_logging("info")
log = structlog.get_logger()

def log_many(count, size=1000):
    for number in range(count):
        log.info("line", number=number, text="x " * (size // 2))

def stall():
    output.STALL_S = 0.2
    log_many(1000)
    output.STALL_S = 60
    print("went on", file=sys.stderr, flush=True)
"""
SYSTEMS = {
    "this system": "",
    "older Linux": "output._NO_WAIT <<= 27",  # an unknown flag, which the kernel refuses in the same way
    "conda's Python": "output._NO_WAIT = 0",
    "only blocking writes": "output._NO_WAIT = 0; output._reopen_pipe = lambda: None",
}
Run = Callable[[str], subprocess.Popen[bytes]]


@pytest.fixture(params=["this system", "conda's Python", "only blocking writes"])
def run(request: pytest.FixtureRequest) -> Iterator[Run]:
    def start(code: str) -> subprocess.Popen[bytes]:
        command = [sys.executable, "-c", "\n".join([START, SYSTEMS[request.param], textwrap.dedent(code)])]
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        child = stack.enter_context(subprocess.Popen(command, env=os.environ | {"PYTHONUNBUFFERED": ""}, **pipes))
        stack.callback(child.kill)
        return child

    with ExitStack() as stack:
        yield start


def test_lines_are_dropped_during_a_stall_and_counted_when_it_ends(run: Run) -> None:
    child = run("stall(); input(); log.info('later')")
    assert child.stderr.readline() == b"went on\n"

    numbers = []
    while (line := json.loads(child.stdout.readline()))["event"] == "line":
        numbers.append(line["number"])

    assert numbers == list(range(len(numbers)))
    assert (line["event"], line["level"], line["lines"]) == ("log_lines_dropped", "warning", 1000 - len(numbers))
    assert json.loads(child.communicate(b"\n", timeout=30)[0])["event"] == "later"


def test_a_process_exits_during_a_stall(run: Run) -> None:
    assert run("stall()").wait(30) == 0


def test_a_blocked_print_blocks_no_line(run: Run) -> None:
    child = run("""
        import select
        threading.Thread(target=print, args=("x" * 1_000_000,), daemon=True).start()
        while select.select((), (1,), (), 0)[1]:
            pass
        stall()
        os._exit(0)
    """)

    assert child.wait(30) == 0


def test_a_slow_reader_loses_nothing(run: Run) -> None:
    child = run("log_many(300); log_many(2, size=200_000)")

    received = b"".join(iter(lambda: os.read(child.stdout.fileno(), 10), b""))

    assert [json.loads(line)["number"] for line in received.splitlines()] == [*range(300), 0, 1]


LOG_IN_THREADS = """
for size in (10, 10, 1000, 1000, 100_000):
    threading.Thread(target=log_many, args=(min(500, 2_000_000 // size), size)).start()
"""


def test_long_and_short_lines_of_several_threads_do_not_mix_in_a_full_pipe(run: Run) -> None:
    child = run(LOG_IN_THREADS)

    received = b"".join(iter(lambda: os.read(child.stdout.fileno(), 500), b""))

    assert [json.loads(line)["event"] for line in received.splitlines()] == ["line"] * 2020


def test_lines_of_several_threads_do_not_mix_in_a_file(tmp_path) -> None:
    with (tmp_path / "log").open("w") as file:
        subprocess.run([sys.executable, "-c", START + LOG_IN_THREADS], stdout=file, check=True)

    assert [json.loads(line)["event"] for line in (tmp_path / "log").read_text().splitlines()] == ["line"] * 2020


FILL_THE_DISK = """
import resource
limits = resource.getrlimit(resource.RLIMIT_FSIZE)
resource.setrlimit(resource.RLIMIT_FSIZE, (1500, limits[1]))
log_many(3)
resource.setrlimit(resource.RLIMIT_FSIZE, limits)
log_many(1)
"""


@pytest.mark.parametrize(
    ("code", "encoding"),
    [(FILL_THE_DISK, "utf-8"), ("log_many(3); log_many(1)", "utf-8-sig")],
    ids=["a disk that is full for a moment", "a byte order mark"],
)
def test_a_file_gets_whole_lines(tmp_path, code: str, encoding: str) -> None:
    env = os.environ | {"PYTHONUNBUFFERED": "", "PYTHONIOENCODING": encoding}
    with (tmp_path / "log").open("w") as file:
        subprocess.run([sys.executable, "-c", START + code], stdout=file, env=env, check=True)

    assert [json.loads(line)["number"] for line in (tmp_path / "log").read_text(encoding).splitlines()] == [0, 1, 2, 0]


@pytest.mark.linux
@pytest.mark.parametrize("run", ["conda's Python"], indirect=True)
def test_a_long_line_waits_for_a_short_one_that_is_under_way(run: Run) -> None:
    child = run("""
        import time
        log_many(1)
        write, is_under_way = os.write, threading.Event()

        def write_late(*arguments):
            os.write = write
            is_under_way.set()
            time.sleep(0.2)
            return write(*arguments)

        os.write, output._WAITS_FOR_WRITERS = write_late, 60_000
        threading.Thread(target=log.info, args=("short",)).start()
        is_under_way.wait()
        log.info("long", text="x " * 5000)
    """)

    events = [json.loads(line)["event"] for line in child.communicate(timeout=30)[0].splitlines()]
    assert events == ["line", "short", "long"]


@pytest.mark.linux
@pytest.mark.parametrize("system", ["this system", "older Linux", "conda's Python"])
def test_a_slow_reader_of_a_socket_counts_as_progress(system: str) -> None:
    ours, theirs = socket.socketpair()
    # A default timeout makes Python's sockets non-blocking, which would break `print`.
    program = "import socket; socket.setdefaulttimeout(5); log_many(1000); assert os.get_blocking(1)"
    code = "\n".join([START, SYSTEMS[system], program])
    with ours, theirs, subprocess.Popen([sys.executable, "-c", code], stdout=theirs) as child:
        theirs.close()
        received = ours.recv(2000)
        for _ in range(25):  # 20 KB a second, for longer than a stall lasts
            time.sleep(0.1)
            received += ours.recv(2000)
        received += b"".join(iter(lambda: ours.recv(65_536), b""))

    assert (child.returncode, received.count(b'"line"')) == (0, 1000)


@pytest.mark.parametrize("run", ["only blocking writes"], indirect=True)
def test_a_process_that_gets_no_thread_still_logs(run: Run) -> None:
    child = run("""
        from unittest.mock import Mock
        threading.Thread.start = Mock(side_effect=RuntimeError("can't start new thread"))
        log_many(20)
    """)

    assert child.communicate(timeout=30)[0].count(b'"line"') == 20


def test_a_late_thread_is_no_stall(run: Run) -> None:
    child = run("output.STALL_S = 0; log_many(20, size=10)")

    assert child.communicate(timeout=30)[0].count(b'"line"') == 20


def test_prints_and_lines_keep_their_order_in_a_fork_and_up_to_a_crash(run: Run) -> None:
    child = run("""
        write = output.standard_output.write_line
        print("1"); write("2")
        if os.fork() == 0:
            write("3"); print("4"); os._exit(0)
        os.wait()
        print("5"); write("6")
        os.kill(os.getpid(), 9)
    """)

    assert child.communicate(timeout=30)[0].split() == [b"1", b"2", b"3", b"4", b"5", b"6"]
    assert child.returncode == -signal.SIGKILL


@pytest.mark.linux
@pytest.mark.parametrize("run", ["this system", "older Linux", "conda's Python"], indirect=True)
def test_a_pipe_with_room_needs_no_thread(run: Run) -> None:
    child = run("log_many(1); output.BlockingWriter.write = None; log_many(5)")

    assert child.communicate(timeout=30)[0].count(b'"line"') == 6


def test_prints_to_a_file_stay_buffered_until_the_next_line(tmp_path) -> None:
    code = "print('first'); log.info('second', size_before=os.fstat(1).st_size)"
    with (tmp_path / "log").open("w") as file:
        env = os.environ | {"PYTHONUNBUFFERED": ""}
        subprocess.run([sys.executable, "-c", START + code], stdout=file, env=env, check=True)

    first, second = (tmp_path / "log").read_text().splitlines()
    assert (first, json.loads(second)["size_before"]) == ("first", 0)


def test_lines_follow_a_redirected_descriptor(run: Run) -> None:
    child = run("log_many(2); os.dup2(2, 1); log_many(3)")

    assert [stream.count(b'"line"') for stream in child.communicate(timeout=30)] == [2, 3]


def test_a_process_goes_on_after_its_reader_has_exited(run: Run) -> None:
    child = run("input(); log_many(100)")
    child.stdout.close()

    assert child.communicate(b"\n", timeout=30)[1] == b""
    assert child.returncode == 0


@pytest.mark.parametrize(
    "code",
    [
        "print('short')",
        "print('long' * 10_000)",
        "print('no end', end='')",
        "log.info('draining'); import subprocess; subprocess.run('echo', check=True)",
    ],
)
@pytest.mark.parametrize("run", ["this system"], indirect=True)
def test_print_works_after_the_reader_has_exited(run: Run, code: str) -> None:
    child = run(f"log_many(2); print('started', file=sys.stderr); input(); {code}")
    child.stderr.readline()
    child.stdout.close()

    assert child.communicate(b"\n", timeout=30)[1] == b""
    assert child.returncode == 0


@pytest.mark.parametrize("platform", sorted({sys.platform, "darwin"}))
@pytest.mark.parametrize("run", ["this system"], indirect=True)
def test_the_next_reader_of_a_named_pipe_gets_lines_and_prints(run: Run, tmp_path, platform: str) -> None:
    os.mkfifo(tmp_path / "pipe")
    child = run(f"""
        sys.platform, path = {platform!r}, {str(tmp_path / "pipe")!r}
        reader = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
        os.dup2(os.open(path, os.O_WRONLY), 1)
        os.close(reader)
        log.info("unread")
        reader = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
        output.standard_output.write_line("line"); print("print")
        os.write(2, os.read(reader, 1000))
    """)

    assert child.communicate(timeout=30)[1] == b"line\nprint\n"


@pytest.mark.parametrize("run", ["this system"], indirect=True)
def test_print_works_if_another_thread_notices_the_exited_reader_first(run: Run) -> None:
    child = run("""
        is_named_pipe = output._is_named_pipe

        def check_late():
            output._is_named_pipe = is_named_pipe
            print("from the other thread")
            return is_named_pipe()

        output._is_named_pipe = check_late
        input(); print("from a task")
    """)
    child.stdout.close()

    assert child.communicate(b"\n", timeout=30)[1] == b""


LOG_AT_EXIT = """
import gc

class Leftover:
    def __del__(self):
        assert sys.is_finalizing()
        for _ in range(1000):
            output.standard_output.write_line("last " + "x" * 5000)

log_many(1)
gc.set_threshold(0)
leftover = Leftover()
leftover.cycle = leftover
del leftover
"""


def test_lines_that_are_logged_while_python_exits_arrive(run: Run) -> None:
    child = run(LOG_AT_EXIT + "output.STALL_S = 60")

    assert child.communicate(timeout=30)[0].count(b"last ") == 1000
    assert child.returncode == 0


def test_an_exiting_process_waits_only_once_for_a_stalled_reader(run: Run) -> None:
    child = run(LOG_AT_EXIT + "output.STALL_S = 0.2")

    assert (child.wait(30), child.stderr.read()) == (0, b"")


@pytest.mark.parametrize("run", ["only blocking writes"], indirect=True)
def test_a_finalizer_that_logs_in_the_writing_thread_does_not_freeze_the_process(run: Run) -> None:
    child = run("""
        write, is_written = os.write, threading.Event()

        def finalize_and_write(*arguments):
            os.write = write
            log.info("finalizer")
            written = write(*arguments)
            is_written.set()
            return written

        output.STALL_S, output._RETRY_S, os.write = 0, 0.01, finalize_and_write
        log.info("first")
        is_written.wait()
        output.STALL_S = 60
        log.info("later")
    """)

    events = [json.loads(line)["event"] for line in child.communicate(timeout=30)[0].splitlines()]
    assert events == ["first", "log_lines_dropped", "later"]


@pytest.mark.parametrize("run", ["only blocking writes"], indirect=True)
def test_a_finalizer_can_wait_for_the_caller_at_any_line_of_the_writing_thread(run: Run) -> None:
    child = run("""
        lock, seen = threading.Lock(), set()

        def stop_at_new_line(frame, event, _):
            place = (frame.f_code, frame.f_lineno)
            if lock.locked() and place not in seen:
                seen.add(place)
                with lock:
                    pass
            return stop_at_new_line

        output.STALL_S, output._RETRY_S = 0, 0.001
        threading.settrace(stop_at_new_line)
        for _ in range(100):
            with lock:
                log.info("line")
            threading.Event().wait(0.001)  # the thread goes on
        assert len(seen) > 3
    """)

    assert child.wait(30) == 0


@pytest.mark.parametrize("run", ["only blocking writes"], indirect=True)
def test_a_task_that_holds_the_gil_costs_no_line(run: Run) -> None:
    child = run("""
        import ctypes, time
        write = os.write

        def write_late(*arguments):
            os.write = write
            ctypes.PyDLL(None).sleep(3)
            time.sleep(0.05)  # the caller gets the GIL first
            return write(*arguments)

        os.write = write_late
        log_many(20)
    """)

    assert child.communicate(timeout=30)[0].count(b'"line"') == 20
