"""Tasks see the process that their modules have set up."""

import sys
from types import SimpleNamespace

import pytest

from leaseforge import Client, TaskError, Worker
from leaseforge.model.validation import new_job
from leaseforge_worker.loader import LoadError, load_tasks
from tests.support.leaseforge_processes import start_worker
from tests.worker.workers import ended, enqueue

TASKS = """
import logging, sys, structlog
from leaseforge import task
{setup}

def speak(ctx):
    logging.getLogger("shop").warning("logged by %s", ctx.job.type)
    logging.getLogger("library").warning("library of %s", ctx.job.type)
    print("printed by", ctx.job.type, end="")

def speak_and_close(ctx):
    speak(ctx)
    sys.stdout.close()

thread = task(name="thread")(speak_and_close)
child = task(name="child", isolate=True)(speak)
"""
SETUPS = {
    "root": """
logging.basicConfig(format="OWN %(message)s")
structlog.configure(
    processors=[lambda *args: "OWN " + args[2]["event"]], logger_factory=structlog.PrintLoggerFactory(sys.stderr)
)""",
    "named": """
handler = logging.StreamHandler()
handler.setFormatter(logging.Formatter("OWN %(message)s"))
logging.getLogger("shop").addHandler(handler)""",
}


@pytest.mark.slow
@pytest.mark.parametrize("setup", SETUPS)
async def test_the_logging_of_the_program_stays_and_no_output_is_lost(store, processes, redis_url, tmp_path, setup):
    (tmp_path / "shop_tasks.py").write_text(TASKS.format(setup=SETUPS[setup]))
    program = (sys.executable, "-P", "-m", "leaseforge_cli")  # a new interpreter, with the usual buffers
    env = {"PYTHONPATH": str(tmp_path), "PYTHONUNBUFFERED": None}
    worker = start_worker(processes, redis_url, "shop_tasks", program=program, env=env)

    for name in ("child", "thread"):
        [job_id] = await enqueue(store, new_job(name))
        assert (await ended(store, job_id, within_s=60)).state == "completed"
    worker.end()

    output = worker.output()
    assert worker.returncode == 0, output
    for name in ("child", "thread"):
        lines = ("logged by", "OWN logged by", "library of", "printed by")
        assert [output.count(f"{line} {name}") for line in lines] == [1, 1, 1, 1], output
    assert ("OWN worker_started" in output) == (setup == "root")


def test_a_worker_refuses_to_start_after_gevent_has_patched_threads(monkeypatch):
    monkeypatch.setitem(sys.modules, "gevent.monkey", SimpleNamespace(is_module_patched="threading".__eq__))

    with pytest.raises(LoadError, match="patch_all"):
        load_tasks(["tests.worker.unruly_tasks:process_id"])
    with pytest.raises(TaskError, match="patch_all"):
        Worker([])


SCRIPT_WITH_A_POOL = """
from concurrent.futures import ProcessPoolExecutor
from leaseforge import Worker, task

@task(max_attempts=1)
def add(x: int, y: int) -> int:
    with ProcessPoolExecutor(1) as pool:
        return pool.submit(sum, [x, y]).result()

worker = Worker([add])
if {guard}:
    with worker:
        print("sum", add.enqueue(2, 3).result(timeout=60))
"""


@pytest.mark.slow
@pytest.mark.parametrize(("guard", "output"), [("__name__ == '__main__'", "sum 5"), ("True", "Start the worker under")])
def test_a_process_pool_does_not_repeat_the_script_of_its_worker(processes, redis_url, tmp_path, guard, output):
    (tmp_path / "script.py").write_text(SCRIPT_WITH_A_POOL.format(guard=guard))

    script = processes([sys.executable, "script.py"], cwd=tmp_path, env={"LEASEFORGE_REDIS_URL": redis_url})
    script.wait(within_s=90)

    assert output in script.output()
    with Client(redis_url) as client:
        assert len(list(client.jobs())) == 1


SCRIPT_THAT_SPAWNS = """
import multiprocessing
from leaseforge import Worker

with Worker([], queues="default"):
    print("worker in", __name__)
if __name__ == "__main__":
    multiprocessing.get_context("spawn").Process().start()
"""


@pytest.mark.slow
def test_a_spawned_process_may_start_the_worker_of_its_script(processes, redis_url, tmp_path):
    """Uvicorn's `reload` spawns such a process."""
    (tmp_path / "script.py").write_text(SCRIPT_THAT_SPAWNS)

    script = processes([sys.executable, "script.py"], cwd=tmp_path, env={"LEASEFORGE_REDIS_URL": redis_url})

    script.wait_for_output("worker in __mp_main__", within_s=60)
