"""The log format `dev`: one line for each attempt, and the task's own lines."""

import re
import sys

import pytest

from leaseforge import Client
from tests.support import eventually_sync

pytestmark = pytest.mark.slow

TASKS = """\
import asyncio, logging, os, structlog
from leaseforge import Retry, Steps, task

@task
def greet():
    print("printed")
    logging.info("logged %s", "password=hunter2")
    logging.getLogger("mail").warning("two\\nlines")
    structlog.get_logger().info("sent", pages=3)

@task(max_attempts=2, retry_delay=0.01)
def flaky(message):
    raise ValueError(message)

@task
def snooze():
    raise Retry("later", after=600, counts=False)

@task
def flow():
    Steps().wait_for("paid", bool, timeout=600)

@task
async def hang():
    print("hanging")
    await asyncio.sleep(600)

@task(isolate=True)
def crash():
    logging.info("in the child")
    os._exit(3)
"""
STARTED = "leaseforge: worker started with crash, flaky, flow, greet, hang and 1 more"


@pytest.fixture
def client(redis_url):
    with Client(redis_url) as client:
        yield client


@pytest.fixture
def start(processes, redis_url, tmp_path):
    def start(setup="", **env):
        (tmp_path / "jobs.py").write_text(TASKS + setup)
        settings = {"REDIS_URL": redis_url, "METRICS_ADDR": "off", "LOG_FORMAT": "dev", "RETRY_DELAY": "300"}
        settings["LOG_LEVEL"] = "info,engine=error"  # the Redis of the tests has no password
        env = {f"LEASEFORGE_{name}": value for name, value in settings.items()} | {"COLUMNS": "100"} | env
        return processes([sys.executable, "-m", "leaseforge_cli", "worker", "jobs", "--demo"], cwd=tmp_path, env=env)

    return start


def lines(worker, last):
    """Waits for a text, and returns the output without times, durations and alignment."""
    worker.wait_for_output(last)
    output = re.sub(r"^\d\d:\d\d:\d\d ", "TIME ", worker.output(), flags=re.M)
    output = re.sub(r"<?[\d.]+ m?s\b", "DURATION", output)
    return re.sub(r"(?<=\S) +", " ", output).splitlines()


def test_job_gives_one_line_after_its_own_and_demo_jobs_give_none(start, client):
    worker = start()
    for demo in (client.enqueue("echo"), client.enqueue("fail", max_attempts=1)):
        client.wait(demo, timeout=30)

    client.enqueue("greet")

    assert lines(worker, "completed") == [
        STARTED,
        "printed",
        "TIME INFO logged password=[masked]",
        "TIME WARNING mail: two",
        "  lines",
        "TIME INFO jobs: sent pages=3",
        "TIME greet completed DURATION",
    ]


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("snooze", ["TIME snooze retrying DURATION jobs.py:17 Retry: later"]),
        ("flow", ["TIME flow waits DURATION at step 'paid'"]),
        ("typo", ["TIME typo retrying unknown_type: no task of this worker is named 'typo'"]),
        (
            "crash",
            [
                "TIME INFO in the child",
                "TIME crash retrying DURATION exit_status_3: the child process ended with exit status 3",
            ],
        ),
    ],
)
def test_line_says_why_a_job_did_not_complete(name, expected, start, client):
    client.enqueue(name)

    assert lines(start(), expected[-1][-12:])[1 : 1 + len(expected)] == expected


def test_failure_has_the_users_line_and_a_harmless_error(start, client):
    client.enqueue("flaky", {"message": "é\x1b[2J\nno"})

    assert lines(start(PYTHONIOENCODING="ascii"), "dead")[1:] == [
        f"TIME flaky {outcome} DURATION jobs.py:13 ValueError: é\\u001b[2J no" for outcome in ("retrying", "dead")
    ]


def test_long_error_goes_below_its_line_and_is_cut(start, client):
    client.enqueue("flaky", {"message": "word " * 200}, max_attempts=1)
    worker = start()

    _, line, *error = lines(worker, "…")

    assert line == "TIME flaky dead DURATION jobs.py:13"
    assert [row[:7] for row in error] == ["  Value", "  word ", "  word "]
    assert max(map(len, worker.output().splitlines())) <= 100


def test_cancelled_job_has_a_line(start, client):
    job, worker = client.enqueue("hang"), start()
    worker.wait_for_output("hanging")

    client.cancel(job)

    assert lines(worker, "cancelled")[-1] == "TIME hang cancelled DURATION"


def test_level_hides_successes_and_tracebacks_can_be_added(start, client):
    worker = start(LEASEFORGE_LOG_LEVEL="error", LEASEFORGE_LOG_TRACEBACKS="true")
    client.wait(client.enqueue("greet"), timeout=30)

    client.enqueue("flaky", {"message": "no"})

    assert lines(worker, "dead")[:3] == [
        "printed",
        "TIME flaky dead DURATION jobs.py:13 ValueError: no",
        "  Traceback (most recent call last):",
    ]


def test_program_keeps_its_logging_setup_and_gets_its_dead_jobs(start, client):
    worker = start('logging.basicConfig(level="INFO", format="mine: %(message)s")')
    client.wait(client.enqueue("greet"), timeout=30)

    job = client.enqueue("flaky", {"message": "no"}, max_attempts=1)

    eventually_sync(lambda: f"mine: Job {job.id} of type flaky in queue default is dead" in worker.output())
    output = lines(worker, "jobs.py:13")
    assert [line for line in output if "logged" in line] == ["mine: logged password=hunter2"]
    assert "TIME greet completed DURATION" in output
