"""A fault at a message of a request leaves no order without its jobs, no job without its order, and no job twice."""

import json
import os
import signal
import subprocess
import sys
from contextlib import ExitStack, closing, contextmanager
from itertools import count
from pathlib import Path
from uuid import uuid4

import psycopg
import pytest
import sqlalchemy as sa

from leaseforge import Client
from tests.engine.features.journal.postgres import PASSWORD
from tests.support import eventually_sync
from tests.support.leaseforge_processes import LEASEFORGE
from tests.support.mariadb import MariaDB
from tests.support.proxy import Proxy, never, proxied

FAULTS = ("kill before", "kill after", "lose the reply", "cut Redis")
DRIVERS = {"django": "psycopg", "session": "psycopg", "asyncio": "asyncpg"}


class Shop:
    """`ordering_shop.py`, with a proxy before its database and one before Redis."""

    def __init__(self, stack, library, url, redis_url, folder):
        self.client = stack.enter_context(Client(redis_url))
        self.engine = sa.create_engine(url.replace("+asyncpg", "+psycopg"), poolclass=sa.NullPool)
        self.redis, redis_url = stack.enter_context(proxied(redis_url))
        self.proxies, url = [self.redis], sa.make_url(url)
        if url.port:
            self.proxies.append(stack.enter_context(Proxy(url.port)))
            url = url.set(port=self.proxies[1].port)
        self.ledger = folder / "ledger"
        self.ledger.touch()
        self.env = {"SHOP_LIBRARY": library, "SHOP_DATABASE": url.render_as_string(hide_password=False)}
        self.env |= {
            "SHOP_LEDGER": str(self.ledger),
            "LEASEFORGE_REDIS_URL": redis_url,
            "LEASEFORGE_METRICS_ADDR": "off",
        }
        self.query("CREATE TABLE orders (number integer PRIMARY KEY)")
        command = [sys.executable, "-m", "tests.faults.ordering_shop"]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
        self.program = stack.enter_context(subprocess.Popen(command, env=os.environ | self.env, **pipes))
        self.numbers = count(1)

    def query(self, sql):
        with self.engine.begin() as connection:
            result = connection.execute(sa.text(sql))
            return result.scalars().all() if result.returns_rows else None

    def request(self, fault, is_target):
        """Places an order, with a fault at the first message that `is_target` accepts. Returns False without one."""
        self.program.stdin.write(b"%d" % next(self.numbers))
        pid, struck = int(self.program.stdout.readline()), []

        def strike(message):
            if struck or not is_target(message):
                return False
            struck.append(message)
            if fault == "cut Redis":
                self.redis.refuse = True
                self.redis.cut()
            elif fault.startswith("kill"):
                os.kill(pid, signal.SIGKILL)
            return fault != "cut Redis"

        with self.armed("blocks" if fault == "kill before" else "loses", strike):
            self.program.stdin.write(b"\n")
            assert self.program.stdout.readline() == b"ended\n"
        self.run_and_forget_jobs()
        return bool(struck)

    @contextmanager
    def armed(self, name, condition):
        for proxy in self.proxies:
            setattr(proxy, name, condition)
        yield
        for proxy in self.proxies:
            proxy.blocks, proxy.loses, proxy.refuse = never, never, False

    def run_and_forget_jobs(self):
        """As a worker with no retention would, so that only its receipt recognizes a repeated job."""
        for job in sorted(self.client.jobs(), key=lambda job: job.created_at):
            with self.ledger.open("a") as ledger:
                ledger.write("{kind} {number}\n".format(**json.loads(self.client.job(job.id).payload)))
            self.client.delete(job.id, erase=True)

    def check(self, processes):
        """Lets a worker send the rest, and compares the jobs that have run with the orders."""
        root = Path(__file__).parents[2]
        worker = processes([*LEASEFORGE, "worker", "tests.faults.ordering_shop"], cwd=root, env=self.env)
        eventually_sync(lambda: self.query("SELECT count(*) FROM leaseforge_pending_jobs") == [0], within_s=60)
        eventually_sync(lambda: all(job.state == "completed" for job in self.client.jobs()), within_s=60)
        worker.end()
        orders = self.query("SELECT number FROM orders")
        expected = sorted(f"{kind} {number}" for number in orders for kind in ("plain", "ordered"))
        assert sorted(self.ledger.read_text().splitlines()) == expected, worker.output()
        assert expected


@pytest.fixture
def open_shop(redis_url, tmp_path):
    with ExitStack() as stack:
        yield lambda library, url: Shop(stack, library, url, redis_url, tmp_path)


@pytest.fixture
def database(postgres):
    """The name of a new database."""
    with psycopg.connect(postgres.dsn(), autocommit=True) as admin:
        admin.execute(f"CREATE DATABASE {(name := f'shop_{uuid4().hex}')}")
    return name


@pytest.fixture
def mariadb(tmp_path):
    with closing(MariaDB(tmp_path)) as server:
        yield server


def postgres_url(library, port, database):
    return f"postgresql+{DRIVERS[library]}://postgres:{PASSWORD}@127.0.0.1:{port}/{database}"


def strike_each_message(shop, faults, processes):
    for fault in faults:
        for position in count():
            if not shop.request(fault, lambda _, seen=count(), position=position: next(seen) == position):  # noqa: B008
                print(f"{fault}: {position} messages")
                assert position > 3
                break
    shop.check(processes)


def test_worker_sends_the_jobs_after_a_fault_at_the_commit(open_shop, postgres, database, processes):
    shop = open_shop("django", postgres_url("django", postgres.port, database) + "?sslmode=disable")

    assert shop.request("kill before", lambda message: b"DELETE" in message)
    for fault in FAULTS:
        assert shop.request(fault, lambda message: b"COMMIT" in message)

    assert shop.query("SELECT count(*) FROM leaseforge_pending_jobs") != [0]
    shop.check(processes)


@pytest.mark.soak
@pytest.mark.parametrize("library", DRIVERS)
def test_fault_at_each_message_on_postgres(open_shop, postgres, database, processes, library):
    strike_each_message(open_shop(library, postgres_url(library, postgres.port, database)), FAULTS, processes)


@pytest.mark.soak
@pytest.mark.parametrize("library", DRIVERS)
def test_kill_at_each_message_behind_pgbouncer(open_shop, pgbouncer, database, processes, library):
    strike_each_message(open_shop(library, postgres_url(library, pgbouncer.port, database)), FAULTS[:2], processes)


@pytest.mark.soak
@pytest.mark.parametrize("library", ["django", "session"])
def test_kill_at_each_message_on_mariadb(mariadb, open_shop, processes, library):
    shop = open_shop(library, f"mysql+pymysql://root@127.0.0.1:{mariadb.port}/shop")

    strike_each_message(shop, FAULTS[:2], processes)


@pytest.mark.soak
@pytest.mark.parametrize("library", ["django", "session"])
def test_kill_at_each_statement_on_sqlite(open_shop, tmp_path, processes, library):
    strike_each_message(open_shop(library, f"sqlite:///{tmp_path}/shop.db"), FAULTS[:2], processes)
