"""The FastAPI application of frameworks.md, with an AsyncSession on real Postgres."""

import json
import sys

import httpx
import psycopg
import pytest

from leaseforge import Client
from tests.support import free_port
from tests.support.docs import ROOT, save_file, sources
from tests.support.leaseforge_processes import LEASEFORGE

MORE_ROUTES = """

from contextlib import suppress

from sqlalchemy.exc import IntegrityError


@app.post("/imports")
async def import_orders(orders: list[Order], is_dry_run: bool = False) -> None:
    async with sessions() as session:
        for order in orders:
            with suppress(IntegrityError):
                async with session.begin_nested():
                    enqueue_on_commit(session, charge.job(order))
                    await session.execute(text("INSERT INTO orders VALUES (:number, :customer)"), order.model_dump())
        await (session.rollback() if is_dry_run else session.commit())
"""


@pytest.fixture
def project(tmp_path):
    for source in sources("guides/frameworks.md", "python"):
        save_file(source + MORE_ROUTES if source.startswith("# checkout.py") else source, tmp_path)
    return tmp_path


@pytest.fixture
def database(postgres):
    with psycopg.connect(postgres.dsn(), autocommit=True) as connection:
        connection.execute("CREATE TABLE orders (number integer PRIMARY KEY, customer text)")
        yield connection
        connection.execute("DROP TABLE orders, leaseforge_pending_jobs")


@pytest.fixture
def serve(project, postgres, processes):
    def serve(redis_url):
        port = free_port()
        env = {"LEASEFORGE_REDIS_URL": redis_url, "DATABASE_URL": postgres.dsn().replace(":", "+asyncpg:", 1)}
        server = processes([sys.executable, "-m", "uvicorn", "checkout:app", "--port", str(port)], cwd=project, env=env)
        server.wait_for_output(f"127.0.0.1:{port}")
        return lambda path, body: httpx.post(f"http://127.0.0.1:{port}{path}", json=body, timeout=30), env

    return serve


def order(number):
    return {"number": number, "customer": "ada"}


def rows(database):
    return [number for (number,) in database.execute("SELECT number FROM orders ORDER BY number")]


def test_each_committed_order_has_one_job(serve, database, redis_url):
    post, _ = serve(redis_url)

    responses = [
        post("/orders", order(1)),
        post("/orders", order(1)),
        post("/imports?is_dry_run=true", [order(2)]),
        post("/imports", [order(3), order(1), order(4)]),
    ]

    assert [response.status_code for response in responses] == [202, 500, 200, 200]
    with Client(redis_url) as client:
        charged = sorted(json.loads(client.job(job.id).payload)["order"]["number"] for job in client.jobs())
    assert charged == rows(database) == [1, 3, 4]


def test_worker_runs_the_job_of_an_order_from_an_outage_of_redis(serve, database, project, processes, redis_url):
    post, env = serve(f"redis://127.0.0.1:{free_port()}")

    assert post("/orders", order(1)).status_code == 202
    database.execute("UPDATE leaseforge_pending_jobs SET created_at = created_at - 60")
    env |= {"LEASEFORGE_REDIS_URL": redis_url, "LEASEFORGE_METRICS_ADDR": "off"}

    processes([*LEASEFORGE, "worker", "checkout"], cwd=project, env=env).wait_for_output("charging ada for order 1")
    assert rows(database) == [1]


@pytest.mark.slow
def test_application_passes_mypy_strict(project, processes):
    command = [sys.executable, "-m", "mypy", "--strict", project / "checkout.py", project / "shop.py"]

    mypy = processes(command, cwd=ROOT)

    assert mypy.wait(within_s=240) == 0, mypy.output()
