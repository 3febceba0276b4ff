"""The pool, the slots and the drain time of an application that names none."""

import os
import re
import signal
import time

import pytest

import leaseforge
from leaseforge import TaskError
from leaseforge.celery import Celery, signals
from leaseforge.celery.exceptions import SoftTimeLimitExceeded
from leaseforge.tasks.registry import Registry
from leaseforge_worker.settings import WorkerSettings, with_declared_defaults
from tests.engine.celery.support import run_jobs
from tests.support import eventually_sync

APP = """
import logging, os, pathlib, time
from leaseforge.celery import Celery
app = Celery("site", worker_concurrency=2)

@app.task(name="work_in")
def work_in(folder, until):
    until = pathlib.Path(until)
    os.chdir(folder)
    pathlib.Path("started").touch()
    while not until.exists():
        time.sleep(0.01)
    return os.getcwd()

@app.task(name="report")
def report():
    print("printed by a task")
    logging.getLogger("site").warning("logged by a task")
"""


@leaseforge.task(queue="celery")
def converted() -> None: ...


def defaults_of(*tasks, given=(), is_in_program=False):
    settings = with_declared_defaults(WorkerSettings(), Registry(tasks, is_in_program=is_in_program), given=given)
    return settings.concurrency, settings.drain_s


@pytest.fixture(autouse=True)
def three_cores(monkeypatch, tmp_path):
    monkeypatch.setattr("leaseforge.celery.pool._CPU_LIMIT", tmp_path / "cpu.max")
    monkeypatch.setattr("os.cpu_count", lambda: 3)


@pytest.mark.parametrize(
    ("settings", "options", "expected"),
    [
        ({}, {}, (3, 3600)),
        ({"worker_concurrency": 5, "worker_max_tasks_per_child": 10}, {}, (5, 3600)),
        ({"worker_pool": "threads"}, {}, (16, 3600)),
        ({"worker_concurrency": "auto"}, {}, (3, 3600)),
        ({"worker_concurrency": " Auto", "worker_pool": "threads"}, {}, (3, 3600)),
        ({}, {"given": ["concurrency", "drain_s"]}, (16, 30)),
        ({"worker_concurrency": 5, "worker_max_tasks_per_child": 10}, {"is_in_program": True}, (1, 30)),
        ({"worker_pool": "prefork"}, {"is_in_program": True}, (3, 3600)),
    ],
)
def test_slots_and_drain_time(app, invoice, settings, options, expected):
    app.conf.update(settings)

    assert defaults_of(app, **options) == expected


def test_concurrency_that_is_no_number_is_refused(app, invoice):
    app.conf.worker_concurrency = "many"

    with pytest.raises(TaskError, match="must be a number or \"auto\", not 'many'"):
        defaults_of(app)


@pytest.mark.parametrize(("quota", "slots"), [("200000", 2), ("25000", 1), ("150000", 2), ("800000", 3), ("max", 3)])
def test_default_stays_within_the_cpu_limit_of_a_container(app, invoice, tmp_path, quota, slots):
    (tmp_path / "cpu.max").write_text(f"{quota} 100000\n")

    assert Registry([app]).declared_concurrency == slots


def test_default_is_at_most_16_processes(app, invoice, monkeypatch):
    monkeypatch.setattr("os.cpu_count", lambda: 64)

    assert Registry([app]).declared_concurrency == 16


@pytest.mark.parametrize(("is_in_program", "fix"), [(False, "Set worker_concurrency"), (True, "Pass concurrency")])
def test_converted_task_does_not_lose_its_slots_unnoticed(app, invoice, is_in_program, fix):
    with pytest.raises(TaskError, match=f"task 'converted' would get no more, in place of 16. {fix}"):
        defaults_of(app, converted, is_in_program=is_in_program)


@pytest.mark.parametrize(
    ("settings", "given", "slots"),
    [({"worker_concurrency": 5}, [], 5), ({"worker_pool": "prefork"}, [], 3), ({}, ["concurrency"], 16)],
)
def test_converted_task_shares_slots_that_were_chosen(app, invoice, settings, given, slots):
    app.conf.update(settings)

    assert defaults_of(app, converted, given=given)[0] == slots


def test_application_whose_tasks_are_all_converted_keeps_16_slots(app):
    assert defaults_of(app, converted)[0] == 16


def test_tasks_of_two_applications_share_the_default_slots(app, invoice):
    other = Celery("reports")
    other.task(name="report", shared=False)(lambda: None)

    assert defaults_of(app, other)[0] == 3


@pytest.mark.parametrize("name", ["celeryd_init", "worker_init", "celeryd_after_setup"])
def test_setup_that_a_child_would_lack_needs_a_named_pool(app, invoice, name):
    getattr(signals, name).connect(lambda **_: None)

    with pytest.raises(TaskError, match=f"{name} has a receiver.*worker_process_init"):
        defaults_of(app)
    app.conf.worker_pool = "prefork"
    assert defaults_of(app)[0] == 3


def test_worker_in_a_test_runs_the_tasks_of_all_applications_in_its_process(app, client):
    signals.worker_init.connect(lambda **_: None)
    tasks = [each.task(name=each.main)(lambda: os.getpid()) for each in (app, Celery("library"))]

    results = [task.delay() for task in tasks]
    run_jobs(app)

    assert [result.get() for result in results] == [os.getpid()] * 2


def test_thread_gets_the_soft_limit_of_a_call_that_was_made_for_child_processes(app, client):
    @app.task
    def crawl():
        try:
            for _ in range(2000):
                time.sleep(0.01)
        except SoftTimeLimitExceeded:
            return "stopped"

    result = crawl.apply_async(soft_time_limit=0.05)
    run_jobs(app)

    assert result.get() == "stopped"


@pytest.mark.slow
def test_tasks_do_not_share_their_current_folder(start, client, tmp_path):
    folders = [tmp_path / "ada", tmp_path / "bob"]
    start("-m", "leaseforge_cli", "worker", "site_app", site_app=APP)
    jobs = []
    for folder, other in (folders, reversed(folders)):
        folder.mkdir()
        jobs.append(client.enqueue("work_in", {"folder": str(folder), "until": f"{other}/started"}, queue="celery"))

    assert [client.result(job, timeout=60) for job in jobs] == list(map(str, folders))


@pytest.mark.slow
def test_lines_of_tasks_reach_the_standard_output_of_the_worker(start, client):
    program = "import os; os.dup2(os.open(os.devnull, os.O_WRONLY), 2); from leaseforge_cli.main import main; main()"
    worker = start("-c", program, "worker", "site_app", site_app=APP)

    client.result(client.enqueue("report", queue="celery"), timeout=60)

    assert "printed by a task" in worker.output()
    assert "logged by a task" in worker.output()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("flags", "env", "is_long"),
    [([], {}, True), (["--processes", "2"], {}, True), ([], {"LEASEFORGE_DRAIN_SECONDS": "30"}, False)],
)
def test_deploy_waits_for_a_long_task(start, client, tmp_path, flags, env, is_long):
    worker = start("-m", "leaseforge_cli", "worker", "site_app", *flags, env=env, site_app=APP)
    job = client.enqueue("work_in", {"folder": str(tmp_path), "until": f"{tmp_path}/done"}, queue="celery")
    eventually_sync((tmp_path / "started").exists, within_s=60)

    worker.signal(signal.SIGTERM)
    output = worker.wait_for_output("worker_draining").replace(" ", "")
    (tmp_path / "done").touch()

    assert (worker.wait(within_s=60), client.job(job).state) == (0, "completed")
    assert (float(re.search(r'"within_s":([\d.]+)', output)[1]) > 3500) == is_long
