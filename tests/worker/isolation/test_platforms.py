"""Isolated tasks on a system without the calls of Linux, and in a worker with many open files."""

import os
import resource
import signal
import socket
import sys
from contextlib import ExitStack

import pytest

from leaseforge.model.validation import new_job
from tests.support.leaseforge_processes import start_worker
from tests.worker import isolated_tasks as tasks
from tests.worker.workers import ended, enqueue

pytestmark = pytest.mark.slow

LIKE_MACOS = """
import fcntl, os, resource, select, signal, socket, sys, time
MISSING = {
    fcntl: "F_SETSIG",
    os: "pidfd_open pipe2 eventfd memfd_create fdatasync sched_getaffinity getresuid posix_fadvise splice",
    resource: "prlimit RUSAGE_THREAD",
    select: "epoll",
    signal: "sigtimedwait sigwaitinfo pidfd_send_signal SIGRTMIN SIGPWR",
    socket: "SOCK_CLOEXEC SOCK_NONBLOCK SO_PEERCRED TCP_KEEPIDLE TCP_USER_TIMEOUT",
    time: "pthread_getcpuclockid CLOCK_BOOTTIME",
}
for module, names in MISSING.items():
    for name in names.split():
        vars(module).pop(name, None)
os.process_cpu_count = os.cpu_count  # on Linux it calls sched_getaffinity

def hide_proc(event, arguments):
    if event == "open" and str(arguments[0]).startswith("/proc/"):
        raise FileNotFoundError(arguments[0])

sys.addaudithook(hide_proc)
"""
TASKS = """
import os, time
from leaseforge import task

@task(isolate=True, memory_mb=100, cpu_time=10)
def isolated(): return hasattr(os, "pipe2")
@task
def thread(): return hasattr(os, "pipe2")
@task(isolate=True, timeout=0.05, max_attempts=1, interrupt=False)
def hangs(): time.sleep(600)
"""


async def test_a_worker_runs_without_the_calls_that_macos_lacks(store, processes, redis_url, tmp_path):
    (tmp_path / "sitecustomize.py").write_text(LIKE_MACOS)
    (tmp_path / "shop.py").write_text(TASKS)
    program = (sys.executable, "-P", "-m", "leaseforge_cli")  # a new interpreter, which reads sitecustomize
    env = {"PYTHONPATH": str(tmp_path)}
    worker = start_worker(processes, redis_url, "shop", "--max-memory", "100000", program=program, env=env)

    ids = await enqueue(store, *map(new_job, ["isolated", "thread", "hangs"]))

    isolated, thread, hangs = [await ended(store, job_id, within_s=60) for job_id in ids]
    assert (isolated.result, thread.result, hangs.error.kind) == (b"false", b"false", "timeout")
    worker.signal(signal.SIGTERM)
    assert worker.wait() == 0
    assert "Traceback" not in worker.output()


async def test_isolated_tasks_run_in_a_program_with_a_default_timeout_for_sockets(running):
    socket.setdefaulttimeout(30)
    try:
        runner = running(tasks.big)
        settlements = [await runner.settlement("big", b"262144") for _ in range(2)]
    finally:
        socket.setdefaulttimeout(None)

    assert [(each.outcome, each.error_message) for each in settlements] == [("complete", "")] * 2


async def test_an_isolated_task_runs_while_the_worker_has_over_1023_open_files(running):
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with ExitStack() as stack:
        resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, 2048), hard))
        stack.callback(resource.setrlimit, resource.RLIMIT_NOFILE, (soft, hard))
        for _ in range(1024):
            stack.callback(os.close, os.open(os.devnull, os.O_RDONLY))

        settlement = await running(tasks.who).settlement("who")

    assert (settlement.outcome, settlement.error_message) == ("complete", "")
