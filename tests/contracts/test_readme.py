"""The README's lines work when they are pasted, and its links lead somewhere."""

import json
import os
import re
import runpy
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from types import ModuleType

import pytest

import leaseforge
from leaseforge import Client, Worker
from leaseforge.client.default import redirect_to
from leaseforge.core.queries.jobs import get_job
from leaseforge.features.workers.queries import list_workers
from leaseforge.model.states import JobState
from leaseforge.store.sync_store import SyncStore
from leaseforge_worker.loader import load_tasks
from tests.support import Process, eventually_sync, free_port
from tests.support.programs import find_program

ROOT = Path(__file__).parents[2]
README = (ROOT / "README.md").read_text(encoding="utf-8")
CONCEPTS = (ROOT / "docs" / "concepts.md").read_text(encoding="utf-8")
DEMO = (ROOT / "docs" / "operations/demo.md").read_text(encoding="utf-8")

pytestmark = pytest.mark.timeout(240)


def blocks(text: str, language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)


@pytest.mark.system
def test_the_demo_works_as_printed(
    tmp_path: Path, redis_url: str, sync_store: SyncStore, processes: Callable[..., Process]
) -> None:
    find_program("curl")
    start, steer = blocks(DEMO, "sh")
    [variable] = re.findall(r"^(LEASEFORGE_ADMIN_PASSWORD)=(\S+) make run$", start.strip())
    port = free_port()
    running = processes(
        [sys.executable, "-c", "from leaseforge_cli.main import main; main()", "dev"],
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

    script = steer.replace("127.0.0.1:8080", f"127.0.0.1:{port}")
    pasted = subprocess.run(["bash", "-euo", "pipefail", "-c", script], capture_output=True, text=True, timeout=60)

    assert pasted.returncode == 0, pasted.stdout + pasted.stderr
    answers = [json.loads(line) for line in pasted.stdout.splitlines()]
    assert [answer for answer in answers if "title" in answer and "status" in answer] == []
    running.wait_for_output("worker was ended by SIGKILL; restarting it")
    eventually_sync(lambda: sync_store.run(get_job(answers[0]["id"])).state is JobState.COMPLETED, within_s=60)
    running.signal(signal.SIGINT)
    assert running.wait(within_s=60) == 0


def test_the_first_task_runs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, redis_url: str, capsys) -> None:
    [source] = blocks(README, "python")
    file = tmp_path / "mail.py"
    file.write_text(source)
    monkeypatch.setenv("LEASEFORGE_REDIS_URL", redis_url)

    with Worker([runpy.run_path(str(file))["welcome"]]):
        runpy.run_path(str(file), run_name="__main__")

    assert "sent to ada@example.com" in capsys.readouterr().out.splitlines()


@pytest.mark.system
def test_the_http_example_enqueues_reads_and_pauses(api_server, tmp_path: Path) -> None:
    find_program("curl")
    [script] = (block for block in blocks(README, "sh") if "curl" in block)
    (tmp_path / "mail.py").write_text(blocks(README, "python")[0])
    with api_server.process.client(api_server.admin) as http:
        token = http.post("/api/tokens", json={"name": "readme", "role": "operator"}).json()["token"]
    command = ["sh", "-euc", script.replace("http://127.0.0.1:8080", api_server.process.url)]
    environment = {"PATH": os.environ["PATH"], "TOKEN": token}
    welcome = runpy.run_path(str(tmp_path / "mail.py"))["welcome"]

    with Worker([welcome], redis_url=api_server.redis_url), Client(api_server.redis_url) as client:
        output = subprocess.check_output(command, env=environment, text=True, timeout=60)

        job, paused, resumed = map(json.loads, output.splitlines())
        assert (job["queue"], paused["name"], paused["paused"], resumed["paused"]) == ("mail", "mail", True, False)
        assert client.result(job["id"], timeout=60) == "sent to ada@example.com"


def test_the_first_workflow_runs_and_obeys_a_pause(monkeypatch: pytest.MonkeyPatch, redis_url: str, capsys) -> None:
    onboarding = ModuleType("onboarding")
    monkeypatch.setitem(sys.modules, "onboarding", onboarding)
    [source] = blocks(CONCEPTS, "python")
    exec(source, vars(onboarding))
    names = {"onboard": onboarding.onboard, "leaseforge": leaseforge}
    enqueue, send_signal = re.findall(r"`(job = .*?|leaseforge\.default_client.*?)`", CONCEPTS)

    with redirect_to(redis_url), Client() as client, Worker(load_tasks(["onboarding"])) as worker:
        client.set_limits("mail", max_running=1)  # creates the queue, which the worker may not have reported yet
        client.pause("mail")
        exec(enqueue, names)
        eventually_sync(lambda: client.queue("mail").counts[JobState.READY])
        assert client.queue("mail").counts[JobState.COMPLETED] == 0

        client.resume("mail")
        eventually_sync(lambda: client.queue("mail").counts[JobState.COMPLETED])
        exec(send_signal, names)
        worker.run_until_idle(skip_delays=True)

    assert "Tips for the team plan" in capsys.readouterr().out.splitlines()


def test_the_speed_figures_are_those_of_the_performance_page() -> None:
    def rates(page: str, heading: str) -> list[dict[str, int]]:
        table = re.findall(r"^\|.*?\| (.*) \|$", page.split(heading)[1], re.MULTILINE)
        names, *rows = (line.split(" | ") for line in table if "---" not in line)
        return [
            {
                name.removesuffix(" (Node.js)"): round(int(rate.replace(",", "")), -2)
                for name, rate in zip(names, row, strict=True)
                if name != "times as fast"
            }
            for row in rows[:3]
        ]

    page = (ROOT / "docs/reference/performance.md").read_text("utf-8")
    shown = rates(README, "## Speed")

    assert len(shown) == 3
    assert shown == rates(page, "## Beside other queues")


def test_each_reason_to_choose_us_names_its_tests() -> None:
    claims = README.split("## Why Leaseforge")[1].split("\n## ")[0].split("\n- ")[1:]

    assert claims
    for claim in claims:
        tests = re.findall(r"<!-- (\S+)::(test_\w+) -->", claim)
        assert tests, claim
        for path, name in tests:
            assert f"def {name}(" in (ROOT / path).read_text(encoding="utf-8")


def test_the_test_command_of_the_readme_is_the_one_ci_runs() -> None:
    [command] = re.findall(r"^make test\S*", README, re.MULTILINE)

    assert command in (ROOT / ".ci" / "run").read_text(encoding="utf-8").splitlines()
