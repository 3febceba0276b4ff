"""A relay sends the rows that are left, and shows those that it cannot send."""

import asyncio
import json
import re
import sqlite3
import threading
import time
from contextlib import closing

import pytest
from sqlalchemy import StaticPool, create_engine
from sqlalchemy.orm import Session
from structlog.testing import capture_logs

import leaseforge
from leaseforge.client.default import redirect_to
from leaseforge.core.transitions.actions.journal_setting import disable_journal, enable_journal, wait_for_postgres
from leaseforge.core.transitions.enqueue.calls import enqueue_with_times
from leaseforge.model.errors import ReplicasUnavailable, StoreUnavailable
from leaseforge.model.limits import MIN_JOURNAL_ENTRIES
from leaseforge.observability.heartbeats import LoopHeartbeats
from leaseforge.sqlalchemy import enqueue_on_commit, relay_from
from leaseforge.sqlalchemy.table import ConnectionTable, PoolTable, relay
from leaseforge.store.call import ReplicaWait
from leaseforge.transactions import sender
from leaseforge.transactions.pending_jobs import prepare_job
from leaseforge.transactions.rows import encode_rows
from leaseforge.transactions.sender import Sender, Target
from leaseforge_worker.loops import pending_jobs_relay
from leaseforge_worker.monitoring.metrics import Exposition, Gauges, WorkerMetrics
from tests.support import eventually
from tests.support.raw_client import raw_client

pytestmark = pytest.mark.slow
OTHER = "single elsewhere:6379/0"


@leaseforge.task
def note(number: int) -> None: ...


ordered = note.using(key="ada", ordered=True)


@pytest.fixture
def client(redis_url):
    with leaseforge.Client(redis_url) as client:
        yield client


@pytest.fixture
def target(client):
    return Target(str(client.store.address), client.store.run, {"note"})


@pytest.fixture
def engine(tmp_path):
    engine = create_engine(f"sqlite:///{tmp_path}/shop.db")
    yield engine
    engine.dispose()


@pytest.fixture
def leave(engine, target):
    """Commits rows, as a process that then dies."""

    def leave(*jobs, age_s=10, redis=target.address, damage=b""):
        for job in jobs:
            prepare_job(job)
        rows = [(*row[:3], row[3] - age_s, damage or row[4]) for row in encode_rows(jobs, redis)]
        with engine.begin() as connection:
            assert ConnectionTable(connection).write(rows)
        return jobs

    return leave


@pytest.fixture
def waits(client, monkeypatch):
    """Turns the journal on, and nothing copies. Lists the stored jobs at each wait for it, which ends at once."""
    waits = []

    def wait(queues, **_):
        waits.append(stored(client))
        return wait_for_postgres(queues, timeout_s=0)

    client.run(enable_journal(max_entries=MIN_JOURNAL_ENTRIES, when_full="refuse"))
    monkeypatch.setattr("leaseforge.core.transitions.enqueue.calls.wait_for_postgres", wait)
    return waits


def stored(client):
    return sorted(json.loads(client.job(job.id).payload)["number"] for job in client.jobs())


def run_order(redis_url):
    numbers = []
    record = leaseforge.task(name="note")(lambda number: numbers.append(number))
    leaseforge.Worker([record], redis_url=redis_url, concurrency=1).run_until_idle()
    return numbers


def test_relay_creates_no_table(engine, target):
    assert relay(engine, target) is None
    assert PoolTable(engine).execute("SELECT name FROM sqlite_master") == []


def test_relay_sends_all_pages_in_order_and_leaves_young_rows(engine, target, leave, redis_url):
    leave(*map(ordered.job, range(120)))
    leave(ordered.job(120), age_s=-3600)  # from a process with a wrong clock
    leave(ordered.job(121), age_s=-2)

    assert relay(engine, target) is None

    assert (run_order(redis_url), len(PoolTable(engine).read_page(0))) == (list(range(121)), 1)


