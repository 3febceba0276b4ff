"""The programs in frameworks.md and migrating.md run as printed."""

import json
import re
import sys
from pathlib import Path

import httpx
import pytest

from leaseforge import Client
from tests.support import eventually_sync, free_port
from tests.support.docs import save_file
from tests.support.processes import StartProcess

DOCS = Path(__file__).parents[2] / "docs"
GUIDES = "".join((DOCS / page).read_text("utf-8") for page in ("guides/frameworks.md", "guides/migrating.md"))
ORDER = {"number": 7, "customer": "ada"}

DJANGO_SETTINGS = """
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db.sqlite3"}}
EMAIL_BACKEND = "django.core.mail.backends.console.EmailBackend"
"""
DJANGO_SIGN_UP = """
from django.core.management import call_command
from accounts.signup import sign_up
call_command("migrate")
sign_up("ada", "ada@example.com")
"""
CELERY_PACKAGE = """
from celery import current_app, states
from celery.signals import task_prerun
from celery.utils.log import get_task_logger

received = []
task_prerun.connect(lambda task, **_: received.append(task.name), weak=False)

@current_app.task
def fire():
    get_task_logger(__name__).info("fired")
    return [states.SUCCESS, *received]
"""


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """A folder with each Python block in the file that its first line names."""
    for source in re.findall(r"^```python\n(.*?)^```$", GUIDES, re.MULTILINE | re.DOTALL):
        save_file(source, tmp_path)
    return tmp_path


def test_package_that_imports_celery_runs_on_the_adapter(project, redis_url, processes):
    (project / "hooks.py").write_text(CELERY_PACKAGE)
    mailer = project / "mailer.py"
    without_beat, _ = mailer.read_text().split("# mailer.py, continued")
    mailer.write_text(f"import celery_alias\n{without_beat}\nimport hooks")
    env = {"LEASEFORGE_REDIS_URL": redis_url, "LEASEFORGE_METRICS_ADDR": "off", "CELERY_BROKER_URL": "filesystem://"}
    processes([sys.executable, "-m", "leaseforge_cli", "worker", "mailer"], cwd=project, env=env)

    call = "import mailer, hooks; print(hooks.fire.delay().get(timeout=60))"
    producer = processes([sys.executable, "-c", call], cwd=project, env=env)

    assert producer.wait(within_s=90) == 0, producer.output()
    assert "['SUCCESS', 'hooks.fire']" in producer.output()


def test_celery_application_runs_its_beat_entry(project: Path, redis_url: str, processes: StartProcess) -> None:
    env = {"LEASEFORGE_REDIS_URL": redis_url, "LEASEFORGE_METRICS_ADDR": "off", "LEASEFORGE_EAGER": "true"}
    worker = processes([sys.executable, "-m", "leaseforge_cli", "worker", "mailer"], cwd=project, env=env)

    with Client(redis_url) as client:
        eventually_sync(client.schedules)
        sent = client.result(client.run_schedule("digest").job_id, timeout=30)
        assert client.result(sent, timeout=30) == "sent to ada@example.com after 0 retries"
    assert worker.output().count("eager_ignored") == 1


FLASK_TASK = """
import flask
from flask_worker import celery
celery.conf.worker_pool = "{pool}"

@celery.task(name="app_name", bind=True)
def app_name(self):
    return [flask.current_app.name, self.request.retries]
"""


@pytest.mark.parametrize("pool", ["threads", "prefork"])
def test_celery_task_has_the_context_of_flask(project: Path, redis_url: str, processes: StartProcess, pool) -> None:
    (project / "flask_tasks.py").write_text(FLASK_TASK.format(pool=pool))
    env = {"LEASEFORGE_REDIS_URL": redis_url, "LEASEFORGE_METRICS_ADDR": "off"}
    processes([sys.executable, "-m", "leaseforge_cli", "worker", "flask_tasks"], cwd=project, env=env)

    with Client(redis_url) as client:
        assert client.result(client.enqueue("app_name", queue="celery"), timeout=60) == ["flask_shop", 0]


def test_ported_chord_sums_the_results(project: Path, redis_url: str, processes: StartProcess) -> None:
    env = {"LEASEFORGE_REDIS_URL": redis_url, "LEASEFORGE_METRICS_ADDR": "off"}
    processes([sys.executable, "-m", "leaseforge_cli", "worker", "sums"], cwd=project, env=env)

    with Client(redis_url) as client:
        assert client.result(client.enqueue("nightly"), timeout=30) == 20


@pytest.mark.parametrize(
    "command", ["uvicorn fastapi_shop:app", "uvicorn litestar_shop:app", "flask --app flask_shop run"]
)
def test_repeated_request_enqueues_one_job(
    command: str, project: Path, redis_url: str, processes: StartProcess
) -> None:
    port = free_port()
    argv = [sys.executable, "-m", *command.split(), "--port", str(port)]
    processes(argv, cwd=project, env={"LEASEFORGE_REDIS_URL": redis_url}).wait_for_output(f"127.0.0.1:{port}")

    first, second = (httpx.post(f"http://127.0.0.1:{port}/orders", json=ORDER, timeout=30) for _ in range(2))

    assert (first.status_code, first.json()) == (202, second.json())
    with Client(redis_url) as client:
        job = client.job(first.json()["job"])
    assert (job.type, job.queue, json.loads(job.payload or b"")) == ("charge", "payments", {"order": ORDER})


def test_django_worker_sends_the_welcome_mail(project: Path, redis_url: str, processes: StartProcess) -> None:
    with (project / "mysite/settings.py").open("a") as settings:
        settings.write(DJANGO_SETTINGS)
    env = {
        "DJANGO_SETTINGS_MODULE": "mysite.settings",
        "LEASEFORGE_REDIS_URL": redis_url,
        "LEASEFORGE_METRICS_ADDR": "off",
    }
    sign_up = processes([sys.executable, "-m", "django", "shell", "-c", DJANGO_SIGN_UP], cwd=project, env=env)
    assert sign_up.wait() == 0, sign_up.output()

    [arguments] = re.findall(r"^python manage.py (.*)$", GUIDES, re.MULTILINE)
    worker = processes([sys.executable, "-m", "django", *arguments.split()], cwd=project, env=env)

    worker.wait_for_output("To: ada@example.com")
