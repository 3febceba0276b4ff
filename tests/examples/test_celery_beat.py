"""Celery's beat passes its calls to the adapter, as migrating.md prints it."""

import re
import sys
from pathlib import Path

import pytest

from leaseforge import Client
from tests.support import eventually_sync
from tests.support.docs import save_file

GUIDE = (Path(__file__).parents[2] / "docs/guides/migrating.md").read_text("utf-8")
[COMMAND] = re.findall(r"(?m)^celery -A beat .*", GUIDE)
SETTINGS = """
INSTALLED_APPS = ["django_celery_beat"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db.sqlite3"}}
"""
CREATE_ROWS = """
from functools import partial
from django.core.management import call_command
from django.utils.timezone import now
from django_celery_beat.models import ClockedSchedule, IntervalSchedule, PeriodicTask
call_command("migrate")
create = partial(PeriodicTask.objects.create, task="mailer.send")
second = IntervalSchedule.objects.create(every=1, period="seconds")
create(name="disabled", args='["nobody"]', interval=second, enabled=False)
create(name="interval", args='["ada"]', interval=second, queue="celery", priority=3, expire_seconds=600)
clocked = ClockedSchedule.objects.create(clocked_time=now())
create(name="clocked", kwargs='{"address": "bob"}', clocked=clocked, one_off=True)
"""
OWN_SCHEDULER = """
from celery.beat import Scheduler

class EverySecond(Scheduler):
    def setup_schedule(self):
        self.add(name="interval", task="mailer.send", args=["ada"], schedule=1)
"""

pytestmark = pytest.mark.slow


@pytest.fixture
def start(processes, redis_url, tmp_path):
    """Starts a module in a folder with the guide's files."""
    for source in re.findall(r"(?ms)^```python\n(.*?)^```$", GUIDE):
        save_file(source, tmp_path)
    ours = {"LEASEFORGE_REDIS_URL": redis_url, "LEASEFORGE_METRICS_ADDR": "off"}
    return lambda *command, **env: processes([sys.executable, "-m", *command], cwd=tmp_path, env=ours | env)


def wait_for_addresses(redis_url, count):
    with Client(redis_url) as client:

        def read():
            jobs = client.jobs("type:mailer.send state:completed")
            return [client.result(job.id).split()[2] for job in jobs]

        eventually_sync(lambda: len(read()) >= count, within_s=90)
        return read()


@pytest.mark.skipif(sys.version_info >= (3, 12), reason="django-celery-beat does not support Django 6.1")
def test_rows_of_django_celery_beat_run_on_a_worker(start, redis_url, tmp_path):
    (tmp_path / "site_settings.py").write_text(SETTINGS)
    env = {"DJANGO_SETTINGS_MODULE": "site_settings"}
    setup = start("django", "shell", "-c", CREATE_ROWS, **env)
    assert setup.wait(within_s=90) == 0, setup.output()

    start("leaseforge_cli", "worker", "mailer", **env)
    start(*COMMAND.split(), **env)

    addresses = wait_for_addresses(redis_url, 3)
    assert (set(addresses), addresses.count("bob")) == ({"ada", "bob"}, 1)


def test_entries_of_a_custom_scheduler_run_on_a_worker(start, redis_url, tmp_path):
    (tmp_path / "own.py").write_text(OWN_SCHEDULER)

    start("leaseforge_cli", "worker", "mailer")
    start(*COMMAND.split()[:-1], "own:EverySecond", CELERY_BROKER_URL="removed://")

    assert set(wait_for_addresses(redis_url, 2)) == {"ada"}
