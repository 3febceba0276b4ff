"""A thread moves on while its stack is read, because a garbage collection lets it run."""

import gc
import multiprocessing
import sys
import threading
import weakref

import pytest

from leaseforge_worker.runtime import safe_interrupts, stacks
from leaseforge_worker.runtime.frames import thread_frames

DEPTH = 40


def show(thread_id):
    assert stacks.format_thread(thread_id, "Thread").startswith("Thread")


def interrupt(thread_id):
    safe_interrupts.request(thread_id, "timeout", __name__, root=sys._getframe())  # no point of the thread is under it
    assert safe_interrupts.withdraw(thread_id)


def read_while_the_thread_moves(read, allocations):
    """After this many allocations, a collection lets the thread return from its calls and overwrite them."""
    arrived, may_go_on = threading.Semaphore(0), threading.Semaphore(0)

    def descend(depth):
        if depth:
            return descend(depth - 1)
        arrived.release()
        return may_go_on.acquire()

    def overwrite(depth, a=1, b=2, c=3, d=4, e=5, f=6, g=7):
        """Its frames have another size, so its numbers lie where the frames of `descend` were."""
        return overwrite(depth - 1) if depth else descend(0)

    def work():
        descend(DEPTH)
        overwrite(DEPTH)

    def move_on(_phase, _details):
        if threading.current_thread() is not thread:
            gc.callbacks.clear()
            may_go_on.release()
            arrived.acquire(timeout=0.05)  # the thread waits for the end of `request`

    thread = threading.Thread(target=work, daemon=True)
    thread.start()
    arrived.acquire()
    gc.collect(0)
    gc.set_threshold(allocations)
    gc.callbacks.append(move_on)
    read(thread.ident)
    gc.callbacks.clear()
    may_go_on.release(2)
    thread.join()


def wait_for_exit(process):
    process.join(20)
    process.kill()
    return process.exitcode


def read_at_each_allocation(read):
    for allocations in range(1, 2 * DEPTH):
        read_while_the_thread_moves(read, allocations)
    assert gc.isenabled()


@pytest.mark.slow
@pytest.mark.parametrize("read", [show, interrupt])
def test_a_stack_is_read_whole_although_its_thread_moves_on(read):
    process = multiprocessing.get_context("spawn").Process(target=read_at_each_allocation, args=[read])  # it may crash
    process.start()

    assert wait_for_exit(process) == 0


def test_reading_a_stack_does_not_keep_the_variables_of_a_thread_alive():
    references, meet = [], threading.Barrier(2)

    def work():
        variable = threading.Event()
        references.append(weakref.ref(variable))
        meet.wait()
        meet.wait()

    thread = threading.Thread(target=work)
    thread.start()
    meet.wait()
    gc.disable()
    try:
        assert thread_frames(thread.ident)
        meet.wait()
        thread.join()
        assert references[0]() is None
    finally:
        gc.enable()
