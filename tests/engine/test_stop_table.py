"""Every way to define a task, crossed with every reason to stop it. One real worker runs all cells together."""

import shutil
import signal
from contextlib import suppress
from pathlib import Path

import pytest

from leaseforge import Client
from leaseforge.celery import Celery
from leaseforge.celery.exceptions import NotSupported
from tests.support import eventually_sync
from tests.support.leaseforge_processes import LEASEFORGE

STATES = {"cancel": "cancelled", "timeout": "dead", "shutdown": "ready"}
STATUSES = {"cancel": "FAILED", "timeout": "FAILED", "shutdown": "READY"}
"""Django mails ADMINS about FAILED."""
# What the task's code sees. "asked": it went on for a while after `ctx.cancelled` became true.
TABLE = {
    "own_def":                   "asked, Interrupted",
    "own_async":                 "CancelledError, cleaned up",
    "own_def_isolated":          "asked, Interrupted",
    "own_async_isolated":        "CancelledError, cleaned up",
    "django_def":                "asked, Interrupted",
    "django_async":              "asked, CancelledError, cleaned up",
    "django_async_that_blocks":  "asked, Interrupted",
    "django_async_in_sync_code": "asked, Interrupted",
    "django_def_isolated":       "asked, Interrupted",
    "django_async_isolated":     "asked, CancelledError, cleaned up",
    "celery_def":                "asked, Interrupted",
    "celery_def_isolated":       "asked, Interrupted",
    "celery_def_prefork":        "asked, SystemExit",
}  # fmt: skip
QUICK_KINDS = [kind for kind in TABLE if not kind.endswith(("isolated", "prefork"))] + ["django_async_isolated"]
"""Each isolated cell starts a process that imports Django."""


def enqueue(client, kind, **options):
    name = f"stopped_tasks.{kind}" if kind.startswith("django") else kind
    return client.enqueue(name, {}, max_attempts=1, **options)


@pytest.mark.parametrize(
    "kinds",
    [
        pytest.param(QUICK_KINDS, marks=pytest.mark.slow, id="quick"),
        pytest.param(TABLE, marks=pytest.mark.soak, id="all"),
    ],
)
def test_code_of_every_kind_of_task_ends_as_the_reference_says(processes, redis_url, tmp_path, kinds):
    def notes(job):
        with suppress(FileNotFoundError):
            return (tmp_path / job.id).read_text().splitlines()
        return []

    def start(reason):
        """One reason after the other, so that only a third of the child processes start at a time."""
        options = {"timeout": 1} if reason == "timeout" else {}
        jobs = {kind: enqueue(client, kind, **options) for kind in kinds}
        eventually_sync(lambda: worker.check_running() or all(map(notes, jobs.values())), within_s=120)
        return jobs

    shutil.copy(Path(__file__).with_name("stopped_tasks.py"), tmp_path)
    env = {"LEASEFORGE_REDIS_URL": redis_url, "LEASEFORGE_METRICS_ADDR": "off"}
    options = ["--queues", "default", "--concurrency", "50", "--drain", "0"]
    worker = processes([*LEASEFORGE, "worker", "stopped_tasks", *options], cwd=tmp_path, env=env)
    with Client(redis_url) as client:
        cells = {reason: start(reason) for reason in ("shutdown", "cancel", "timeout")}
        patient = enqueue(client, "django_async_without_interrupt", timeout=0.5)
        for job in cells["cancel"].values():
            client.cancel(job)
        for job in (*cells["cancel"].values(), *cells["timeout"].values(), patient):
            client.wait(job, timeout=60)
        (tmp_path / "finish").touch()
        eventually_sync(lambda: len(notes(patient)) > 1)
        worker.signal(signal.SIGTERM)
        worker.wait(within_s=60)

        assert notes(patient)[:2] == ["started", "finished"]
        for reason, jobs in cells.items():
            for kind, job in jobs.items():
                status = [STATUSES[reason]] if kind.startswith("django") else []
                assert notes(job) == ["started", *TABLE[kind].split(", "), *status], (kind, reason)
                stored = client.job(job)
                assert (stored.state, stored.history[-1].abandoned) == (STATES[reason], False), (kind, reason)


def test_celery_has_no_async_tasks():
    async def work(): ...

    with pytest.raises(NotSupported, match="async def"):
        Celery("shop").task(shared=False)(work).delay()
