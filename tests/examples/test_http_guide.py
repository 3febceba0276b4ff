"""The producer of docs/guides/http.md gets its result with the token that the guide describes."""

import os
import subprocess
from pathlib import Path

import pytest

from leaseforge import Client, Worker
from leaseforge.core.catalog.task_catalog import read_recent_catalog
from tests.support import eventually_sync
from tests.support.docs import run_python, sources
from tests.support.programs import find_program


def is_published(redis_url):
    with Client(redis_url) as client:
        return client.run(read_recent_catalog(0)).versions


@pytest.mark.system
def test_repeated_run_prints_the_result_of_one_job(api_server, tmp_path):
    node = find_program("node")
    program, printed = (sources("guides/http.md", language)[0] for language in ("js", "text"))
    first_request, command = sources("guides/http.md", "sh")[:2]
    (tmp_path / "invoice.mjs").write_text(program)
    create_invoice = run_python("guides/http.md")["create_invoice"]
    with api_server.process.client(api_server.admin) as http:
        token = http.post("/api/tokens", json={"name": "shop", "kind": "service", "role": "producer"}).json()["token"]
    command = command.replace("http://127.0.0.1:8080", api_server.process.url).replace("your token", token)
    env = {"PATH": f"{Path(node).parent}:{Path(find_program('curl')).parent}:{os.defpath}"}
    settings = {"LEASEFORGE_API_URL": api_server.process.url, "LEASEFORGE_TOKEN": token}

    with Worker([create_invoice], redis_url=api_server.redis_url):
        eventually_sync(lambda: is_published(api_server.redis_url))
        subprocess.check_output(["sh", "-c", first_request], env=env | settings, timeout=60)
        outputs = [
            subprocess.check_output(["sh", "-c", command], cwd=tmp_path, env=env, text=True, timeout=60)
            for _ in range(2)
        ]

    assert outputs == [printed, printed]
    with Client(api_server.redis_url) as client:
        jobs = list(client.jobs(""))
    from_python = create_invoice.job("acme", 7)
    assert [(job.queue, job.key) for job in jobs] == [(from_python.queue, from_python.key)] * 2
