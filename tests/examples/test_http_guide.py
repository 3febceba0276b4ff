"""The producer of docs/guides/http.md gets its result with the token that the guide describes."""

import os
import subprocess
from pathlib import Path

import pytest

from leaseforge import Client, Worker
from tests.support.docs import run_python, sources
from tests.support.programs import find_program


@pytest.mark.system
def test_repeated_run_prints_the_result_of_one_job(api_server, tmp_path):
    node = find_program("node")
    program, command, printed = (sources("guides/http.md", language)[0] for language in ("js", "sh", "text"))
    (tmp_path / "invoice.mjs").write_text(program)
    create_invoice = run_python("guides/http.md")["create_invoice"]
    with api_server.process.client(api_server.admin) as http:
        token = http.post("/api/tokens", json={"name": "shop", "kind": "service", "role": "producer"}).json()["token"]
    command = command.replace("http://127.0.0.1:8080", api_server.process.url).replace("your token", token)
    env = {"PATH": f"{Path(node).parent}:{os.defpath}"}

    with Worker([create_invoice], redis_url=api_server.redis_url):
        outputs = [
            subprocess.check_output(["sh", "-c", command], cwd=tmp_path, env=env, text=True, timeout=60)
            for _ in range(2)
        ]

    assert outputs == [printed, printed]
    with Client(api_server.redis_url) as client:
        [job] = client.jobs("")
    from_python = create_invoice.job("acme", 7)
    assert (job.queue, job.key) == (from_python.queue, from_python.key)
