"""A step is stored only if SQLAlchemy has committed its writes. django_project/shop/step_checks.py has Django's."""

import asyncio
import subprocess
import sys
import uuid
from contextlib import suppress

import psycopg
import pytest
from sqlalchemy import create_engine, func, insert, select, text
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

from leaseforge import AsyncSteps, Client, Steps, Worker, task
from leaseforge.guards import open_writes
from leaseforge.sqlalchemy import enqueue_on_commit
from leaseforge.testing import run_task


class Base(DeclarativeBase):
    pass


class Row(Base):
    __tablename__ = f"orders_{uuid.uuid4().hex}"
    number: Mapped[int] = mapped_column(primary_key=True)
    note: Mapped[str] = mapped_column(default="")


INSERT = insert(Row).values(number=2)


def open_engine(request, kind, **options):
    if kind == "sqlite":
        return create_engine(f"sqlite:///{request.getfixturevalue('tmp_path')}/shop.db", **options)
    dsn = request.getfixturevalue("postgres").dsn()
    return create_engine("postgresql+psycopg://", creator=lambda: psycopg.connect(dsn), **options)


@pytest.fixture(params=["sqlite", pytest.param("postgres", marks=pytest.mark.system)])
def kind(request):
    return request.param


@pytest.fixture
def engine(request, kind):
    """Its table has the row 1."""
    engine = open_engine(request, kind)
    Base.metadata.create_all(engine)
    with engine.begin() as connection:
        connection.execute(insert(Row).values(number=1))
    yield engine
    Base.metadata.drop_all(engine)
    engine.dispose()


def count(engine):
    with engine.connect() as connection:
        return connection.scalar(select(func.count(Row.number)))


def run(body):
    return run_task(task(name="workflow")(body).job())


WRITES = {
    "add": lambda session, row: session.add(Row(number=2)),
    "flush": lambda session, row: (session.add(Row(number=2)), session.flush()),
    "change": lambda session, row: setattr(row, "note", "paid"),
    "delete": lambda session, row: session.delete(row),
    "statement": lambda session, row: session.execute(INSERT),
    "text": lambda session, row: session.execute(text(f"/* all */ update {Row.__tablename__} set note = 'x'")),
    "driver": lambda session, row: session.connection().exec_driver_sql(f"DELETE FROM {Row.__tablename__}"),
    "job": lambda session, row: enqueue_on_commit(session, task(name="mail")(lambda: None).job()),
}


@pytest.mark.parametrize("write", WRITES)
@pytest.mark.parametrize("commits", [False, True])
def test_step_of_a_session_is_stored_only_after_its_commit(engine, write, commits, monkeypatch):
    monkeypatch.setattr("leaseforge.sqlalchemy.sessions._store_jobs", lambda *_: None)

    def save(session, row):
        WRITES[write](session, row)
        if commits:
            session.commit()

    def workflow():
        with Session(engine) as session:
            row = session.get(Row, 1)
            Steps().run("save", save, session, row)

    result = run(workflow)

    assert (result.reason, len(result.steps)) == ((None, 1) if commits else ("bad_step", 0))


def test_step_that_changes_a_row_after_the_task_is_refused(engine):
    def workflow():
        with Session(engine) as session, session.begin():
            row = session.get(Row, 1)
            row.note = "seen"
            Steps().run("save", setattr, row, "note", "paid")

    assert run(workflow).reason == "bad_step"


def test_steps_that_read_or_call_a_service_may_stay_inside_a_transaction_with_writes(engine):
    def workflow():
        with Session(engine) as session, session.begin():
            session.add(Row(number=2))
            Steps().run("call", list)
            return Steps().run("read", lambda: len(session.scalars(select(Row).with_for_update()).all()))

    assert (run(workflow).result, count(engine)) == (2, 2)


def test_connection_in_autocommit_mode_needs_no_commit(request, kind, engine):
    automatic = open_engine(request, kind, isolation_level="AUTOCOMMIT")

    def workflow():
        with automatic.connect() as first, engine.connect() as second:
            Steps().run("engine", lambda: first.execute(INSERT).rowcount)
            second.execution_options(isolation_level="AUTOCOMMIT")
            Steps().run("connection", lambda: second.execute(insert(Row).values(number=3)).rowcount)

    assert (run(workflow).state, count(engine)) == ("completed", 3)
    automatic.dispose()


@pytest.mark.parametrize("commits", [False, True])
def test_transaction_of_a_test_does_not_count(engine, commits):
    def save(session):
        session.execute(INSERT)
        if commits:
            session.commit()

    with engine.connect() as connection, connection.begin() as outer:

        def workflow():
            with Session(connection, join_transaction_mode="create_savepoint") as session:
                Steps().run("save", save, session)

        assert run(workflow).reason == (None if commits else "bad_step")
        outer.rollback()


