"""Leaseforge on a Redis without the commands that managed services block."""

from collections.abc import Iterator
from itertools import takewhile
from pathlib import Path

import httpx
import pytest
import redis

from leaseforge import Client
from leaseforge.model.errors import StoreUnsuitable
from leaseforge.store.async_store import connect
from leaseforge.store.checks.inspection import check_at_start
from leaseforge.store.permissions import worker_permissions
from leaseforge.store.sync_store import connect_sync
from tests.console.browsing import Visitor
from tests.support.leaseforge_processes import ADMIN, LEASEFORGE, PASSWORD, start_api_server, start_worker
from tests.support.processes import StartProcess
from tests.support.servers import chosen_binary, launch_server

BLOCKED = ("ACL", "CLIENT", "CLUSTER", "COMMAND", "CONFIG", "DEBUG", "MEMORY", "OBJECT", "SLOWLOG", "WAIT")


@pytest.fixture(params=["removed", pytest.param("denied", marks=pytest.mark.soak)])
def url(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[str]:
    file = tmp_path / "blocked.conf"
    if request.param == "removed":
        file.write_text("".join(f'rename-command {name} ""\n' for name in BLOCKED))
    else:
        file.write_text("user default on nopass ~* +@all " + " ".join(f"-{name}" for name in BLOCKED))
    server = launch_server(tmp_path, chosen_binary(), {"include": str(file)})
    yield server.url
    server.stop()


async def test_only_replicated_jobs_and_the_slow_log_need_blocked_commands(url: str, processes: StartProcess) -> None:
    check = processes([*LEASEFORGE, "check"], env={"LEASEFORGE_REDIS_URL": url})
    start_worker(processes, url, "--demo", "--queues", "*", wait=False)
    server = start_api_server(processes, url)

    assert check.wait(within_s=60) == 0, check.output()
    async with httpx.AsyncClient(base_url=server.url, timeout=60) as browser:
        console = Visitor(browser)
        await console.post("/console/login", username=ADMIN, password=PASSWORD)
        assert "Slow log unavailable" in await console.text("/console/system")
    with Client(url) as client:
        assert client.result(client.enqueue("echo", "hello"), timeout=60) == "hello"
        with pytest.raises(StoreUnsuitable, match="The primary has the job"):
            client.enqueue("echo", queue="kept", delay=3600, durability="replicated")
        assert sum(client.queue("kept").counts.values()) == 1


async def test_checks_ask_only_for_the_default_sections_of_info(url: str) -> None:
    """Upstash does not document `INFO everything`, and returns no fields for unknown sections."""
    with redis.Redis.from_url(url) as raw, raw.monitor() as monitor, connect_sync(url) as blocking:
        blocking.info()
        async with connect(url) as store:
            await store.info()
            await store.servers()
            await check_at_start(store, worker_permissions())
        raw.echo("end")
        sent = takewhile(lambda command: command != "ECHO end", (line["command"] for line in monitor.listen()))

        assert {command for command in sent if command.startswith("INFO")} == {"INFO"}
