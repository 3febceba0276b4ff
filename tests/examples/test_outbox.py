"""The outbox of frameworks.md stores each committed job once, with its options."""

import json
import runpy
import signal
import sys
from types import SimpleNamespace

import pytest
from sqlalchemy.orm import Session

from leaseforge import Client, task
from tests.support import eventually_sync
from tests.support.docs import ROOT

EXAMPLE = ROOT / "examples" / "assistant"


@task(queue="payments", priority=3, key=lambda customer: customer, ordered=True, cost=40, search=["order"])
def charge(order: int, customer: str = "ada") -> None: ...


@pytest.fixture
def recipe(tmp_path, monkeypatch):
    monkeypatch.setenv("DATABASE_URL", f"sqlite:///{tmp_path}/shop.db?timeout=60")
    recipe = SimpleNamespace(**runpy.run_path(str(EXAMPLE / "outbox.py")))
    recipe.outbox.create(recipe.engine)
    yield recipe
    recipe.engine.dispose()


@pytest.fixture
def client(redis_url):
    with Client(redis_url) as client:
        yield client


@pytest.fixture
def start_relay(recipe, redis_url, processes):
    env = {"LEASEFORGE_REDIS_URL": redis_url, "LEASEFORGE_METRICS_ADDR": "off", "LEASEFORGE_LEASE_SECONDS": "2"}
    return lambda: processes([sys.executable, "-m", "leaseforge_cli", "worker", "outbox"], cwd=EXAMPLE, env=env)


def commit(recipe, *jobs):
    with Session(recipe.engine) as session, session.begin():
        for job in jobs:
            recipe.add_to_outbox(session, job)


def is_empty(recipe):
    with recipe.engine.connect() as database:
        return not database.execute(recipe.outbox.select()).all()


def orders(client):
    return sorted(json.loads(client.job(job.id).payload)["order"] for job in client.jobs("type:charge"))


def test_committed_jobs_keep_their_options_and_a_conflict_blocks_none(recipe, client, start_relay):
    with Session(recipe.engine) as rolled_back:
        recipe.add_to_outbox(rolled_back, charge.job(1))
    keyed = charge.using(idempotency_key="same")
    job = charge.using(delay=600, expires=60, timeout=7, max_attempts=2, tags=["gift"]).job(4)
    commit(recipe, keyed.job(2), keyed.job(2), keyed.job(3), job)
    client.enqueue("relay", queue="outbox")

    start_relay().wait_for_output("dropped a job")

    eventually_sync(lambda: is_empty(recipe))
    assert orders(client) == [2, 4]
    stored = client.job(job.id)
    assert (stored.state, stored.priority, stored.options) == ("scheduled", 3, job.options)
    assert (stored.key, stored.ordered, stored.cost) == ("ada", True, 40)
    assert (stored.expires_at - stored.created_at).total_seconds() == 660
    assert [found.id for found in client.jobs("order:4 tag:gift")] == [job.id]


def test_relay_that_is_killed_before_it_deletes_a_row_stores_no_second_job(recipe, client, start_relay):
    job = charge.job(1)
    commit(recipe, job)
    with recipe.engine.connect() as lock:
        lock.exec_driver_sql("BEGIN IMMEDIATE")  # the relay can read, and waits at its DELETE
        relay = start_relay()
        eventually_sync(lambda: orders(client))
        relay.signal(signal.SIGKILL)
        relay.wait()
    client.delete(job.id, erase=True)  # as if it had run and been trimmed

    start_relay()

    eventually_sync(lambda: is_empty(recipe))
    assert orders(client) == []
