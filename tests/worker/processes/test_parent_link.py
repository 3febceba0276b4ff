"""The connection between a worker process and its parent, from the child's side."""

import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from leaseforge_worker.processes.parent_link import ParentChannel
from tests.support.waiting import eventually_sync


@pytest.fixture
def parent() -> Iterator[tuple[socket.socket, ParentChannel]]:
    """The parent's end, and the child's channel."""
    ours, theirs = socket.socketpair()
    ours.settimeout(10)
    channel = ParentChannel(theirs.detach())
    yield ours, channel
    ours.close()


def test_the_start_is_reported_to_the_parent(parent: tuple[socket.socket, ParentChannel]) -> None:
    ours, channel = parent
    channel.stop_on_exit(lambda: None)

    channel.report_started("redis://jobs", 30.0)

    assert ours.recv(100) == b"30.0 redis://jobs\n"
    assert not channel.is_closed


def test_the_worker_drains_when_the_parent_exits(parent: tuple[socket.socket, ParentChannel]) -> None:
    ours, channel = parent
    stops: list[bool] = []
    channel.stop_on_exit(lambda: stops.append(True))

    ours.close()

    eventually_sync(lambda: stops == [True])
    assert channel.is_closed
    channel.report_started("redis://jobs", 30.0)  # has no effect, and is no error


def test_a_process_that_still_loads_its_tasks_ends_with_its_parent(tmp_path: Path) -> None:
    ours, theirs = socket.socketpair()
    with theirs:
        program = "import sys, time\nfrom leaseforge_worker.processes.parent_link import ParentChannel\n"
        program += "ParentChannel(int(sys.argv[1]))\n"
        child = subprocess.Popen(
            [sys.executable, "-c", program + "print('loading', flush=True); time.sleep(60)", str(theirs.fileno())],
            pass_fds=(theirs.fileno(),),
            stdout=subprocess.PIPE,
            cwd=tmp_path,
        )
    assert child.stdout is not None
    assert child.stdout.readline() == b"loading\n"

    ours.close()

    assert child.wait(20) == 0
    child.stdout.close()


def test_only_a_socket_can_be_the_channel(tmp_path: Path) -> None:
    descriptor = os.open(tmp_path / "file", os.O_CREAT | os.O_RDWR)

    with pytest.raises(OSError, match="socket"):
        ParentChannel(descriptor)
    os.close(descriptor)
