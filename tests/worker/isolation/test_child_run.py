"""The messages of an attempt in a child process."""

import threading
from unittest.mock import Mock

from leaseforge.tasks.isolation import Isolation
from leaseforge_worker.isolation.child_run import ChildRun
from leaseforge_worker.isolation.protocol import Run
from tests.worker import isolated_tasks as tasks
from tests.worker.builders import claimed


def test_a_log_call_waits_for_another_thread_that_may_be_sending_its_line():
    sent, sending, returned = [], threading.Event(), threading.Event()

    def send_slowly(frame):
        if not sending.is_set():
            sending.set()
            returned.wait(0.2)  # ends early only if the call did not wait
        sent.extend(frame.lines)

    run = ChildRun(Run(1, claimed("speaks"), Isolation(), lease_until=0), Mock(send=send_slowly), tasks.speaks)
    other = threading.Thread(target=run.add_log_line, args=["first"])
    other.start()
    assert sending.wait(30)

    run.add_log_line("about to die")
    sent_at_return = list(sent)
    returned.set()
    other.join()

    assert sent_at_return[:1] == ["first"]
