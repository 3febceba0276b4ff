"""The table needs no step, and no order fails for it."""

import asyncio
import subprocess
from contextlib import closing
from uuid import uuid4

import pytest
from sqlalchemy import NullPool, create_engine, create_mock_engine, event, text
from sqlalchemy.exc import ProgrammingError
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.orm import Session
from sqlalchemy.util import greenlet_spawn

import leaseforge
from leaseforge.sqlalchemy import create_jobs_table, enqueue_on_commit
from leaseforge.sqlalchemy.table import ConnectionTable
from tests.engine.features.journal.postgres import PASSWORD
from tests.engine.frameworks.test_sqlalchemy import charge, enqueued, stored
from tests.support.mariadb import MariaDB
from tests.support.programs import find_program

TABLE = "leaseforge_pending_jobs"
OPEN_ROW = ("open", "", None, 0, b"")


@pytest.fixture(autouse=True)
def _configured(redis_url):
    leaseforge.configure(url=redis_url)
    yield
    leaseforge.configure()


class Postgres:
    """A database with the table `orders`, and a role that may only use that table."""

    def __init__(self, server):
        self.server, self.name = server, f"shop_{uuid4().hex}"
        self.execute(f"CREATE DATABASE {self.name}", f"CREATE ROLE {self.name} LOGIN", database="postgres")
        self.execute("CREATE TABLE orders (number integer)", f"GRANT ALL ON orders TO {self.name}")
        self.owner, self.role = self.connect("postgres"), self.connect(self.name)

    def connect(self, user, database=None, **options):
        url = self.server.dsn(database or self.name).replace("postgresql://postgres", f"postgresql+psycopg://{user}")
        return create_engine(url, poolclass=NullPool, **options)

    def execute(self, *statements, database=None):
        with self.connect("postgres", database, isolation_level="AUTOCOMMIT").connect() as connection:
            results = [connection.execute(text(sql)) for sql in statements]
            return results[-1].scalars().all() if results[-1].returns_rows else None

    def list_schemas(self):
        return self.execute(f"SELECT schemaname FROM pg_tables WHERE tablename = '{TABLE}'")


@pytest.fixture
def database(postgres):
    return Postgres(postgres)


def place(engine, number, *statements):
    with Session(engine) as session, session.begin():
        session.execute(text(f"INSERT INTO orders VALUES ({number})"))
        for sql in statements:
            session.execute(text(sql))
        enqueue_on_commit(session, charge.job(number))


def orders_and_jobs(engine):
    with Session(engine) as session:
        return stored(session), enqueued()


def test_role_that_owns_nothing_creates_a_table_that_a_backup_role_can_dump(database, caplog):
    backup = f"backup_{database.name}"
    database.execute(f"CREATE ROLE {backup} LOGIN", f"GRANT SELECT ON orders TO {backup}")
    database.execute(f"GRANT CREATE ON SCHEMA public TO {database.name}")
    defaults = f"ALTER DEFAULT PRIVILEGES FOR ROLE {database.name} IN SCHEMA public GRANT SELECT ON"
    database.execute(f"{defaults} TABLES TO {backup}")
    # Postgres also chooses another name for the sequence while it waits for a creator that then rolls back.
    database.execute(f"CREATE VIEW {TABLE}_id_seq AS SELECT 1", f"GRANT SELECT ON {TABLE}_id_seq TO {backup}")

    place(database.role, 1)

    dump = subprocess.check_output(
        [find_program("pg_dump"), "-d", f"{database.server.dsn(database.name)}&user={backup}"]
    )
    assert f"CREATE TABLE public.{TABLE}".encode() in dump
    assert (orders_and_jobs(database.role), caplog.messages) == (([1], [1]), [])


def test_first_job_leaves_the_table_to_the_role_whose_tables_a_backup_can_read(database, caplog):
    backup = f"backup_{database.name}"
    database.execute(f"CREATE ROLE {backup} LOGIN", f"GRANT SELECT ON orders TO {backup}")
    database.execute(f"GRANT CREATE ON SCHEMA public TO {database.name}")
    database.execute(f"ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO {backup}")

    for number, engine in enumerate([database.role, database.owner]):
        place(engine, number)
        subprocess.check_output([find_program("pg_dump"), "-d", f"{database.server.dsn(database.name)}&user={backup}"])

    assert (orders_and_jobs(database.role), database.list_schemas()) == (([0, 1], [0, 1]), ["public"])
    [message] = caplog.messages
    assert "another role owns the tables" in message
    assert "create_jobs_table in a migration" in message


@pytest.mark.parametrize("rights", [None, "SELECT, INSERT", "INSERT, DELETE", "SELECT, DELETE"])
def test_role_without_rights_keeps_its_orders_and_logs_the_fix_once(database, caplog, rights):
    if rights:
        with database.owner.begin() as connection:
            create_jobs_table(connection)
        database.execute(f"GRANT {rights} ON {TABLE} TO {database.name}")
    else:
        database.execute(f"ALTER TABLE orders OWNER TO {database.name}")

    place(database.role, 1)
    place(database.role, 2)

    assert orders_and_jobs(database.role) == ([1, 2], [1, 2])
    [message] = caplog.messages
    assert "permission denied" in message
    assert "create_jobs_table in a migration, and grant this role SELECT, INSERT and DELETE" in message


