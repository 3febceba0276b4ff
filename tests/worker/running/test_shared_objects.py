"""Jobs time out inside libraries, beside healthy jobs that use the same objects. Run it on each version of Python."""

import asyncio
import io
import logging
import os
import random
import shutil
import sqlite3
import subprocess
import threading
from contextlib import closing
from functools import partial
from pathlib import Path

import httpx
import pytest
import redis

from leaseforge.common.sockets import format_address
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.observability.health_server import HealthServer
from leaseforge.tasks.decorator import task
from tests.support.secure_redis import plain_url
from tests.support.waiting import eventually


@pytest.fixture
def logger():
    with Path(os.devnull).open("w") as stream:
        logger = logging.Logger("shared")
        logger.addHandler(handler := logging.StreamHandler(stream))
        handler.addFilter(lambda record: bool(record.getMessage()))  # own code that the library calls
        yield lambda number: logger.warning("job %d", number)


@pytest.fixture
def http_client():
    with (
        closing(HealthServer(("127.0.0.1", 0), health=None, metrics=None)) as server,
        httpx.Client(limits=httpx.Limits(max_connections=2), timeout=30, trust_env=False, verify=False) as client,
    ):
        yield lambda _number: client.get(f"http://{format_address(server.address)}/livez").raise_for_status()


@pytest.fixture
def lock():
    shared = threading.Lock()

    def use(number):
        with shared:
            str(number)
        shared.acquire()
        try:
            str(number)
        finally:
            shared.release()

    return use


@pytest.fixture
def sqlite():
    shared = threading.Lock()

    def use(number):
        with shared:
            assert not database.in_transaction
            with database:
                database.execute("INSERT INTO entries VALUES (?)", [number])
                database.execute("DELETE FROM entries WHERE number = ?", [number])
            assert database.execute("SELECT * FROM entries").fetchall() == []

    with closing(sqlite3.connect(":memory:", check_same_thread=False)) as database:
        database.execute("CREATE TABLE entries (number)")
        yield use


@pytest.fixture
def redis_pool(server):
    def use(number):
        assert client.echo(number) == b"%d" % number

    with redis.Redis.from_pool(
        redis.BlockingConnectionPool.from_url(plain_url(server.port, 0), max_connections=2)
    ) as client:
        yield use


@pytest.fixture
def program():
    def use(number):
        subprocess.run(["sleep", "0.003"], timeout=30, check=True)
        assert subprocess.check_output(["cat"], input=b"%d" % number, timeout=30) == b"%d" % number

    return use


@pytest.fixture
def stream():
    shared = threading.Lock()

    def use(number):
        source, target = io.BytesIO(b"%d" % number * 500), io.BytesIO()
        with shared:
            shutil.copyfileobj(source, target, 1)
        assert target.getvalue() == source.getvalue()

    return use


@pytest.fixture
def uses(logger, http_client, lock, sqlite, redis_pool, program, stream):
    return [logger, http_client, lock, sqlite, redis_pool, program, stream]


@pytest.mark.parametrize("interruptions", [28, pytest.param(500, marks=pytest.mark.soak)])
async def test_no_healthy_job_hangs_or_fails(running, interruptions, uses):
    draw = random.Random(os.environ.get("LEASEFORGE_TEST_SEED", 0))
    started = set()

    @task(timeout=60)
    def endless(kind: int, number: int):
        started.add(number)
        while True:
            uses[kind](number)

    @task
    def healthy(kind: int, number: int):
        for _ in range(3):
            uses[kind](number)

    runner = running(endless, healthy, slots=6)
    for first in range(0, interruptions, 4):
        kind, numbers = first // 4 % len(uses), set(range(first, first + 4))
        payloads = [b'{"kind": %d, "number": %d}' % (kind, number) for number in numbers]
        jobs = [runner.start("endless", payload) for payload in payloads]
        await eventually(partial(started.issuperset, numbers), every_s=0.001)
        beside = runner.start("healthy", payloads[0])
        await asyncio.sleep(draw.random() / 500)  # varies where the threads are
        for _deadline in ("timeout", "interruption"):
            await runner.expire(jobs[0])
        settlements = [await runner.end(job) for job in jobs]
        after = runner.start("healthy", payloads[0])

        assert all(one.timed_out and "Interrupted" in one.traceback.splitlines()[-1] for one in settlements)
        assert [(await runner.end(job)).outcome for job in (beside, after)] == [Outcome.COMPLETE] * 2