def test_row_for_another_address_is_sent_after_a_while_by_a_process_with_its_task(
    engine, target, leave, client, caplog
):
    leave(leaseforge.named_job("of_another_service", key="ada", ordered=True), age_s=90, redis=OTHER)
    leave(ordered.job(1), age_s=60, redis=OTHER)
    leave(ordered.job(2), note.job(3), redis=OTHER)
    leave(ordered.job(4), note.job(5))

    assert relay(engine, target) < time.time() - 80

    assert stored(client) == [1, 5]
    assert "row 1 of the table leaseforge_pending_jobs has waited for" in caplog.text
    assert f"it is for of_another_service on {OTHER}" in caplog.text


def test_row_that_cannot_be_sent_holds_back_only_its_key(engine, target, leave, client, caplog):
    leave(ordered.job(1), damage=b"\xc1")
    leave(ordered.job(2), note.job(3))
    leave(ordered.using(key="bob").job(4), redis=OTHER)
    leave(ordered.using(key="bob").job(5), ordered.using(key="eve").job(6))

    assert relay(engine, target)
    assert relay(engine, target)

    assert stored(client) == [3, 6]
    assert caplog.text.count("its job is unreadable") == 1


def test_outage_of_one_node_costs_one_try_and_does_not_hold_back_the_others(engine, target, leave, client, monkeypatch):
    def group_by_node(_client, queues):
        return [[queue for queue in queues if queue.startswith("frozen") == is_frozen] for is_frozen in (True, False)]

    def enqueue(jobs, answers):
        tries.append(jobs[0].queue)
        if jobs[0].queue.startswith("frozen"):
            raise StoreUnavailable("its node is down")
        return enqueue_with_times(jobs, answers)

    tries = []
    monkeypatch.setattr(client.store, "_group_by_server", group_by_node)
    monkeypatch.setattr(sender, "enqueue_with_times", enqueue)
    leave(note.using(queue="frozen-a").job(0), note.using(queue="frozen-b").job(1), note.job(2))

    assert relay(engine, target)
    assert (stored(client), tries) == ([2], ["frozen-a", "default"])


def test_late_journal_delays_only_the_commit_of_the_durable_job(engine, target, leave, client, waits, caplog):
    jobs = leave(ordered.using(durability="journal").job(1), ordered.job(2))

    for job in jobs:
        assert Sender(PoolTable(engine), target).send_commit([job])[job.receipt].enqueued.id == job.id

    assert (waits, stored(client)) == ([[1]], [1, 2])
    assert [row.receipt for row in PoolTable(engine).read_page(0)] == [jobs[0].receipt]
    assert caplog.text.count("keeps a copy") == 1


def test_relay_waits_for_the_journal_once_after_all_pages(engine, target, leave, waits, monkeypatch):
    for module in ("sender", "table"):
        monkeypatch.setattr(f"leaseforge.transactions.{module}.MAX_ROWS", 2)
    durable = ordered.using(durability="journal")
    leave(durable.job(1), durable.using(queue="other").job(2), ordered.job(3), durable.job(4), note.job(5))

    assert relay(engine, target)

    assert waits == [[1, 2, 3, 4, 5]]
    assert PoolTable(engine).execute("SELECT id FROM leaseforge_pending_jobs ORDER BY id") == [(1,), (2,), (4,)]


@pytest.mark.usefixtures("waits")
def test_row_restores_a_durable_job_until_the_journal_has_it(engine, target, leave, client, redis_url, monkeypatch):
    leave(note.using(durability="journal").job(1))
    assert relay(engine, target)
    with raw_client(redis_url) as redis:
        redis.flushdb()
    client.run(enable_journal(max_entries=MIN_JOURNAL_ENTRIES, when_full="refuse"))
    monkeypatch.setattr("leaseforge.core.transitions.enqueue.calls.wait_for_postgres", lambda *_, **__: ())

    assert relay(engine, target) is None
    assert (stored(client), PoolTable(engine).read_page(0)) == ([1], [])


