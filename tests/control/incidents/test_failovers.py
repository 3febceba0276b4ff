"""What the incident of a failover says about lost writes."""

import asyncio
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.features.journal.lag import JournalLag
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import connect
from leaseforge_control.incidents.failovers import FailoverWatcher
from leaseforge_control.incidents.model import FailoverLoss, RestartLoss, Signals
from leaseforge_control.incidents.storage_rules import describe_failover, describe_restart
from leaseforge_control.incidents.store import sync_incidents
from leaseforge_control.live.poller import Live
from tests.cluster.redis_cluster import Node, running_node
from tests.cluster.topologies import REPLICATION
from tests.support.server_reports import HEALTHY
from tests.support.servers import chosen_binary
from tests.support.waiting import eventually_sync

pytestmark = pytest.mark.slow

SAFE, CHECKED = (datetime(2026, 1, 1, 9, 30, second, tzinfo=UTC) for second in (5, 8))
LOSS = FailoverLoss(SAFE, CHECKED, has_lost_writes=True, missing_jobs={})


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[tuple[Node, Node]]:
    config = REPLICATION | {"repl-ping-replica-period": "3600", "repl-diskless-sync": "no"}
    with (
        running_node(tmp_path / "a", chosen_binary(), config) as primary,
        running_node(tmp_path / "b", chosen_binary(), config) as replica,
    ):
        replica.client.replicaof("127.0.0.1", primary.port)
        eventually_sync(lambda: replica.client.info("replication")["master_link_status"] == "up", within_s=30)
        yield primary, replica


@pytest.mark.parametrize(
    ("lost", "enqueued_since", "text"),
    [(0, 1, "No loss seen."), (3, 0, "at least 3 jobs (3 in mail)."), (3, 3, "may include jobs.")],
)
async def test_all_servers_report_the_loss_that_one_has_seen(
    nodes: tuple[Node, Node], monkeypatch: pytest.MonkeyPatch, lost: int, enqueued_since: int, text: str
) -> None:
    primary, replica = nodes
    async with connect(primary.server.url) as store, connect(replica.server.url) as promoted:
        watcher = FailoverWatcher(store)
        await store.run(enqueue_jobs([new_job("echo", queue="mail", durability="replicated")]))
        await watcher.sample()
        replica.client.replicaof("NO", "ONE")
        for target in [store] * lost + [promoted] * enqueued_since:
            await target.run(enqueue_jobs([new_job("echo", queue="mail")]))
        await watcher.sample()
        for method in ("run", "primaries"):
            monkeypatch.setattr(store, method, getattr(promoted, method))

        seen = await Live(promoted, failovers=watcher).snapshot()
        await promoted.run(sync_incidents(seen.incidents, seen.now))
        restarted = await Live(promoted, failovers=FailoverWatcher(promoted)).snapshot()

    (incident,) = (incident for incident in seen.incidents if incident.kind in ("failover", "restart_loss"))
    assert text in incident.cause
    assert incident.is_critical is bool(lost)
    assert incident in restarted.incidents


@pytest.mark.parametrize(
    ("loss", "has_journal", "text"),
    [
        (None, False, "Its time and losses are unknown"),
        (replace(LOSS, has_lost_writes=False), False, "Writes after 09:30:08 UTC could not be checked."),
        (LOSS, False, "The loss began after 09:30:05 UTC. The old primary was last seen at 09:30:08 UTC."),
        (LOSS, True, "The journal restores the jobs that reached Postgres."),
        (replace(LOSS, safe_until=None), False, "The loss began at an unknown time."),
        (
            replace(LOSS, missing_jobs=dict.fromkeys("abcde", 1) | {"f": 9}),
            False,
            "at least 14 jobs (9 in f, 1 in a, 1 in b, 1 in c, 1 in d, and more in other queues).",
        ),
    ],
)
def test_the_incident_says_only_what_is_known(loss: FailoverLoss | None, has_journal: bool, text: str) -> None:
    signals = Signals(journal=JournalLag(when_full="refuse" if has_journal else ""))

    assert text in describe_failover(HEALTHY, loss, signals, CHECKED).cause


@pytest.mark.parametrize(
    ("state", "is_said"),
    [({"replicas_in_sync": 1}, True), ({}, False), ({"replicas_in_sync": 1, "is_wait_refused": True}, False)],
)
def test_the_incident_says_if_clients_have_noticed_the_lost_jobs(state, is_said):
    incident = describe_failover(replace(HEALTHY, **state), replace(LOSS, missing_jobs={"a": 1}), Signals(), CHECKED)

    assert ("repeated these jobs or got an error" in incident.cause) is is_said


@pytest.mark.parametrize(
    ("saved", "titles"), [(0, ["Redis came back empty"]), (1, ["Redis restarted and lost data"]), (2, [])]
)
async def test_a_restart_is_an_incident_if_it_loses_jobs(tmp_path, saved, titles):
    with running_node(tmp_path, chosen_binary(), {}) as node:
        async with connect(node.server.url) as store:
            watcher = FailoverWatcher(store)
            for number in (1, 2):
                await store.run(enqueue_jobs([new_job("echo", queue="mail")]))
                if number == saved:
                    node.client.save()
            await watcher.sample()

            await asyncio.to_thread(node.server.stop)
            await asyncio.to_thread(node.server.start)
            await watcher.sample()

            seen = await Live(store, failovers=watcher).snapshot()
            await store.run(sync_incidents(seen.incidents, seen.now))
            on_another_server = await Live(store, failovers=FailoverWatcher(store)).snapshot()

    for snapshot in (seen, on_another_server):
        assert [each.title for each in snapshot.incidents if each.kind == "restart_loss"] == titles


async def test_a_server_that_saw_only_an_earlier_restart_shows_the_latest(store):
    now = datetime.now(UTC)
    watcher = FailoverWatcher(store)
    watcher.restart_loss = RestartLoss(now - timedelta(days=1), ("mail",), is_empty=False)
    latest = describe_restart(RestartLoss(now, ("mail",), is_empty=True), Signals())
    await store.run(sync_incidents([latest], now))

    assert latest in (await Live(store, failovers=watcher).snapshot()).incidents
