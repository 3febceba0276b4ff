"""The recipe in frameworks.md enqueues exactly the jobs whose rows were committed."""

import importlib
import json
import sys
from contextlib import nullcontext, suppress

import pytest
from sqlalchemy import create_engine, event, text
from sqlalchemy.exc import IntegrityError
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

import leaseforge
from tests.support import free_port
from tests.support.docs import save_file, sources


class Base(DeclarativeBase):
    pass


class Row(Base):
    __tablename__ = "orders"
    number: Mapped[int] = mapped_column(primary_key=True)


@pytest.fixture(scope="module")
def checkout(tmp_path_factory):
    folder = tmp_path_factory.mktemp("recipe")
    for source in sources("guides/frameworks.md", "python"):
        save_file(source, folder)
    names = ("shop", "on_commit", "checkout")
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(folder)
        for name in names:
            patch.delitem(sys.modules, name, raising=False)
        _, on_commit, checkout = map(importlib.import_module, names)
        for name in names:
            del sys.modules[name]
    yield checkout
    event.remove(Session, "after_commit", on_commit.keep_jobs)
    event.remove(Session, "after_transaction_end", on_commit.enqueue_jobs)


@pytest.fixture(autouse=True)
def _configured(redis_url):
    leaseforge.configure(url=redis_url)
    yield
    leaseforge.configure()


@pytest.fixture
def session(tmp_path):
    # By default, sqlite3 begins no transaction for a savepoint.
    engine = create_engine(f"sqlite:///{tmp_path}/shop.db", connect_args={"isolation_level": None})
    event.listen(engine, "begin", lambda connection: connection.exec_driver_sql("BEGIN"))
    with engine.begin() as connection:
        connection.execute(text("CREATE TABLE orders (number INTEGER PRIMARY KEY, customer TEXT)"))
    with Session(engine) as session:
        yield session
    engine.dispose()


@pytest.fixture
def place(checkout, session):
    return lambda number: checkout.place_order(session, checkout.Order(number=number, customer="ada"))


def enqueued() -> list[int]:
    client = leaseforge.default_client()
    return sorted(json.loads(client.job(job.id).payload)["order"]["number"] for job in client.jobs())


def stored(session) -> list[int]:
    return list(session.scalars(text("SELECT number FROM orders ORDER BY number")))


def test_jobs_wait_for_the_commit(session, place):
    place(1)
    place(2)
    assert enqueued() == []

    session.commit()

    assert enqueued() == stored(session) == [1, 2]


@pytest.mark.parametrize("end", [Session.rollback, Session.close])
def test_next_commit_does_not_enqueue_the_jobs_of_an_abandoned_transaction(end, session, place):
    place(1)
    with session.begin_nested():
        place(2)
    end(session)

    place(3)
    session.commit()

    assert enqueued() == stored(session) == [3]


def test_jobs_of_a_savepoint_wait_for_the_outer_commit(session, place):
    with session.begin():
        with session.begin_nested(), session.begin_nested():
            place(1)
        assert enqueued() == []

    assert enqueued() == stored(session) == [1]


def test_rollback_to_a_savepoint_drops_only_its_jobs(session, place):
    with session.begin():
        place(1)
        with suppress(IntegrityError), session.begin_nested():
            place(2)
            with session.begin_nested():
                place(3)
            place(1)
        place(4)

    assert enqueued() == stored(session) == [1, 4]


def test_commit_includes_the_jobs_of_an_open_savepoint(session, place):
    session.begin_nested()
    place(1)

    session.commit()

    assert enqueued() == stored(session) == [1]


@pytest.mark.parametrize("has_savepoint", [False, True])
def test_hook_can_enqueue_during_a_flush(has_savepoint, session, place):
    @event.listens_for(session, "after_flush")
    def place_second(*_):
        with session.begin_nested() if has_savepoint else nullcontext():
            place(2)

    session.add(Row(number=1))
    session.commit()

    assert (enqueued(), stored(session)) == ([2], [1, 2])


def test_commit_stays_and_session_works_while_redis_is_down(session, place):
    leaseforge.configure(url=f"redis://127.0.0.1:{free_port()}", timeout=0.1)
    place(1)

    with pytest.raises(leaseforge.StoreUnavailable):
        session.commit()

    assert stored(session) == [1]


@pytest.mark.anyio
async def test_async_session_enqueues_at_its_commit(checkout):
    async with AsyncSession() as session:
        checkout.enqueue_on_commit(session.sync_session, checkout.charge.job(checkout.Order(number=1, customer="ada")))
        assert enqueued() == []

        await session.commit()

    assert enqueued() == [1]
