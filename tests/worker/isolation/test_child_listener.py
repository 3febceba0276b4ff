"""Jobs and their updates arrive on two sockets, in any order."""

import socket
from unittest.mock import Mock

from leaseforge.tasks.isolation import Isolation
from leaseforge_worker.isolation.child_listener import Listener
from leaseforge_worker.isolation.child_run import ChildRun
from leaseforge_worker.isolation.protocol import InterruptRun, Renewed, Run, StopRun
from leaseforge_worker.jobs.job import Stop
from tests.worker import isolated_tasks as tasks
from tests.worker.builders import claimed


def attach(listener, number):
    run = ChildRun(Run(number, claimed("who"), Isolation(), lease_until=0), Mock(), tasks.who)
    listener.attach(number, run)
    return run


def send_updates(listener, number):
    for update in (
        Renewed(number, 5),
        Renewed(number, 9),
        StopRun(number, "timeout"),
        InterruptRun(number, Stop.TIMEOUT),
    ):
        listener.handle(update)


def read_state(run):
    return run.lease_until, run.stop_reason, run.interrupted


def test_updates_that_overtake_their_job_reach_only_that_job():
    listener = Listener(Mock(socket.socket), Mock())
    first = attach(listener, 1)

    send_updates(listener, 2)
    second, third = attach(listener, 2), attach(listener, 3)

    assert read_state(second) == (9, "timeout", True)
    assert read_state(first) == read_state(third) == (0, None, False)


def test_late_updates_do_not_reach_the_next_job():
    listener = Listener(Mock(socket.socket), Mock())
    attach(listener, 1)
    second = attach(listener, 2)

    send_updates(listener, 1)

    assert read_state(second) == (0, None, False)
