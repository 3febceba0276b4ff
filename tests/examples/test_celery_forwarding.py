"""One task moves from a Celery worker to Leaseforge and back, as migrating.md prints it."""

import re
import sys

import pytest

from leaseforge import Client
from tests.support import eventually_sync
from tests.support.docs import sources

[FORWARD, BACK] = [source for source in sources("guides/migrating.md", "python") if source.startswith("# invitations")]
CELERY_APP = """
from celery import Celery

app = Celery("shop", include=["invitations"])
"""
CELERY_CALLS = """
from datetime import date
from celery_app import app

app.send_task("shop.invite", ["ada", date(2030, 1, 31)])
app.send_task("shop.invite", ["bob"], {"until": date(2030, 1, 31)}, countdown=1)
for delivery in range(2):
    app.send_task("shop.invite", ["cy", date(2030, 1, 31)], task_id="delivered-twice")
"""
LEASEFORGE_CALLS = """
from datetime import date
from invitations import invite

invite.enqueue("ada", date(2030, 1, 31))
invite.using(delay=1).enqueue("bob", until=date(2030, 1, 31))
"""
CELERY_WORKER = ("celery", "-A", "celery_app", "worker", "--pool=solo", "--without-mingle", "--loglevel=info")
LEASEFORGE_WORKER = ("leaseforge_cli", "worker", "invitations")


@pytest.fixture
def start(processes, redis_url, tmp_path):
    """Starts a module in a project where both systems share one Redis."""
    (tmp_path / "celery_app.py").write_text(CELERY_APP)
    (tmp_path / "invitations.py").write_text(FORWARD)
    env = {"LEASEFORGE_REDIS_URL": redis_url, "CELERY_BROKER_URL": redis_url, "LEASEFORGE_METRICS_ADDR": "off"}
    return lambda *command: processes([sys.executable, "-m", *command], cwd=tmp_path, env=env)


def enqueue(start, folder, calls):
    (folder / "calls.py").write_text(calls)
    producer = start("calls")
    assert producer.wait(within_s=90) == 0, producer.output()


def wait_for_invitations(worker, count):
    def invited():
        return sorted(re.findall(r"invited (\w+) until 31 January", worker.output()))

    eventually_sync(lambda: len(invited()) >= count, within_s=90)
    return invited()


def test_jobs_that_wait_in_celery_run_once_on_leaseforge(start, redis_url, tmp_path):
    enqueue(start, tmp_path, CELERY_CALLS)

    celery, worker = start(*CELERY_WORKER), start(*LEASEFORGE_WORKER)

    eventually_sync(lambda: celery.output().count("succeeded in") == 4, within_s=90)
    assert wait_for_invitations(worker, 3) == ["ada", "bob", "cy"]
    with Client(redis_url) as client:
        assert len(list(client.jobs("type:shop.invite"))) == 3


def test_jobs_that_wait_in_leaseforge_run_on_celery_after_the_way_back(start, tmp_path):
    enqueue(start, tmp_path, LEASEFORGE_CALLS)
    (tmp_path / "invitations.py").write_text(BACK)

    celery = start(*CELERY_WORKER)
    start(*LEASEFORGE_WORKER)

    assert wait_for_invitations(celery, 2) == ["ada", "bob"]
