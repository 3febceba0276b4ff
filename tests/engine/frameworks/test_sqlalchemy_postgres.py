"""After a caught error, Postgres answers a commit with a rollback. `enqueue_on_commit` then drops its jobs."""

import asyncio
from contextlib import suppress

import asyncpg
import psycopg
import pytest
from sqlalchemy import create_engine, event, text
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.orm import Session
from sqlalchemy.util import await_, greenlet_spawn

import leaseforge
from leaseforge.sqlalchemy import enqueue_on_commit
from leaseforge.sqlalchemy.table import ConnectionTable
from tests.engine.frameworks.test_sqlalchemy import charge, enqueued, stored

pytestmark = pytest.mark.anyio


@pytest.fixture(params=["psycopg", "psycopg_async", "asyncpg"])
async def run(request, postgres, redis_url):
    """Calls a function with a session, as an AsyncSession does. Returns the numbers of the rows and of the jobs."""
    leaseforge.configure(url=redis_url)
    create = create_engine if request.param == "psycopg" else create_async_engine
    engine = create(postgres.dsn().replace("postgresql", f"postgresql+{request.param}", 1), pool_size=1, max_overflow=0)
    engine = getattr(engine, "sync_engine", engine)

    def call(function):
        with engine.begin() as connection:
            connection.execute(text("DROP TABLE IF EXISTS orders"))
            connection.execute(text("CREATE TABLE orders (number INTEGER PRIMARY KEY)"))
        with Session(engine) as session:
            function(session)
            numbers = stored(session)
            session.execute(text("DROP TABLE orders"))
            session.commit()
        return numbers, enqueued()

    yield lambda function: greenlet_spawn(call, function)
    await greenlet_spawn(engine.dispose)
    leaseforge.configure()


def insert(session, number):
    session.execute(text("INSERT INTO orders VALUES (:number)"), {"number": number})


def place(session, number):
    insert(session, number)
    enqueue_on_commit(session, charge.job(number))


def catch_error(session):
    with suppress(DBAPIError):
        session.execute(text("SELECT 1 / 0"))


def catch_error_of_driver(session):
    with suppress(psycopg.Error, asyncpg.PostgresError):
        await_(session.connection().connection.driver_connection.execute("SELECT 1 / 0"))


def catch_error_in_hook(session):
    event.listen(session, "before_commit", catch_error, once=True)


def end_connection(session, postgres):
    with psycopg.connect(postgres.dsn()) as other:
        other.execute("SELECT pg_terminate_backend(%s, 10000)", [session.scalar(text("SELECT pg_backend_pid()"))])


@pytest.mark.parametrize("fail", [catch_error, catch_error_of_driver, catch_error_in_hook])
async def test_commit_after_a_caught_error_drops_the_jobs_of_that_transaction(run, fail, caplog):
    def work(session):
        with session.begin():
            place(session, 1)
            fail(session)
        with session.begin():
            place(session, 2)

    assert await run(work) == ([2], [2])
    assert caplog.text.count("is dropped: its transaction was rolled back") == 1


async def test_job_from_a_hook_after_the_silent_rollback_is_dropped(run):
    def work(session):
        event.listen(session, "after_commit", lambda _: enqueue_on_commit(session, charge.job(1)), once=True)
        insert(session, 1)
        catch_error(session)
        session.commit()

    assert await run(work) == ([], [])


async def test_error_inside_a_savepoint_keeps_the_other_jobs(run):
    def work(session):
        place(session, 1)
        with suppress(DBAPIError), session.begin_nested():
            place(session, 2)
            place(session, 1)
        session.commit()

    assert await run(work) == ([1], [1])


async def test_caught_error_with_autocommit_keeps_the_jobs(run):
    def work(session):
        session.connection(execution_options={"isolation_level": "AUTOCOMMIT"})
        place(session, 1)
        catch_error(session)
        session.commit()

    assert await run(work) == ([1], [1])


async def test_jobs_follow_the_database_with_the_writes_although_another_one_commits(run):
    def work(session):
        other = create_engine("sqlite://")
        session.execute(text("CREATE TABLE notes (note TEXT)"), bind_arguments={"bind": other})
        place(session, 1)
        catch_error(session)
        session.commit()
        other.dispose()

    assert await run(work) == ([], [])


async def test_commit_on_a_lost_connection_raises_and_stores_no_job(run, postgres):
    def work(session):
        place(session, 1)
        end_connection(session, postgres)
        with pytest.raises(DBAPIError):
            session.commit()
        session.close()

    assert await run(work) == ([], [])


async def test_listeners_see_only_the_statements_of_the_program(run):
    def work(session):
        statements = []
        event.listen(session.connection(), "before_cursor_execute", lambda *args: statements.append(args[2]))
        place(session, 1)
        session.commit()
        assert len(statements) == 1

    assert await run(work) == ([1], [1])


async def test_listener_that_translates_errors_does_not_break_the_next_transaction(run):
    def translate(context):
        raise LookupError from context.original_exception

    def work(session):
        event.listen(session.bind, "handle_error", translate)
        with session.begin():
            place(session, 1)
            with suppress(LookupError):
                insert(session, 1)
        with session.begin():
            place(session, 2)

    assert await run(work) == ([2], [2])


async def test_lost_connection_with_autocommit_keeps_the_jobs(run, postgres):
    def work(session):
        session.connection(execution_options={"isolation_level": "AUTOCOMMIT"})
        place(session, 1)
        end_connection(session, postgres)
        session.commit()
        session.bind.dispose()

    assert await run(work) == ([1], [1])


async def test_commit_of_many_jobs_leaves_no_row_and_no_autocommit(run):
    def work(session):
        for number in range(150):
            place(session, number)
        session.commit()
        insert(session, -1)
        session.rollback()
        assert session.scalar(text("SELECT count(*) FROM leaseforge_pending_jobs")) == 0

    assert await run(work) == (list(range(150)), list(range(150)))


@pytest.mark.parametrize("count", [2, 250])
async def test_rows_keep_their_values_and_their_order(run, count):
    rows = [
        (f"receipt {-number}", "unix:///tmp/'é\"%s;\\", 2**32 - 1 if number % 2 else None, 2**33, bytes(range(number)))
        for number in range(count)
    ]

    def work(session):
        assert ConnectionTable(session.connection()).write(rows)
        found = session.execute(text("SELECT * FROM leaseforge_pending_jobs ORDER BY id"))
        assert [tuple(row[1:]) for row in found] == rows
        session.rollback()

    await run(work)


@pytest.mark.parametrize("run", ["asyncpg"], indirect=True)
async def test_cancelled_commit_leaves_no_open_transaction_in_the_pool(run):
    def work(session):
        place(session, 1)
        asyncio.current_task().cancel()
        with pytest.raises(asyncio.CancelledError):
            session.commit()
        asyncio.current_task().uncancel()
        session.close()

    assert await run(work) == ([], [])