@pytest.mark.usefixtures("waits")
def test_row_of_a_durable_job_does_not_outlast_the_journal(engine, target, leave, client, caplog):
    leave(note.using(durability="journal").job(1))
    assert relay(engine, target)
    client.run(disable_journal())

    assert relay(engine, target) is None
    assert (stored(client), PoolTable(engine).read_page(0)) == ([1], [])
    assert "1 committed job(s) are stored only in Redis" in caplog.text


@pytest.mark.usefixtures("waits")
def test_receipt_of_a_durable_job_expires_only_after_its_row(engine, target, leave, client, redis_url):
    def list_expiring():
        with raw_client(redis_url) as redis:
            return [redis.pttl(key) > 0 for job in jobs for key in redis.keys(f"*{job.receipt}")]

    durable = note.using(durability="journal", idempotency_key="once")
    jobs = leave(durable.job(1), durable.job(2))  # the second is refused

    assert relay(engine, target)
    assert list_expiring() == [False, True]

    client.run(disable_journal())
    assert relay(engine, target) is None
    assert list_expiring() == [True, True]


def test_missing_replica_holds_back_no_other_job(engine, target, leave, client, monkeypatch):
    def refuse(*_):
        waits.append(stored(client))
        raise ReplicasUnavailable("no replica")

    waits, send = [], client.store._send_replicated
    monkeypatch.setattr(
        client.store,
        "_send_replicated",
        lambda write, *more: (refuse if write.call.wait is ReplicaWait.REQUIRED else send)(write, *more),
    )
    *_, own = leave(ordered.using(durability="replicated").job(1), ordered.job(2))
    leave(ordered.job(3))

    assert Sender(PoolTable(engine), target).send_commit([own])[own.receipt]
    assert relay(engine, target)

    assert (waits, len(PoolTable(engine).read_page(0))) == ([[1, 2, 3]], 1)


def commit(engine, job):
    with Session(engine) as session, session.begin():
        enqueue_on_commit(session, job)


def test_commit_sends_a_left_durable_job_and_does_not_wait_for_its_copy(engine, leave, client, redis_url, waits):
    [left] = leave(note.using(durability="journal").job(1))

    with redirect_to(redis_url):
        commit(engine, note.job(2))

    assert (waits, stored(client)) == ([], [1, 2])
    assert [row.receipt for row in PoolTable(engine).read_page(0)] == [left.receipt]


@pytest.mark.usefixtures("waits")
def test_commit_whose_copy_has_arrived_also_confirms_left_rows(engine, leave, client, redis_url, monkeypatch):
    monkeypatch.setattr("leaseforge.core.transitions.enqueue.calls.wait_for_postgres", lambda *_, **__: ())
    leave(note.using(durability="journal").job(1))

    with redirect_to(redis_url):
        commit(engine, note.job(2))  # its relay cannot confirm the row
        commit(engine, note.using(durability="journal").job(3))

    assert (stored(client), PoolTable(engine).read_page(0)) == ([1, 2, 3], [])


@pytest.mark.usefixtures("waits")
def test_durable_commit_confirms_the_rows_that_hold_back_its_key(engine, leave, client, redis_url, monkeypatch):
    for module in ("sender", "table"):
        monkeypatch.setattr(f"leaseforge.transactions.{module}.MAX_ROWS", 3)
    monkeypatch.setattr("leaseforge.core.transitions.enqueue.calls.wait_for_postgres", lambda *_, **__: ())
    durable = ordered.using(durability="journal")
    left = leave(durable.job(1), durable.job(2), durable.job(3))

    with redirect_to(redis_url):
        commit(engine, ordered.job(4))  # it waits for no copy
        assert [row.receipt for row in PoolTable(engine).read_page(0)] == [job.receipt for job in left]
        commit(engine, durable.job(5))
        commit(engine, ordered.job(6))

    assert stored(client) == [1, 2, 3, 4, 5, 6]


