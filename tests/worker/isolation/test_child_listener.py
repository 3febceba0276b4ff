"""Jobs and their updates arrive on two sockets, in any order."""

import socket
from unittest.mock import Mock

import pytest

from leaseforge.tasks.isolation import Isolation
from leaseforge_worker.isolation.child_listener import Listener
from leaseforge_worker.isolation.child_run import ChildRun
from leaseforge_worker.isolation.protocol import InterruptRun, Renewed, Run, StopRun, encode_frame
from leaseforge_worker.jobs.job import Stop
from tests.worker import isolated_tasks as tasks
from tests.worker.builders import claimed


@pytest.fixture
def sockets():
    ours, theirs = socket.socketpair()
    with ours, theirs:
        yield ours, theirs


@pytest.fixture
def listener(sockets):
    """Its thread does not run, so it reads only when it gets an attempt."""
    return Listener(sockets[1], Mock())


def attach(listener, number):
    run = ChildRun(Run(number, claimed("who"), Isolation(), lease_until=0), Mock(), tasks.who)
    listener.attach(number, run)
    return run


def send_updates(sockets, number):
    updates = [Renewed(number, 5), Renewed(number, 9), StopRun(number, "timeout"), InterruptRun(number, Stop.TIMEOUT)]
    sockets[0].sendall(b"".join(map(encode_frame, updates)))


def read_state(run):
    return run.lease_until, run.stop_reason, run.interrupted


def test_updates_that_wait_in_the_socket_apply_before_the_handler_starts(listener, sockets):
    send_updates(sockets, 1)

    assert read_state(attach(listener, 1)) == (9, "timeout", True)


def test_updates_that_overtake_their_job_reach_only_that_job(listener, sockets):
    send_updates(sockets, 2)

    first, second, third = (attach(listener, number) for number in (1, 2, 3))

    assert read_state(second) == (9, "timeout", True)
    assert read_state(first) == read_state(third) == (0, None, False)


def test_late_updates_do_not_reach_the_next_job(listener, sockets):
    attach(listener, 1)

    send_updates(sockets, 1)

    assert read_state(attach(listener, 2)) == (0, None, False)
