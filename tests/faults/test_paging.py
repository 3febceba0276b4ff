"""A paging task inside a transaction stores each page, also when its worker is killed."""

import signal
import uuid

import psycopg
import pytest

from leaseforge import Client
from tests.support.audit import audit_all
from tests.support.leaseforge_processes import start_worker
from tests.support.raw_client import raw_client


@pytest.mark.parametrize("library", ["django", "sqlalchemy", "psycopg"])
def test_each_page_is_stored_despite_kills_before_and_after_a_commit(library, postgres, redis_url, processes, tmp_path):
    table = f"pages_{uuid.uuid4().hex}"
    env = {"PAGES_DSN": postgres.dsn(), "PAGES_FOLDER": str(tmp_path), "PAGES_TABLE": table}

    def start():
        return start_worker(processes, redis_url, "tests.faults.paging_tasks", "--lease", "2", env=env, wait=False)

    with psycopg.connect(postgres.dsn(), autocommit=True) as database, Client(redis_url) as client:
        database.execute(f"CREATE TABLE {table} (page int)")
        job = client.enqueue(library, {"page": 1})
        for _ in range(2):
            assert start().wait(within_s=90) == -signal.SIGKILL
        start()

        assert client.result(job, timeout=90) == 5
        pages = [page for (page,) in database.execute(f"SELECT page FROM {table} ORDER BY page")]
    assert pages == [1, 2, 3, 4, 4, 5]  # a kill right after the commit repeats that page
    with raw_client(redis_url) as raw:
        audit_all(raw, "default")
