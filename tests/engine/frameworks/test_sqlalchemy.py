"""`enqueue_on_commit` stores the jobs of a SQLAlchemy session if and when its rows are committed."""

import asyncio
import gc
import json
import subprocess
import sys
import threading
from contextlib import nullcontext, suppress

import pytest
from sqlalchemy import create_engine, event, text
from sqlalchemy.exc import IntegrityError
from sqlalchemy.ext.asyncio import AsyncSession, async_scoped_session, async_sessionmaker
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, scoped_session, sessionmaker

import leaseforge
from leaseforge.client import eager_mode
from leaseforge.sqlalchemy import create_jobs_table, enqueue_on_commit, relay_from
from tests.support import eventually, free_port


@leaseforge.task
def charge(number: int) -> None: ...


class Base(DeclarativeBase):
    pass


class Row(Base):
    __tablename__ = "orders"
    number: Mapped[int] = mapped_column(primary_key=True)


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
def place(session):
    def place(number):
        session.execute(text("INSERT INTO orders VALUES (:number, 'ada')"), {"number": number})
        enqueue_on_commit(session, charge.job(number))

    return place


@pytest.fixture
def _eager():
    leaseforge.configure(url=f"redis://127.0.0.1:{free_port()}", eager="raise")
    yield
    eager_mode.set_mode(None)


def enqueued() -> list[int]:
    client = leaseforge.default_client()
    return sorted(json.loads(client.job(job.id).payload)["number"] for job in client.jobs())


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


def test_job_from_an_outage_is_sent_by_a_later_commit_with_the_corrected_address(session, place, redis_url, caplog):
    leaseforge.configure(url=f"redis://127.0.0.1:{free_port()}", timeout=0.1)
    place(1)
    session.commit()
    session.execute(text("UPDATE leaseforge_pending_jobs SET created_at = created_at - 60"))
    leaseforge.configure(url=redis_url)

    place(2)
    session.commit()

    assert enqueued() == stored(session) == [1, 2]
    assert "1 committed job(s) wait in the table leaseforge_pending_jobs" in caplog.text


def test_job_by_name_that_lacks_its_key_is_refused_before_the_commit(session, redis_url):
    @leaseforge.task(name="keyed", ordered=True, key=lambda order: order.upper())
    def keyed(order: str) -> None: ...

    leaseforge.Worker([keyed]).run_until_idle()
    session.add(Row(number=1))
    enqueue_on_commit(session, leaseforge.named_job("keyed", {"order": "a"}))

    with pytest.raises(leaseforge.BadInput, match="key"):
        session.commit()
    session.rollback()

    assert enqueued() == stored(session) == []


def test_conflict_is_raised_after_the_other_jobs_are_stored(session):
    for number in (1, 2):
        enqueue_on_commit(session, charge.using(idempotency_key="once").job(number))
    enqueue_on_commit(session, charge.job(3))

    with pytest.raises(leaseforge.IdempotencyConflict, match="The database transaction is committed"):
        session.commit()

    assert (enqueued(), session.scalar(text("SELECT count(*) FROM leaseforge_pending_jobs"))) == ([1, 3], 0)


@pytest.mark.parametrize("write", ["orm", "text"])
def test_row_goes_to_the_database_with_the_writes(session, write):
    leaseforge.configure(url=f"redis://127.0.0.1:{free_port()}", timeout=0)
    other = create_engine("sqlite://")
    with Session(other, binds={Row: session.bind}) as both, both.begin():
        both.execute(text("SELECT 1"))
        enqueue_on_commit(both, charge.job(1))
        if write == "orm":
            both.add(Row(number=1))
        else:
            both.execute(text("INSERT INTO orders VALUES (1, 'ada')"), bind_arguments={"mapper": Row})
    other.dispose()

    assert session.scalar(text("SELECT count(*) FROM leaseforge_pending_jobs")) == 1


def test_listener_before_the_commit_still_sees_the_new_objects(session):
    seen = []
    event.listen(session, "before_commit", lambda _: seen.extend(type(each) for each in session.new))
    session.add(Row(number=1))
    enqueue_on_commit(session, charge.job(1))

    session.commit()

    assert (seen, enqueued()) == ([Row], [1])


def test_failed_commit_enqueues_nothing(session, place):
    place(1)
    session.add(Row(number=1))

    with pytest.raises(IntegrityError):
        session.commit()
    session.rollback()
    session.commit()

    assert enqueued() == stored(session) == []


def test_hook_can_enqueue_after_the_commit(session):
    event.listen(session, "after_commit", lambda _: enqueue_on_commit(session, charge.job(1)))

    session.commit()

    assert enqueued() == [1]


