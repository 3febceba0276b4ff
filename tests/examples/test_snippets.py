"""The short examples in the documentation run as printed, given the names that they assume."""

import os
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from leaseforge import Client, Context, Worker, task
from leaseforge.testing import run_task
from tests.support.docs import sources
from tests.support.leaseforge_processes import PASSWORD, SharedServer
from tests.support.programs import find_program


@dataclass
class Order:
    number: int
    customer: str


@task(queue="payments", max_attempts=1)
def charge(ctx: Context, order: Order) -> str:
    if order.customer == "acme":
        raise ConnectionError("timeout")
    return f"charged {order.number}"


def run(source: str, **names: Any) -> dict[str, Any]:
    exec(source, names)
    return names


@pytest.fixture
def client(redis_url: str) -> Iterator[Client]:
    with Client(redis_url) as client:
        yield client


def test_client_reference_retries_in_bulk(api_server: SharedServer) -> None:
    with Client(api_server.redis_url) as client:
        client.enqueue(charge, Order(7, "acme"), tags=["customer:acme"])
        Worker([charge], redis_url=api_server.redis_url).run_until_idle()

        assert run(sources("reference/client.md", "python")[-1], client=client)["operation"].counts.done == 1


def test_search_guide_finds_a_job_and_its_family(client: Client, capsys: pytest.CaptureFixture[str]) -> None:
    declare, print_family = sources("operations/search.md", "python")
    client.enqueue(run(declare)["charge_card"].job(4711, "ada"))

    [job] = client.jobs("order:4711")
    run(print_family, client=client, job=job.id)

    assert f"charge_card {job.state}" in capsys.readouterr().out


def test_tracing_guide_enqueues_a_follow_up() -> None:
    declare = sources("operations/tracing.md", "python")[0]

    assert [job.type for job in run_task(run(declare)["charge"].job(7)).follow_ups] == ["send_receipt"]


@pytest.mark.system
def test_api_commands_work(api_server: SharedServer, tmp_path: Path) -> None:
    find_program("curl")
    [enqueue] = sources("reference/api.md", "sh")
    enqueue = enqueue.replace("http://127.0.0.1:8080", api_server.process.url).replace("...", PASSWORD)

    output = subprocess.check_output(
        ["bash", "-euc", enqueue],
        env={"HOME": str(tmp_path), "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"},
        text=True,
        timeout=60,
    )

    assert "201 Created" in output
