"""A server, a worker and the journal on Sentinel and on a cluster, used through the API and the console."""

from pathlib import Path
from typing import Any

import httpx
import pytest

from leaseforge.core.transitions.actions.journal_setting import enable_journal
from leaseforge.features.journal.migrate import migrate
from leaseforge.model.keys import queue_key
from leaseforge.store.async_store import connect
from tests.cluster.topologies import Topology, cluster_topology, sentinel_topology
from tests.console.browsing import Visitor
from tests.engine.features.journal.postgres import PostgresServer
from tests.support.leaseforge_processes import ADMIN, PASSWORD, start_api_server, start_worker
from tests.support.processes import StartProcess
from tests.support.waiting import eventually
from tests.support.webhook import serve_webhook

QUEUES = ("flow", "flow.next")
"""They are on different nodes of a cluster."""
PAGES = """/ /queues /queues/flow /jobs /jobs?q=tag:red /jobs/history /failed /schedules /schedules/tick /workers
/metrics /incidents /alerts /operations /audit /system /users /tokens /account /views /search?q=flo"""
READS = """/queues/flow/held-keys /queues/flow/composition /dlq/groups /delayed /jobs/search-fields /system/health
/metrics/throughput /metrics/types /metrics/history /metrics/trends /metrics/releases /incidents /audit"""


class Api:
    def __init__(self, client: httpx.Client) -> None:
        self.client = client

    def __call__(self, method: str, path: str, **body: Any) -> Any:
        response = self.client.request(method, f"/api{path}", json=body or None)
        assert response.is_success, f"{path}: {response.text}"
        return response.json() if response.content else None

    async def wait_for_jobs(self, query: str, count: int) -> None:
        await eventually(lambda: len(self("GET", f"/jobs?q={query}")["items"]) == count, within_s=40, every_s=0.3)

    async def run_bulk(self, action: str, query: str, **options: Any) -> int:
        """Returns the number of changed jobs."""
        path = "/bulk/" + self("POST", "/bulk", action=action, q=query, reason="a test", **options)["id"]
        await eventually(lambda: self("GET", path)["state"] == "ready", within_s=30, every_s=0.2)
        self("POST", f"{path}/run")
        await eventually(lambda: self("GET", path)["state"] == "done", within_s=30, every_s=0.2)
        return int(self("GET", path)["counts"]["done"])


async def run_jobs(api: Api) -> None:
    for queue in QUEUES:
        for _ in range(3):
            api("POST", "/jobs", type="echo", queue=queue, tags=["red"], key="acme", key_limit=1)
        api("POST", "/jobs", type="fail", queue=queue, max_attempts=1)
    api("PUT", "/schedules/tick", every_seconds=1, job={"type": "echo", "queue": "ticks"})
    await api.wait_for_jobs("tag:red state:completed", 6)
    await api.wait_for_jobs("state:dead", 2)
    await eventually(lambda: api("GET", "/jobs?q=queue:ticks state:completed")["items"], within_s=30, every_s=0.3)
    await eventually(lambda: len(api("GET", "/jobs/history?tag=red")["items"]) == 6, within_s=30, every_s=0.3)


async def delete_restore_and_move(api: Api) -> None:
    for queue in QUEUES:
        api("POST", "/jobs", type="echo", queue=queue, tags=["later"], delay_seconds=3600)
    assert await api.run_bulk("delete", "tag:later") == 2
    assert await api.run_bulk("restore", "tag:later") == 2
    assert await api.run_bulk("move", "tag:later queue:flow", to_queue="flow.next") == 1
    await api.wait_for_jobs("tag:later queue:flow.next state:scheduled", 2)


async def restore_from_journal(api: Api, topology: Topology) -> None:
    api("POST", "/jobs", type="echo", queue="flow", tags=["kept"], delay_seconds=3600, durability="journal")
    client = topology.primary.client
    assert client.delete(*client.keys(queue_key("flow", "*")))
    await api.wait_for_jobs("tag:kept", 1)


@pytest.mark.soak
@pytest.mark.timeout(300)
@pytest.mark.parametrize("kind", ["sentinel", "cluster"])
async def test_every_component_works(
    kind: str, processes: StartProcess, tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    postgres = PostgresServer()
    request.addfinalizer(postgres.close)
    await migrate(postgres.dsn())
    folder = tmp_path / kind
    with cluster_topology(folder, "flow") if kind == "cluster" else sentinel_topology(folder) as topology:
        async with connect(topology.url) as store:
            await store.run(enable_journal(max_entries=100_000, when_full="refuse"))
        server = start_api_server(processes, topology.url, PG_DSN=postgres.dsn(), ALERT_PRIVATE_HOSTS="127.0.0.1")
        worker = start_worker(processes, topology.url, "--demo", "--queues", "*")
        # The webhook closes last, because the server may send an alert until it stops.
        with serve_webhook() as webhook, server.process, worker, server.client(server.login()) as client:
            api = Api(client)
            api("PUT", "/alerts/ops", url=webhook.url)
            await run_jobs(api)
            await delete_restore_and_move(api)
            for path in READS.split():
                api("GET", path)
            job_id = api("GET", "/jobs?q=state:dead")["items"][0]["id"]
            async with httpx.AsyncClient(base_url=server.url, timeout=60, follow_redirects=True) as browser:
                console = Visitor(browser)
                await console.post("/console/login", username=ADMIN, password=PASSWORD)
                assert "DemoFailure" in await console.text(f"/console/jobs/{job_id}")
                for path in PAGES.split():
                    await console.text(f"/console{path}")
            await eventually(lambda: webhook.accepted, within_s=60)
            await restore_from_journal(api, topology)

    assert [line for line in server.process.output().splitlines() if '"level":"error"' in line.replace(" ", "")] == []
