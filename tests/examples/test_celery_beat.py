"""Celery's beat passes its calls to the adapter, as migrating.md prints it."""

import json
import re
import sys
from collections import Counter
from pathlib import Path

import pytest

from leaseforge import Client
from tests.support import eventually_sync
from tests.support.components import unavailable
from tests.support.docs import save_file
from tests.support.programs import require_system_mark

GUIDE = (Path(__file__).parents[2] / "docs/guides/migrating.md").read_text("utf-8")
[COMMAND] = re.findall(r"(?m)^celery -A beat .*", GUIDE)
[RELEASE] = re.findall(r"can run django-celery-beat (\d+\.\d+)", GUIDE)
SETTINGS = """
USE_TZ, TIME_ZONE, CELERY_TIMEZONE = True, "UTC", "Europe/Berlin"
INSTALLED_APPS = ["django_celery_beat"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db.sqlite3"}}
"""
CREATE_ROWS = """
import mailer
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from functools import partial
from zoneinfo import ZoneInfo
from django.core.management import call_command
from django.utils.timezone import now
from django_celery_beat.models import ClockedSchedule, CrontabSchedule, IntervalSchedule, PeriodicTask
from django_celery_beat import __version__
call_command("migrate")
create = partial(PeriodicTask.objects.create, task="mailer.send")
second = IntervalSchedule.objects.create(every=1, period="seconds")
create(name="disabled", args='["nobody"]', interval=second, enabled=False)
create(name="interval", args='["ada"]', interval=second, queue="celery", priority=3, expire_seconds=600)
clocked = ClockedSchedule.objects.create(clocked_time=now())
create(name="clocked", kwargs='{"address": "bob"}', clocked=clocked, one_off=True)
create(name="routed", args='["cy"]', interval=second, queue="celery", exchange="mail", routing_key="mail.send")
hour = now().astimezone(ZoneInfo("Europe/Berlin")).hour
times = ThreadPoolExecutor().submit(CrontabSchedule, hour=f"{hour},{(hour + 1) % 24}").result()  # as in a web server
times.save()
create(name="crontab", args='["dan"]', crontab=times, last_run_at=now() - timedelta(minutes=2))
print(f"{times.timezone} on {__version__}")
"""
OWN_SCHEDULE = """
from celery.schedules import BaseSchedule, schedule

class Always(BaseSchedule):
    def is_due(self, last_run_at):
        return schedule(1, app=app).is_due(last_run_at)

app.conf.beat_schedule = {"own": {"task": "mailer.send", "args": ["ada"], "schedule": Always()}}
"""
OWN_SCHEDULER = """
from celery.beat import Scheduler

class EverySecond(Scheduler):
    def setup_schedule(self):
        self.add(name="interval", task="mailer.send", args=["ada"], schedule=1)
"""


@pytest.fixture
def start(processes, redis_url, tmp_path):
    """Starts a module in a folder with the guide's files."""
    for source in re.findall(r"(?ms)^```python\n(.*?)^```$", GUIDE):
        save_file(source, tmp_path)
    ours = {"LEASEFORGE_REDIS_URL": redis_url, "LEASEFORGE_METRICS_ADDR": "off"}
    return lambda *command, **env: processes([sys.executable, "-m", *command], cwd=tmp_path, env=ours | env)


def wait_for_calls(redis_url, addresses):
    """Returns the address and the headers of each completed job, once these addresses have had theirs."""
    with Client(redis_url) as client:

        def read():
            jobs = client.jobs("type:mailer.send state:completed")
            payloads = [json.loads(client.job(job.id).payload) for job in jobs]
            return [(each["address"], each.get("$leaseforge", {}).get("headers")) for each in payloads]

        eventually_sync(lambda: Counter(address for address, _ in read()) >= Counter(addresses), within_s=90)
        return read()


def use_django_celery_beat(project):
    """Makes the programs in this folder import django-celery-beat, and the Django that it requires."""
    name = "django-celery-beat"
    require_system_mark(name)
    if not (folder := Path(sys.prefix) / name).exists():
        unavailable(f"{name} is not installed: `.ci/ensure {name}`")
    for package in folder.iterdir():
        (project / package.name).symlink_to(package)


@pytest.mark.system
def test_rows_of_django_celery_beat_run_on_a_worker_in_their_time_zone(start, redis_url, tmp_path):
    (tmp_path / "site_settings.py").write_text(SETTINGS)
    use_django_celery_beat(tmp_path)
    env = {"DJANGO_SETTINGS_MODULE": "site_settings"}
    setup = start("django", "shell", "-c", CREATE_ROWS, **env)
    assert setup.wait(within_s=90) == 0, setup.output()
    assert f"Europe/Berlin on {RELEASE}." in setup.output()

    start("leaseforge_cli", "worker", "mailer", **env)
    start(*COMMAND.split(), **env)

    calls = wait_for_calls(redis_url, ["ada", "ada", "bob", "cy", "dan"])
    rows = {address: headers["periodic_task_name"] for address, headers in calls}
    assert rows == {"ada": "interval", "bob": "clocked", "cy": "routed", "dan": "crontab"}
    assert [address for address, _ in calls].count("bob") == 1


@pytest.mark.parametrize("options", [["--scheduler", "own:EverySecond"], []], ids=["scheduler", "schedule"])
def test_entries_of_a_custom_scheduler_or_schedule_run_on_a_worker(start, redis_url, tmp_path, options):
    (tmp_path / "own.py").write_text(OWN_SCHEDULER)
    if not options:
        (tmp_path / "beat.py").write_text((tmp_path / "beat.py").read_text() + OWN_SCHEDULE)

    start("leaseforge_cli", "worker", "mailer")
    start(*COMMAND.split()[:-2], *options, CELERY_BROKER_URL="removed://")

    assert {address for address, _ in wait_for_calls(redis_url, ["ada", "ada"])} == {"ada"}
