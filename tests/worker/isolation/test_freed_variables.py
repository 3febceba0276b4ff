"""A child process frees the variables of an attempt before it reports the end, and those of modules when they go."""

import pytest

from leaseforge import Client
from tests.support.leaseforge_processes import LEASEFORGE

pytestmark = [pytest.mark.slow, pytest.mark.linux]

TASKS = """
import asyncio, gc, os, weakref
from contextlib import suppress
from leaseforge import Context, StepFailed, Steps, task
from leaseforge.celery import Celery

gc.disable()
held = weakref.WeakSet()
app = Celery("site", worker_pool="prefork", task_default_queue="default")

class Large:
    def __init__(self):
        held.add(self)

def fail():
    large = Large()
    raise ValueError("broken")

class Model:
    def __init__(self):
        self.cycle = self

model = Model()

@task(isolate=True)
def drop_model() -> bool:
    global model
    reference, model = weakref.ref(model), None
    gc.collect()
    return reference() is None

@task
def is_model_scanned() -> bool:
    return any(each is model for each in gc.get_objects())

@task(isolate=True)
def count() -> list[int]:
    return [os.getpid(), len(held)]

@task(isolate=True, max_attempts=1)
def plain() -> None:
    fail()

@task(isolate=True, max_attempts=1)
def after_collections() -> None:
    large = Large()
    gc.collect()
    fail()

@task(isolate=True, max_attempts=1)
async def coroutine() -> None:
    fail()

@task(isolate=True, max_attempts=1, timeout=0.2)
async def timed_out() -> None:
    large = Large()
    await asyncio.sleep(60)

@task(isolate=True, max_attempts=2, retry_delay=0.01)
def step() -> None:
    Steps().run("fail", fail)

@task(isolate=True, max_attempts=1)
def handled_step() -> None:
    with suppress(StepFailed):
        Steps().run("fail", fail)

@task(isolate=True)
def waiting() -> None:
    large = Large()
    Steps().sleep("nap", 0.01)

@app.task(name="celery", autoretry_for=(ValueError,), max_retries=1, default_retry_delay=0.01)
def celery():
    fail()
"""


@pytest.fixture
def _worker(processes, redis_url, tmp_path):
    (tmp_path / "large_tasks.py").write_text(TASKS)
    settings = {"LEASEFORGE_REDIS_URL": redis_url, "LEASEFORGE_METRICS_ADDR": "off"}
    processes([*LEASEFORGE, "worker", "large_tasks", "--concurrency", "1"], cwd=tmp_path, env=settings)


@pytest.mark.usefixtures("_worker")
def test_isolated_task_can_free_an_object_that_its_module_has_loaded(redis_url):
    with Client(redis_url) as client:
        assert client.result(client.enqueue("drop_model"), timeout=60) is True


@pytest.mark.usefixtures("_worker")
def test_worker_does_not_pause_its_jobs_to_scan_what_modules_have_loaded(redis_url):
    with Client(redis_url) as client:
        assert client.result(client.enqueue("is_model_scanned"), timeout=60) is False


@pytest.mark.usefixtures("_worker")
def test_a_child_process_keeps_no_variables_of_attempts_that_raised(redis_url):
    ends = dict.fromkeys(["plain", "after_collections", "coroutine", "timed_out", "step", "celery"], "dead")
    ends |= dict.fromkeys(["handled_step", "waiting"], "completed")

    with Client(redis_url) as client:
        pid, _ = client.result(client.enqueue("count"), timeout=60)
        found = {
            name: (
                client.wait(client.enqueue(name), timeout=60).state,
                client.result(client.enqueue("count"), timeout=60),
            )
            for name in ends
        }

    assert found == {name: (state, [pid, 0]) for name, state in ends.items()}


BUFFERED = """
class Audit:
    def __init__(self):
        self.file, self.cycle = open("audit.txt", "a"), self

audit = Audit()
"""
WRITING_TASKS = """
import buffered
from leaseforge import task

@task(isolate=True)
def write() -> None:
    buffered.audit.file.write("paid")
"""


def test_a_child_process_flushes_the_files_of_its_modules_at_its_exit(processes, redis_url, tmp_path):
    (tmp_path / "buffered.py").write_text(BUFFERED)
    (tmp_path / "writing_tasks.py").write_text(WRITING_TASKS)
    settings = {"LEASEFORGE_REDIS_URL": redis_url, "LEASEFORGE_METRICS_ADDR": "off"}
    worker = processes([*LEASEFORGE, "worker", "writing_tasks", "--concurrency", "1"], cwd=tmp_path, env=settings)
    with Client(redis_url) as client:
        client.result(client.enqueue("write"), timeout=60)

    worker.end()

    assert (tmp_path / "audit.txt").read_text() == "paid"
