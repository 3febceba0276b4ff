import signal
import socket
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from leaseforge.core.queries.jobs import get_job
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.features.workers.queries import list_workers
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from leaseforge.store.sync_store import SyncStore
from leaseforge_cli.exit_codes import ExitCode
from tests.cli.conftest import Run
from tests.support import Process, eventually_sync
from tests.support.leaseforge_processes import LEASEFORGE

Start = Callable[..., Process]

TASKS = """
from leaseforge import task

@task
async def greet(ctx, payload: dict):
    return f"hello {payload['name']}"
"""


@pytest.fixture
def worker(processes: Start, tmp_path: Path, redis_url: str) -> Start:
    folder = tmp_path / "project"
    folder.mkdir()
    (folder / "mytasks.py").write_text(TASKS)

    def start(*arguments: str, **env: str | None) -> Process:
        settings = {"LEASEFORGE_REDIS_URL": redis_url, "LEASEFORGE_METRICS_ADDR": "off"}
        command = [*LEASEFORGE, "worker", *arguments]
        return processes(command, cwd=folder, env=settings | env)

    return start


def test_a_module_of_the_current_folder_runs_jobs_until_sigterm(worker: Start, sync_store: SyncStore) -> None:
    """Options win over variables, even over a wrong one and over an address that is in use."""
    with socket.create_server(("127.0.0.1", 0)) as taken:
        running = worker(
            *["mytasks", "--queues", "chosen", "--concurrency", "3", "--metrics-addr", "off"],
            LEASEFORGE_WORKER_CONCURRENCY="many",
            LEASEFORGE_METRICS_ADDR=f"127.0.0.1:{taken.getsockname()[1]}",
        )
        job_id = sync_store.run(enqueue_job(new_job("greet", {"name": "Ada"}, queue="chosen"))).id
        eventually_sync(lambda: sync_store.run(get_job(job_id)).state is JobState.COMPLETED, within_s=30)

    assert sync_store.run(get_job(job_id)).result == b'"hello Ada"'
    [info] = eventually_sync(lambda: sync_store.run(list_workers()).items)
    assert (list(info.queues), info.slots) == (["chosen"], 3)
    running.signal(signal.SIGTERM)
    assert running.wait() == ExitCode.OK


@pytest.mark.parametrize(
    ("arguments", "env", "code", "said"),
    [
        ([], {}, ExitCode.USAGE, "name at least one module with tasks"),
        (["nowhere"], {}, ExitCode.TASKS, "no module named 'nowhere'"),
        (["--demo", "--queues", "a b"], {}, ExitCode.USAGE, "queue 'a b' must be"),
        (["--demo", "--concurrency", "0"], {}, ExitCode.USAGE, "'--concurrency': must be a whole number from 1"),
        (["--demo"], {"LEASEFORGE_LEASE_SECONDS": "soon"}, ExitCode.SETTINGS, "LEASEFORGE_LEASE_SECONDS: must be"),
    ],
)
def test_a_mistake_is_one_line_and_its_own_exit_code(
    run: Run, monkeypatch: pytest.MonkeyPatch, arguments: list[str], env: dict[str, str], code: ExitCode, said: str
) -> None:
    monkeypatch.setattr(sys, "path", [*sys.path])  # the worker adds the current folder
    for name, value in env.items():
        monkeypatch.setenv(name, value)

    failed = run("worker", *arguments)

    assert failed.code == code
    [line] = failed.err.splitlines()
    assert line.startswith("leaseforge: ")
    assert said in line


def test_a_redis_that_is_away_is_one_line_and_its_own_exit_code(worker: Start) -> None:
    failed = worker("--demo", LEASEFORGE_REDIS_URL="unix://ada:hush@/nowhere/redis.sock")

    assert failed.wait() == ExitCode.STORE_UNAVAILABLE
    [line] = failed.output().splitlines()
    assert "not available" in line
    assert "hush" not in line


def test_probes_of_several_processes_can_be_turned_off_by_an_option(worker: Start, sync_store: SyncStore) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        running = worker("--demo", "--metrics-addr", "off", "--processes", "2", LEASEFORGE_METRICS_ADDR=address)

        eventually_sync(lambda: sync_store.run(list_workers()).items, within_s=30)

        running.signal(signal.SIGTERM)
        assert running.wait() == ExitCode.OK


def test_a_taken_probe_address_is_reported(worker: Start) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        failed = worker("--demo", "--metrics-addr", address)

        assert failed.wait() == ExitCode.ADDRESS_IN_USE

    assert f"{address} is in use" in failed.output()


def test_own_task_wins_over_the_demo_task_of_its_name(worker: Start, sync_store: SyncStore, tmp_path: Path) -> None:
    (tmp_path / "project" / "mytasks.py").write_text(TASKS.replace("greet", "generate_pdf"))
    ids = [sync_store.run(enqueue_job(new_job(name, {"name": "ada"}))).id for name in ("generate_pdf", "echo")]

    worker("mytasks", "--demo").wait_for_output("worker_started")

    eventually_sync(lambda: all(sync_store.run(get_job(id)).state is JobState.COMPLETED for id in ids))
    assert [sync_store.run(get_job(id)).result for id in ids] == [b'"hello ada"', b'{"name":"ada"}']


CONFIGURING_TASKS = """
import os
import leaseforge

leaseforge.configure(url=os.environ["SHOP_REDIS"])

@leaseforge.task
def crash() -> None:
    os._exit(42)
"""


def test_worker_and_its_parent_use_the_redis_that_the_tasks_configure(worker, tmp_path, redis_url, sync_store):
    (tmp_path / "project" / "shop.py").write_text(CONFIGURING_TASKS)
    sync_store.run(enqueue_job(new_job("crash")))

    worker("shop", "--max-jobs", "100", LEASEFORGE_REDIS_URL=None, SHOP_REDIS=redis_url)

    eventually_sync(lambda: 42 in [info.exit_status for info in sync_store.run(list_workers()).items], within_s=90)


def test_worker_does_not_start_if_its_tasks_configure_another_redis(worker, tmp_path):
    (tmp_path / "project" / "shop.py").write_text(CONFIGURING_TASKS)

    refused = worker("shop", SHOP_REDIS=f"unix://{tmp_path}/other.sock")

    assert refused.wait(within_s=90) == ExitCode.SETTINGS
    assert "your code sends jobs to" in refused.output()
