"""The programs in tutorial.md, schedules.md, frameworks.md and migrating.md run as printed."""

import importlib
import json
import re
import sys
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import django
import httpx
import pytest

from leaseforge import Client
from tests.support import eventually_sync, free_port
from tests.support.processes import StartProcess

DOCS = Path(__file__).parents[2] / "docs"
GUIDES = "".join(
    (DOCS / page).read_text("utf-8") for page in ("tutorial.md", "guides/frameworks.md", "guides/migrating.md")
)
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


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """A folder with each Python block in the file that its first line names."""
    for name, source in re.findall(r"^```python\n# (\S+\.py)\n(.*?)^```$", GUIDES, re.MULTILINE | re.DOTALL):
        file = tmp_path / name
        file.parent.mkdir(exist_ok=True)
        file.write_text(source if django.VERSION >= (6, 0) else source.replace("django.tasks", "django_tasks"))
    return tmp_path


def printed_command(variable: str) -> list[str]:
    [arguments] = re.findall(rf"^{variable}=\S+ leaseforge (.*)$", GUIDES, re.MULTILINE)
    return [sys.executable, "-m", "leaseforge_cli", *arguments.split()]


@pytest.fixture
def payments_url() -> Iterator[str]:
    """A payment service that answers the first call of each job with 429."""
    keys = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            order = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            keys.append(self.headers["Idempotency-Key"])
            self.send_response(429 if keys.count(keys[-1]) == 1 else 200)
            self.send_header("Retry-After", "0")
            self.end_headers()
            self.wfile.write(json.dumps({"ref": f"pay-{order['number']}-call-{len(keys)}"}).encode())

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def test_quick_start_charges_an_order_and_a_batch(
    project: Path, payments_url: str, processes: StartProcess, monkeypatch: pytest.MonkeyPatch
) -> None:
    env = {
        "PAYMENTS_URL": payments_url,
        "LEASEFORGE_API_ADDR": f"127.0.0.1:{free_port()}",
        "LEASEFORGE_METRICS_ADDR": "127.0.0.1:0",
    }
    dev = processes(printed_command("PAYMENTS_URL"), cwd=project, env=env)
    dev.wait_for_output("Leaseforge is running", within_s=60)

    shop = processes([sys.executable, "shop.py"], cwd=project)

    assert (shop.wait(within_s=70), shop.output()) == (0, "pay-7-call-2\n"), dev.output()

    monkeypatch.chdir(project)
    [run_nightly] = re.findall(r'^python -c "(.*)"$', GUIDES, re.MULTILINE)
    with Client() as client:
        eventually_sync(lambda: any(info.name == "nightly" for info in client.schedules()))
        assert processes([sys.executable, "-c", run_nightly], cwd=project).wait() == 0
        client.result(client.get_schedule("nightly").runs[-1].id, timeout=30)
        batch, *_ = eventually_sync(lambda: list(client.jobs("type:all_charged")))
        client.result(batch.id, timeout=60)

        assert "acme: Members(open=0, completed=20, dead=0" in eventually_sync(lambda: client.job_log(batch.id))[0].text


def test_schedules_guide_runs(redis_url: str) -> None:
    names: dict[str, Any] = {}
    for block in re.findall(r"```python\n(.*?)```", (DOCS / "guides/schedules.md").read_text("utf-8"), re.DOTALL):
        exec(block, names)

    with Client(redis_url) as client:
        names["subscribe"](client, "acme", "Asia/Tokyo")

        assert client.get_schedule("digest:acme").queue == "mail"


def test_ported_chord_sums_the_results(project: Path, redis_url: str, processes: StartProcess) -> None:
    env = {"LEASEFORGE_REDIS_URL": redis_url, "LEASEFORGE_METRICS_ADDR": "off"}
    processes([sys.executable, "-m", "leaseforge_cli", "worker", "sums"], cwd=project, env=env)

    with Client(redis_url) as client:
        assert client.result(client.enqueue("nightly"), timeout=30) == 20


def test_quick_start_test_passes(project: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(project)
    try:
        importlib.import_module("test_shop").test_charge_returns_the_reference()
    finally:
        sys.modules.pop("shop", None)
        sys.modules.pop("test_shop", None)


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
    assert (job.type, job.queue, json.loads(job.payload or b"")) == ("charge", "payments", ORDER)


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
