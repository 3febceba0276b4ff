"""Commands and programs explain an environment that probably is a mistake."""

import os
import shlex
import subprocess
import sys

import pytest

from leaseforge import Client
from leaseforge.common.setting_names import warn_of_misspelled_settings
from leaseforge.model.errors import StoreUnavailable
from leaseforge_cli.commands import worker
from leaseforge_cli.exit_codes import ExitCode

MISSPELLED = {
    "LEASEFORGE_CONCURRENCY": "LEASEFORGE_WORKER_CONCURRENCY",
    "LEASEFORGE_DRAIN": "LEASEFORGE_DRAIN_SECONDS",
    "LEASEFORGE_MAX_MEMORY": "LEASEFORGE_WORKER_MAX_MEMORY_MB",
    "LEASEFORGE_METRIC_TOKEN": "LEASEFORGE_METRICS_TOKEN",
    "LEASEFORGE_OIDC_ALLOWED_ORIGINS": "LEASEFORGE_OIDC_RETURN_URLS",
    "LEASEFORGE_REDIS_ADDR": "LEASEFORGE_REDIS_URL",
    "LEASEFORGE_REDIS_PASSWORD": "LEASEFORGE_REDIS_URL",
    "LEASEFORGE_WORKER_QUEUES_FILE": "LEASEFORGE_WORKER_QUEUES",
    "leaseforge_log_level": "LEASEFORGE_LOG_LEVEL",
}
OTHERS = """
    LEASEFORGE_METRICS_TOKEN_FILE LEASEFORGE_TEST_SEED LEASEFORGE_VERSION LEASEFORGE_WORKERS LEASEFORGE_PORT
    LEASEFORGE_SERVER_PORT LEASEFORGE_REDIS_PORT_6379_TCP_ADDR LEASEFORGE_REDIS_SERVICE_HOST
    LEASEFORGE_GATEWAY_SERVICE_PORT_GRPC CONCURRENCY LEASEFORGE_QUEUE LEASEFORGE_URL LEASEFORGE_TIMEOUT LEASEFORGE_NAME
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    "arguments",
    [["-m", "leaseforge_cli", "version"], ["-c", "from leaseforge import Client; Client(), Client()"]],
    ids=["command", "program"],
)
def test_misspelled_setting_warns_once_without_its_value(arguments):
    environment = os.environ | dict.fromkeys([*MISSPELLED, *OTHERS.split()], "hunter2")

    ended = subprocess.run([sys.executable, *arguments], env=environment, capture_output=True, text=True, check=True)

    assert ended.stderr.splitlines() == [
        f"{name} is not a setting, and has no effect. Did you mean {intended}?" for name, intended in MISSPELLED.items()
    ]


def test_unknown_setting_without_a_similar_one_is_reported(monkeypatch, caplog):
    monkeypatch.setenv("LEASEFORGE_BACKOFF_BASE", "5")

    warn_of_misspelled_settings.__wrapped__()

    assert "LEASEFORGE_BACKOFF_BASE is not a setting of Leaseforge" in caplog.text


@pytest.fixture
def project(tmp_path, monkeypatch):
    """A current folder in which the worker finds no Redis. It does not try, because the machine may have one."""

    def refuse(*_, **__):
        raise StoreUnavailable("connection refused")

    monkeypatch.setattr(worker, "run_worker", refuse)
    (folder := tmp_path / "my shop").mkdir()
    monkeypatch.chdir(folder)
    return folder


@pytest.mark.parametrize(
    ("command", "code"), [("worker --demo", ExitCode.STORE_UNAVAILABLE), ("users list", ExitCode.SETTINGS)]
)
def test_error_beside_dev_prints_its_exports(run, project, command, code):
    assert "export" not in run(*command.split()).err
    (project / ".leaseforge/redis").mkdir(parents=True)
    (secret_file := project / ".leaseforge/auth-secret").write_text("hunter2")

    failed = run(*command.split())

    export, url, secret = shlex.split(failed.err.splitlines()[-1])
    assert (failed.code, export, secret) == (code, "export", f"LEASEFORGE_AUTH_SECRET_FILE={secret_file}")
    with Client(url.removeprefix("LEASEFORGE_REDIS_URL=")) as exported, Client() as program:
        assert exported.store.address == program.store.address
    assert "hunter2" not in failed.err


def test_error_of_a_chosen_redis_prints_no_exports(run, project, monkeypatch):
    (project / ".leaseforge/redis").mkdir(parents=True)
    monkeypatch.setenv("LEASEFORGE_REDIS_URL", f"unix://{project.parent}/chosen.sock")

    assert run("worker", "--demo").err == "leaseforge: connection refused\n"