def test_refused_step_of_a_connection_runs_again_after_the_fix(engine, redis_url):
    def save() -> None:
        with engine.begin() as connection:
            connection.execute(INSERT)

    @task(name="place")
    def wrong():
        with engine.begin() as connection:
            Steps().run("save", lambda: connection.execute(INSERT).rowcount)

    with Client(redis_url) as client:
        ref = client.enqueue(wrong.job())
        Worker([wrong], redis_url=redis_url).run_until_idle()
        refused = client.job(ref).reason, count(engine)
        client.retry(ref)
        Worker([task(name="place")(lambda: Steps().run("save", save))], redis_url=redis_url).run_until_idle()

        assert (refused, client.job(ref).state, count(engine)) == (("bad_step", 1), "completed", 2)


@pytest.mark.parametrize("kind", [pytest.param("postgres", marks=pytest.mark.system)])
@pytest.mark.parametrize("way", ["add", "session", "connection"])
@pytest.mark.parametrize("commits", [False, True])
def test_asyncio_api_refuses_only_the_one_of_two_parallel_steps_that_does_not_commit(engine, postgres, way, commits):
    async def save(database, written, called):
        database.add(Row(number=2)) if way == "add" else await database.execute(INSERT)
        written.set()
        await called.wait()
        await asyncio.sleep(0.01)  # the other step ends first
        if commits:
            await database.commit()

    async def call(written, called):
        await written.wait()
        called.set()

    async def workflow():
        steps, events = AsyncSteps(), (asyncio.Event(), asyncio.Event())
        own = create_async_engine(
            "postgresql+psycopg://", async_creator=lambda: psycopg.AsyncConnection.connect(postgres.dsn())
        )
        try:
            async with own.connect() if way == "connection" else AsyncSession(own) as database:
                await asyncio.gather(steps.run("save", save, database, *events), steps.run("call", call, *events))
        finally:
            await own.dispose()

    result = run(workflow)

    expected = (None, ["call", "save"], 2) if commits else ("bad_step", ["call"], 1)
    assert (result.reason, [step.name for step in result.steps], count(engine)) == expected


def fail(session):
    with suppress(DBAPIError):
        session.execute(insert(Row).values(number=1))


def fail_in_savepoint(session):
    with suppress(DBAPIError), session.begin_nested():
        session.execute(insert(Row).values(number=1))


def fail_in_driver(session):
    with suppress(DBAPIError):
        session.execute(text("SELECT 1 + :number"), {"number": object()})


def write(session):
    session.execute(INSERT)


def write_no_row(session):
    session.execute(text(f"DELETE FROM {Row.__tablename__} WHERE number = 0"))


@pytest.mark.parametrize("kind", [pytest.param("postgres", marks=pytest.mark.system)])
@pytest.mark.parametrize("driver", ["psycopg", "asyncpg"])
@pytest.mark.parametrize(
    ("parts", "reason", "rows"),
    [
        ([write, fail], "bad_step", 1),
        ([write_no_row, fail], None, 1),
        ([write, Session.commit, fail], None, 2),
        ([write, fail_in_savepoint], None, 2),
        ([write, fail_in_driver], None, 2),
        ([write, fail, Session.rollback], None, 1),
        ([write, fail, Session.commit, write], None, 2),
    ],
)
def test_step_is_not_stored_if_postgres_rolls_back_its_commit(engine, postgres, driver, parts, reason, rows):
    async def save() -> None:
        own = create_async_engine(postgres.dsn().replace("postgresql", f"postgresql+{driver}", 1))
        async with AsyncSession(own) as session:
            for part in (*parts, Session.commit):
                await session.run_sync(part)
        await own.dispose()

    async def workflow():
        await AsyncSteps().run("save", save)

    result = run(workflow)

    assert (result.reason, len(result.steps), count(engine)) == (reason, reason is None, rows)


@pytest.mark.slow
def test_task_that_imports_sqlalchemy_is_checked_too():
    program = """
from leaseforge import Steps, task
from leaseforge.testing import run_task

@task
def place():
    from sqlalchemy import create_engine, text
    with create_engine("sqlite://").begin() as connection:
        connection.execute(text("CREATE TABLE orders (number)"))
        Steps().run("save", lambda: connection.execute(text("INSERT INTO orders VALUES (1)")).rowcount)

print(run_task(place.job()).reason)
"""
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "bad_step\n"


@pytest.mark.parametrize(
    ("sql", "is_write"),
    [
        ("-- new\n  insert into a values (1)", True),
        ("SET x = 1; UPDATE a SET b = 1", True),
        ("WITH old AS (DELETE FROM a RETURNING *) SELECT * FROM old", True),
        ("WITH ids AS (SELECT 1)\nUPDATE a SET b = 1", True),
        ("CREATE TABLE a (b int)", True),
        ("CREATE TEMPORARY TABLE a AS SELECT 1", False),
        ("WITH ids AS (SELECT 1) SELECT * FROM a WHERE b IN (1) FOR UPDATE OF a", False),
        ("SELECT (replace(a, 'x', 'y')), max(updated) FROM a WHERE b = '; DELETE FROM a'", False),
        ('SAVEPOINT "s1"', False),
    ],
)
def test_statement_is_a_write(sql, is_write):
    assert open_writes.is_write(sql) == is_write
