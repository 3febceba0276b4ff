"""Tasks with a database backend that cannot check its connections, such as that of MongoDB."""

import sys

import pytest

BACKEND = """
from django.db.backends.base.base import BaseDatabaseWrapper
from django.db.backends.sqlite3 import base

class DatabaseWrapper(base.DatabaseWrapper):
    is_usable = BaseDatabaseWrapper.is_usable
"""
PROGRAM = """
from contextlib import suppress
from django.conf import settings
from django.db import OperationalError, connection
from leaseforge import Worker
from leaseforge.celery import Celery

settings.configure(DATABASES={"default": {"ENGINE": "backend", "NAME": "db.sqlite3", "CONN_MAX_AGE": None}})
app = Celery("shop")

@app.task
def query(table):
    with suppress(OperationalError):  # Django itself checks a connection after this error
        connection.cursor().execute(f"select * from {table}")
    return table

results = [query.delay(table) for table in ("sqlite_master", "sqlite_master", "missing", "sqlite_master")]
Worker([app], concurrency=1).run_until_idle()
print("states:", *[result.state for result in results])
"""


@pytest.mark.slow
def test_all_tasks_run_if_the_backend_lacks_is_usable(processes, redis_url, tmp_path):
    (tmp_path / "backend").mkdir()
    (tmp_path / "backend/base.py").write_text(BACKEND)

    program = processes([sys.executable, "-c", PROGRAM], cwd=tmp_path, env={"LEASEFORGE_REDIS_URL": redis_url})

    assert program.wait(within_s=90) == 0, program.output()
    assert "states: SUCCESS SUCCESS SUCCESS SUCCESS" in program.output()
