"""A shop that commits an order with two jobs. SHOP_LIBRARY and SHOP_DATABASE choose how. A worker can import it.

As a program, it forks a request for each number on its input. The request prints its pid, and waits for another line.
"""

import asyncio
import os
import sys
import traceback
from pathlib import Path
from uuid import uuid4

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

import leaseforge
from leaseforge.sqlalchemy import enqueue_on_commit, relay_from

LIBRARY, URL = os.environ["SHOP_LIBRARY"], sa.make_url(os.environ["SHOP_DATABASE"])
WARM_UP = 1_000_000
"""Added to the number of the order that opens a request's connections."""


@leaseforge.task
def note(kind: str, number: int) -> None:
    with Path(os.environ["SHOP_LEDGER"]).open("a") as ledger:
        ledger.write(f"{kind} {number}\n")


def list_calls(number):
    return [(note, "plain", number), (note.using(key="shop", ordered=True), "ordered", number)]


def announce_statements(sqlite_connection):
    """SQLite sends no messages, so the test sees each statement as a call to Redis."""
    sqlite_connection.set_trace_callback(lambda _: leaseforge.default_client().queues())


def add_order(session, number):
    session.execute(sa.text(f"INSERT INTO orders VALUES ({number})"))
    for task, *arguments in list_calls(number):
        enqueue_on_commit(session, task.job(*arguments))


if LIBRARY == "django":
    from django.conf import settings
    from django.db import connection, transaction

    if URL.get_backend_name() == "mysql":
        __import__("pymysql").install_as_MySQLdb()
    login = {"HOST": URL.host, "PORT": URL.port, "USER": URL.username, "PASSWORD": URL.password or ""}
    database = {"ENGINE": f"django.db.backends.{URL.get_backend_name().replace('sqlite', 'sqlite3')}"}
    settings.configure(DATABASES={"default": database | login | {"NAME": URL.database, "OPTIONS": dict(URL.query)}})

    @transaction.atomic
    def place(number):
        connection.cursor().execute(f"INSERT INTO orders VALUES ({number})")
        for task, *arguments in list_calls(number):
            task.enqueue(*arguments)
        if connection.vendor == "sqlite":
            announce_statements(connection.connection)

    def disconnect():
        connection.close()

elif LIBRARY == "session":
    relay_from(engine := sa.create_engine(URL))
    disconnect = engine.dispose

    def place(number):
        with Session(engine) as session, session.begin():
            add_order(session, number)
            if engine.name == "sqlite":
                announce_statements(session.connection().connection.driver_connection)

else:
    for_pgbouncer = {"prepared_statement_cache_size": 0, "prepared_statement_name_func": lambda: uuid4().hex}
    relay_from(async_engine := create_async_engine(URL, connect_args=for_pgbouncer | {"statement_cache_size": 0}))
    runners = [asyncio.Runner()]

    async def place_async(number):
        async with AsyncSession(async_engine) as session, session.begin():
            await session.run_sync(add_order, number)

    def place(number):
        runners[-1].run(place_async(number))

    def disconnect():
        runners[-1].run(async_engine.dispose())
        runners[-1].close()
        runners.append(asyncio.Runner())


def serve_request(number):
    try:
        place(WARM_UP + number)
        print(os.getpid(), flush=True)
        os.read(0, 1)
        place(number)
    except Exception:
        traceback.print_exc()
    finally:
        os._exit(0)


if __name__ == "__main__":
    leaseforge.configure(timeout=0.5)
    place(0)  # so that no request has to import anything
    disconnect()
    while line := os.read(0, 100):
        if (pid := os.fork()) == 0:
            serve_request(int(line))
        os.waitpid(pid, 0)
        sys.stdout.write("ended\n")
        sys.stdout.flush()
