"""The README's lines work when they are pasted, and its links lead somewhere."""

import asyncio
import json
import re
import runpy
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import httpx
import pytest

from leaseforge import Worker
from leaseforge.core.queries.jobs import get_job
from leaseforge.features.workers.queries import list_workers
from leaseforge.model.jobs import JobState
from leaseforge.store.sync_store import SyncStore
from leaseforge_cli.exit_codes import ExitCode
from tests.support import Process, eventually_sync, free_port
from tests.support.programs import find_program

ROOT = Path(__file__).parents[2]
README = (ROOT / "README.md").read_text(encoding="utf-8")
TOUR = (ROOT / "docs" / "tour.md").read_text(encoding="utf-8")

pytestmark = pytest.mark.timeout(240)


def blocks(text: str, language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)


@pytest.mark.system
def test_the_five_minutes_work_as_printed(
    tmp_path: Path, redis_url: str, sync_store: SyncStore, processes: Callable[..., Process]
) -> None:
    find_program("curl")
    start, submit, by_command, steer, own_tasks, own_job = blocks(TOUR, "sh")
    [variable] = re.findall(r"^(LEASEFORGE_ADMIN_PASSWORD)=(\S+) make run$", start.strip())
    write_tasks, _, start_own = own_tasks.strip().rpartition("\n")
    assert start_own == ".venv/bin/leaseforge dev mytasks"
    subprocess.run(["bash", "-euc", write_tasks], cwd=tmp_path, timeout=30, check=True)
    port = free_port()
    running = processes(
        [sys.executable, "-c", "from leaseforge_cli.main import main; main()", "dev", "mytasks"],
        cwd=tmp_path,
        env={
            variable[0]: variable[1],
            "LEASEFORGE_REDIS_URL": redis_url,
            "LEASEFORGE_API_ADDR": f"127.0.0.1:{port}",
            "LEASEFORGE_METRICS_ADDR": "127.0.0.1:0",
            "LEASEFORGE_DEMO_LOAD": "0",
        },
    )
    running.wait_for_output("Leaseforge is running", within_s=60)
    eventually_sync(lambda: sync_store.run(list_workers()).items)

    script = (submit + steer + own_job).replace("127.0.0.1:8080", f"127.0.0.1:{port}")
    pasted = subprocess.run(["bash", "-euo", "pipefail", "-c", script], capture_output=True, text=True, timeout=60)

    assert pasted.returncode == 0, pasted.stdout + pasted.stderr
    told = (submit + by_command).replace("127.0.0.1:8080", f"127.0.0.1:{port}")
    commands = told.replace(".venv/bin/leaseforge", f"{sys.executable} -m leaseforge_cli")
    by_hand = subprocess.run(["bash", "-euo", "pipefail", "-c", commands], capture_output=True, text=True, timeout=90)
    # Whether the rate is reached depends on the machine.
    assert by_hand.returncode in (0, ExitCode.RATE_NOT_REACHED), by_hand.stdout + by_hand.stderr
    assert "100 of 100" in by_hand.stdout
    answers = [json.loads(line) for line in pasted.stdout.splitlines()]
    assert [answer for answer in answers if "title" in answer and "status" in answer] == []
    running.wait_for_output("worker was ended by SIGKILL; restarting it")
    email = answers[-1]["id"]
    eventually_sync(lambda: sync_store.run(get_job(email)).state is JobState.COMPLETED, within_s=60)
    result = sync_store.run(get_job(email)).result
    assert result == b'"sent to ada@example.com, attempt 1"'
    running.signal(signal.SIGINT)
    assert running.wait(within_s=60) == 0


def test_signup_request_runs_the_task(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, redis_url: str) -> None:
    [source] = blocks(README, "python")
    [url] = re.findall(r"curl -X POST '(.*)'", README)
    file = tmp_path / "mail.py"
    file.write_text(source)
    monkeypatch.setenv("LEASEFORGE_REDIS_URL", redis_url)
    mail = runpy.run_path(str(file))

    with mail["client"] as client, Worker([mail["welcome"]]):
        response = asyncio.run(httpx.AsyncClient(transport=httpx.ASGITransport(mail["web"])).post(url))

        assert client.result(response.json()["job"], timeout=30) == "sent to ada@example.com"


def test_the_test_command_of_the_readme_is_the_one_ci_runs() -> None:
    [command] = blocks(README.split("\n## Contributing\n")[1], "sh")

    assert command.strip() in (ROOT / ".ci" / "run").read_text(encoding="utf-8").splitlines()