def test_migration_creates_the_table_or_raises_the_error_of_the_database(database):
    with database.role.begin() as connection, pytest.raises(ProgrammingError, match="permission denied"):
        create_jobs_table(connection)
    for _ in range(2):
        with database.owner.connect() as connection:
            create_jobs_table(connection)
            connection.commit()

    assert database.list_schemas() == ["public"]


def test_offline_migration_prints_a_script_that_creates_the_table(database, caplog):
    script = []
    bind = create_mock_engine(database.owner.url, lambda sql, *_: script.append(str(sql.compile(dialect=bind.dialect))))

    create_jobs_table(bind)

    database.execute(*script, *script, f"GRANT SELECT, INSERT, DELETE ON {TABLE} TO {database.name}")
    place(database.role, 1)
    assert (orders_and_jobs(database.role), caplog.messages) == (([1], [1]), [])


@pytest.mark.parametrize("change", [f"DROP TABLE {TABLE}", "SET TRANSACTION READ ONLY", "SET LOCAL ROLE {role}"])
def test_order_commits_after_the_table_was_usable(database, change):
    place(database.owner, 1)

    place(database.owner, 2, change.format(role=database.name))

    assert (orders_and_jobs(database.owner), database.list_schemas()) == (([1, 2], [1, 2]), ["public"])


def test_table_stands_where_a_worker_finds_it_although_a_request_has_its_tenants_schema(database):
    database.execute("CREATE SCHEMA tenant", 'CREATE SCHEMA "Service"')
    service = database.connect("postgres", connect_args={"options": '-c search_path="Service"'})
    database.execute('CREATE TABLE "Service".orders (number integer)')

    place(database.owner, 1, "SET LOCAL search_path = tenant")
    place(service, 2)

    assert (enqueued(), sorted(database.list_schemas())) == ([1, 2], ["Service", "public"])


def test_order_does_not_wait_for_ever_for_a_transaction_that_creates_the_table(database, caplog):
    with database.connect("postgres").begin() as first:
        ConnectionTable(first).write([OPEN_ROW])
        assert first.scalar(text("SHOW lock_timeout")) == "0"

        place(database.owner, 1)

    assert orders_and_jobs(database.owner) == ([1], [1])
    assert "lock timeout" in caplog.text
    assert "grant" not in caplog.text


@pytest.mark.parametrize("keeps_connection", [False, True])
def test_serializable_order_does_not_conflict_with_the_sending_of_another(database, keeps_connection):
    database.execute(f"ALTER DATABASE {database.name} SET default_transaction_isolation = serializable")
    engine = database.connect("postgres")
    place(engine, 1)

    with Session(engine) as slow, slow.begin(), engine.connect() as kept:
        slow.execute(text("SELECT * FROM orders"))
        place(kept if keeps_connection else engine, 2)
        enqueue_on_commit(slow, charge.job(3))

    assert enqueued() == [1, 2, 3]


def test_order_without_a_pool_opens_one_more_connection(database, monkeypatch):
    monkeypatch.setattr("leaseforge.transactions.sender.RELAY_EVERY_S", 3600)
    place(database.owner, 1)
    opened = []
    event.listen(database.owner, "connect", lambda *_: opened.append(1))

    place(database.owner, 2)

    assert len(opened) == 2


@pytest.mark.anyio
async def test_asyncpg_sends_its_jobs_through_a_pooler_that_changes_the_server(database, pgbouncer, caplog):
    url = f"postgresql+asyncpg://postgres:{PASSWORD}@127.0.0.1:{pgbouncer.port}/{database.name}"
    names = {"prepared_statement_cache_size": 0, "prepared_statement_name_func": lambda: uuid4().hex}
    engine = create_async_engine(url, connect_args={"statement_cache_size": 0, **names}, pool_size=8)

    await greenlet_spawn(place, engine.sync_engine, 0)
    await asyncio.gather(*(greenlet_spawn(place, engine.sync_engine, number) for number in range(1, 30)))
    await engine.dispose()

    assert (sorted(enqueued()), caplog.messages) == (list(range(30)), [])
    assert database.execute(f"SELECT id FROM {TABLE}") == []


@pytest.mark.soak
def test_mariadb_creates_the_table_without_a_commit_and_no_order_waits_or_fails(tmp_path, caplog):
    with closing(MariaDB(tmp_path)) as server:
        owner, role = (
            create_engine(f"mysql+pymysql://{user}@127.0.0.1:{server.port}/shop", poolclass=NullPool)
            for user in ("root", "clerk")
        )
        with owner.begin() as connection:
            for sql in ("CREATE TABLE orders (number integer)", "CREATE USER clerk", "GRANT ALL ON orders TO clerk"):
                connection.execute(text(sql))
        place(role, 1)
        with owner.connect() as rolled_back:
            rolled_back.execute(text("INSERT INTO orders VALUES (0)"))
            assert ConnectionTable(rolled_back).write([OPEN_ROW])
            place(owner, 2)  # beside an uncommitted row
        with owner.begin() as connection:
            assert connection.scalar(text(f"SELECT count(*) FROM {TABLE}")) == 0
            connection.execute(text(f"DROP TABLE {TABLE}"))
        place(owner, 3, "SELECT * FROM orders")
        place(owner, 4)
        place(role, 5)

        assert orders_and_jobs(owner) == ([1, 2, 3, 4, 5], [1, 2, 3, 4, 5])
        assert "CREATE command denied" in caplog.messages[0]
        with Session(owner) as session, session.begin():  # together over max_allowed_packet
            for _ in range(20):
                enqueue_on_commit(session, leaseforge.named_job("print", "x" * 900_000))