def test_commits_do_not_try_a_frozen_node_again_and_again(engine, leave, client, redis_url, monkeypatch):
    def enqueue(jobs, answers):
        tries.append(jobs[0].queue)
        if jobs[0].queue == "frozen":
            raise StoreUnavailable("its node is down")
        return enqueue_with_times(jobs, answers)

    tries = []
    monkeypatch.setattr(sender, "enqueue_with_times", enqueue)
    monkeypatch.setattr(sender, "RELAY_EVERY_S", 0)
    leave(note.using(queue="frozen").job(1))

    with redirect_to(redis_url):
        commit(engine, note.job(2))
        commit(engine, note.job(3))

    assert (stored(client), tries) == ([2, 3], ["default", "frozen", "default"])


def test_commit_sends_the_left_rows_of_a_database_in_memory(target, client, redis_url, monkeypatch):
    monkeypatch.setattr(sender, "RELAY_EVERY_S", 0)
    prepare_job(left := note.job(1))

    with closing(sqlite3.connect(":memory:")) as only, redirect_to(redis_url):
        engine = create_engine("sqlite://", poolclass=StaticPool, creator=lambda: only)
        with engine.begin() as connection:
            ConnectionTable(connection).write(encode_rows([left], target.address))
        commit(engine, note.job(2))

        assert (stored(client), PoolTable(engine).read_page(0)) == ([1, 2], [])


def test_commit_does_not_overtake_a_long_backlog_of_its_key(engine, target, leave, redis_url):
    leave(*map(ordered.job, range(120)))
    jobs = leave(ordered.job(120))

    assert Sender(PoolTable(engine), target).send_commit(jobs) == {jobs[0].receipt: None}
    assert Sender(PoolTable(engine), target).send_commit(jobs)[jobs[0].receipt].enqueued.id == jobs[0].id
    assert run_order(redis_url) == list(range(121))


def test_relays_at_the_same_time_store_each_job_once_and_the_last_debounce_wins(engine, target, leave, client):
    debounced = note.using(unique="only", debounce=60)
    jobs = leave(*map(note.job, range(5)), debounced.job(7), debounced.job(8))
    rows = PoolTable(engine).read_page(0)
    relay(engine, target)
    client.delete(jobs[0].id, erase=True)

    late = PoolTable(engine)
    late.read_page = lambda _: rows[:-1]  # it has read the rows before the first relay deleted them
    Sender(late, target, is_worker=True).relay()

    assert stored(client) == [1, 2, 3, 4, 8]


@pytest.mark.anyio
async def test_worker_reports_the_wait_and_logs_an_unreadable_database_once(engine, leave, client, monkeypatch):
    monkeypatch.setattr(pending_jobs_relay, "RELAY_EVERY_S", 0.01)
    relays = []
    for module in ("api", "framework"):
        monkeypatch.setattr(f"leaseforge.sqlalchemy.{module}.relays", relays)
    failures, metrics = [], WorkerMetrics()
    relays.append(("broken", lambda _: failures.append(1) or 1 / 0))
    relay_from(engine)
    leave(note.job(1), age_s=90, redis=OTHER)
    exposition = Exposition(metrics, LoopHeartbeats(), lambda: Gauges(slots=1, degraded=False, lease_s=1))

    def read_wait_s():
        return float(re.search(rb"^leaseforge_pending_jobs_wait_seconds (.*)", exposition.text(), re.MULTILINE)[1])

    with capture_logs() as logs:
        loop = asyncio.create_task(pending_jobs_relay.PendingJobsRelay(client.store, metrics).run())
        await eventually(lambda: read_wait_s() >= 90 and len(failures) > 2)
        PoolTable(engine).execute("DELETE FROM leaseforge_pending_jobs")
        await eventually(lambda: read_wait_s() == 0)
        loop.cancel()
        await eventually(lambda: all(thread.name != "relay" for thread in threading.enumerate()))

    assert [(line["event"], line["database"]) for line in logs] == [("pending_jobs_unreadable", "broken")]
