"""The clients in docs/reference/grpc.md work as printed."""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support import Process
from tests.support.leaseforge_processes import PASSWORD, SharedServer, start_gateway, start_worker
from tests.support.node import NODE_PACKAGES, find_node

ROOT = Path(__file__).parents[2]
PAGE = (ROOT / "docs" / "reference/grpc.md").read_text(encoding="utf-8")
JOB_COMPLETED = r"^\S{36} QUEUED\n(?:.*\n)*completed \{\"order\": ?%d\}\n$"

pytestmark = pytest.mark.system


def examples(section: str, language: str) -> list[str]:
    text = PAGE.split(f"\n## {section}\n")[1].split("\n## ")[0]
    return re.findall(rf"^```{language}\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)


@pytest.fixture
def run(tmp_path: Path, api_server: SharedServer, processes: Callable[..., Process]) -> Callable[..., str]:
    """Writes a program beside queue.proto, gets a token as printed, and runs shell lines. Returns their output."""
    gateway = start_gateway(processes, api_server.redis_url).address
    start_worker(processes, api_server.redis_url, "--demo")
    shutil.copy(ROOT / "api" / "leaseforge_api" / "grpc" / "queue.proto", tmp_path)
    [get_token] = examples("Get a token", "sh")

    def run(lines: str, file: str, program: str, **environment: str) -> str:
        (tmp_path / file).write_text(program.replace("127.0.0.1:50051", gateway))
        script = (get_token + lines).replace("http://127.0.0.1:8080", api_server.process.url)
        ended = subprocess.run(
            ["bash", "-euo", "pipefail", "-c", script.replace("change-me-soon", PASSWORD)],
            cwd=tmp_path,
            env=os.environ | {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"} | environment,
            capture_output=True,
            text=True,
            timeout=60,
        )
        assert ended.returncode == 0, ended.stdout + ended.stderr
        return ended.stdout

    return run


def test_python_clients_work_as_printed(run: Callable[..., str]) -> None:
    [generate] = examples("Python", "sh")
    [enqueue_and_watch] = examples("Python", "python")
    [enqueue_many] = examples("Many jobs", "python")
    generate = generate.replace("pip install grpcio-tools\n", "")

    watched = run(f"{generate}python client.py", "client.py", enqueue_and_watch)
    many = run("python client.py", "client.py", enqueue_many)

    assert re.match(JOB_COMPLETED % 17, watched)
    assert many == "1000 jobs\n"


def test_the_node_client_works_as_printed(run: Callable[..., str]) -> None:
    node = find_node("@grpc/grpc-js")
    [program] = examples("Node.js", "js")

    printed = run(f"{node} client.js", "client.js", program, NODE_PATH=str(NODE_PACKAGES))

    assert re.match(JOB_COMPLETED % 18, printed)
