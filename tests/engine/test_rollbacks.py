"""`Continue` warns if it rolls back the writes of SQLAlchemy. django_project/shop/continue_checks.py has Django's."""

import uuid

import psycopg
from sqlalchemy import create_engine, func, insert, select
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

from leaseforge import Continue, Retry, task
from leaseforge.testing import run_task


class Base(DeclarativeBase):
    pass


class Row(Base):
    __tablename__ = f"pages_{uuid.uuid4().hex}"
    number: Mapped[int] = mapped_column(primary_key=True)


def add_in_session(engine):
    with Session(engine) as session, session.begin():
        session.add(Row(number=1))
        raise Continue


def flush_and_close(engine):
    with Session(engine) as session:
        session.add(Row(number=1))
        session.flush()
        raise Continue


def insert_in_connection(engine):
    with engine.begin() as connection:
        connection.execute(insert(Row).values(number=1))
        raise Continue


def commit_and_read(engine):
    with Session(engine) as session:
        session.add(row := Row(number=1))
        session.commit()
        raise Continue(priority=row.number)


def only_read(engine):
    with engine.begin() as connection:
        connection.execute(select(Row))
        raise Continue


def create_before_the_commit(engine):
    with engine.begin() as connection:
        connection.execute(insert(Row).values(number=1))
        next_page = Continue()
    raise next_page


def retry(engine):
    with engine.begin() as connection:
        connection.execute(insert(Row).values(number=1))
        raise Retry


CASES = [
    (add_in_session, 0, 1),
    (flush_and_close, 0, 1),
    (insert_in_connection, 0, 1),
    (commit_and_read, 1, 0),
    (only_read, 0, 0),
    (create_before_the_commit, 1, 0),
    (retry, 0, 0),
]


def check(engine):
    try:
        for body, rows, warnings in CASES:
            Base.metadata.drop_all(engine)
            Base.metadata.create_all(engine)

            log = run_task(task(name="page")(lambda: body(engine)).job()).log  # noqa: B023

            with engine.connect() as connection:
                assert connection.scalar(select(func.count(Row.number))) == rows, body
            assert ["Raise it after the commit" in line for line in log] == [True] * warnings, body
    finally:
        engine.dispose()


def test_only_lost_writes_warn_on_sqlite(tmp_path):
    check(create_engine(f"sqlite:///{tmp_path}/shop.db"))


def test_only_lost_writes_warn_on_postgres(postgres):
    check(create_engine("postgresql+psycopg://", creator=lambda: psycopg.connect(postgres.dsn())))


def test_async_session_warns(postgres):
    @task
    async def page():
        engine = create_async_engine(
            "postgresql+psycopg://", async_creator=lambda: psycopg.AsyncConnection.connect(postgres.dsn())
        )
        try:
            async with async_sessionmaker(engine).begin() as session:
                await session.run_sync(lambda inner: Base.metadata.create_all(inner.connection()))
                await session.execute(insert(Row).values(number=2))
                raise Continue
        finally:
            await engine.dispose()

    assert ["Raise it after the commit" in line for line in run_task(page.job()).log] == [True]