def test_scoped_sessions_keep_their_jobs_apart():
    scoped = scoped_session(sessionmaker())
    enqueue_on_commit(scoped, charge.job(1))

    other = threading.Thread(target=lambda: (enqueue_on_commit(scoped, charge.job(2)), scoped.commit()))
    other.start()
    other.join()
    scoped.remove()

    assert enqueued() == [2]


def test_wrong_arguments_are_refused_before_the_commit(session):
    with pytest.raises(leaseforge.BadInput, match=r"job: must be created with task\.job"):
        enqueue_on_commit(session, charge)
    with pytest.raises(leaseforge.BadInput, match="session: must be a Session or an AsyncSession, not Engine"):
        enqueue_on_commit(session.bind, charge.job(1))
    with pytest.raises(leaseforge.BadInput, match="engine: must be an Engine or an AsyncEngine, not Session"):
        relay_from(session)
    with pytest.raises(leaseforge.BadInput, match="connection: must be a Connection, not Engine"):
        create_jobs_table(session.bind)


@pytest.mark.usefixtures("_eager")
def test_eager_job_runs_at_the_commit_and_sees_the_row(session):
    seen = []

    @leaseforge.task
    def read_orders() -> None:
        with Session(session.bind) as other:
            seen.append(stored(other))

    session.add(Row(number=1))
    enqueue_on_commit(session, read_orders.job())
    assert seen == []

    session.commit()

    assert seen == [[1]]


@pytest.mark.anyio
@pytest.mark.usefixtures("_eager")
async def test_eager_job_of_an_async_session_runs_on_its_event_loop():
    loops = []

    @leaseforge.task
    async def note_loop() -> None:
        loops.append(asyncio.get_running_loop())

    async with AsyncSession() as session, session.begin():
        enqueue_on_commit(session, note_loop.job())

    assert loops == [asyncio.get_running_loop()]


@pytest.mark.anyio
@pytest.mark.parametrize("is_scoped", [False, True])
async def test_async_session_enqueues_at_its_commit(is_scoped):
    session = async_scoped_session(async_sessionmaker(), lambda: 1) if is_scoped else AsyncSession()
    enqueue_on_commit(session, charge.job(1))
    await (session() if is_scoped else session).run_sync(enqueue_on_commit, charge.job(2))
    assert enqueued() == []

    await session.commit()

    assert enqueued() == [1, 2]


@pytest.mark.anyio
async def test_event_loop_runs_while_the_commit_waits_for_redis():
    leaseforge.configure(url=f"redis://127.0.0.1:{free_port()}", timeout=0.1)
    session, order = AsyncSession(), []
    enqueue_on_commit(session, charge.job(1))
    event.listen(session.sync_session, "after_commit", lambda _: asyncio.get_running_loop().call_soon(order.append, 1))

    with pytest.raises(leaseforge.StoreUnavailable, match="The database transaction is committed"):
        await session.commit()

    assert order == [1]


@pytest.mark.anyio
async def test_request_that_is_cancelled_after_the_commit_keeps_its_jobs():
    session = AsyncSession()
    enqueue_on_commit(session, charge.job(1))
    event.listen(session.sync_session, "after_commit", lambda _: asyncio.current_task().cancel())

    with pytest.raises(asyncio.CancelledError):
        await asyncio.create_task(session.commit())

    await eventually(lambda: enqueued() == [1])


@pytest.mark.slow
def test_sync_session_needs_no_greenlet():
    program = """
import sys; sys.modules["greenlet"] = None
import leaseforge, leaseforge.sqlalchemy, sqlalchemy.orm
leaseforge.configure(eager=True)
with sqlalchemy.orm.Session() as session, session.begin():
    leaseforge.sqlalchemy.enqueue_on_commit(session, leaseforge.task(name="t")(lambda: print("ran")).job())
"""
    ended = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=60, check=False)

    assert ended.stdout == "ran\n", ended.stderr


def test_committed_savepoint_adds_its_jobs_to_the_earlier_ones(session, place, caplog):
    place(1)
    with session.begin_nested():
        place(2)
    session.commit()

    assert (enqueued(), caplog.messages) == ([1, 2], [])


@pytest.mark.parametrize("is_joined", [False, True])
@pytest.mark.parametrize("bound_by", ["bind", "binds"])
def test_commit_inside_an_outer_transaction_stores_the_job_and_logs_it(session, caplog, is_joined, bound_by):
    with session.bind.connect() as connection:
        if is_joined:
            connection.begin()
        with Session(connection) if bound_by == "bind" else Session(binds={Row: connection}) as inner:
            inner.add(Row(number=1))
            enqueue_on_commit(inner, charge.job(1))
            inner.commit()

    assert (enqueued(), "still in a transaction" in caplog.text) == ([1], is_joined)


def test_session_that_is_never_closed_still_returns_its_connection(session):
    Session(session.bind).execute(text("SELECT 1"))

    gc.collect()

    assert session.bind.pool.checkedout() == 0
