"""A whole Django project through manage.py: its worker, its own tests, and the hazards of a real database."""

import json
import shutil
import sys
import uuid
from pathlib import Path

import psycopg
import pytest

from leaseforge import Client, JobState
from tests.support import eventually_sync
from tests.support.leaseforge_processes import LEASEFORGE
from tests.support.sentry import SENTRY_SETUP, sentry_events

pytestmark = pytest.mark.slow

DJANGO_TASKS = [f"shop.tasks.django_{kind}" for kind in ("def", "async", "isolated")]
OWN_TASKS = [f"own_{kind}" for kind in ("def", "async", "to_thread", "isolated", "isolated_async")]
CHECKS = [f"shop.{name}" for name in ("checks", "commit_checks", "step_checks", "continue_checks")]
REPORTS = {"ENGINE": "django.db.backends.sqlite3", "NAME": "reports.sqlite3"}
FORKING_PROGRAM = """
import multiprocessing, leaseforge
from django.conf import settings
from django.db import transaction
settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}})
ship = leaseforge.task(name="ship")(lambda: None)
with transaction.atomic():
    (child := multiprocessing.get_context("fork").Process(target=lambda: print(ship.enqueue().id))).start()
    child.join()
"""
ORDER = """
from django.db import transaction
from shop.tasks import own_def
for _ in range(2):
    transaction.atomic(own_def.enqueue)()
"""
PIPELINED_ORDER = """
from django.db import connection, transaction
from shop.tasks import own_def
for sql in ("SELECT 1", "SET TRANSACTION READ ONLY"):
    with transaction.atomic(), connection.connection.pipeline():
        connection.cursor().execute(sql)
        own_def.enqueue()
with connection.connection.pipeline(), transaction.atomic():
    own_def.enqueue()
"""
SERIALIZABLE_ORDERS = """
from concurrent.futures import ThreadPoolExecutor
from django.db import connection, transaction
from shop.tasks import own_def
def order():
    with transaction.atomic():
        connection.cursor().execute("INSERT INTO orders VALUES (1)")
        own_def.enqueue()
connection.cursor().execute("CREATE TABLE orders (number integer)")
order()
with transaction.atomic():
    connection.cursor().execute("SELECT * FROM orders")
    ThreadPoolExecutor().submit(order).result()
    own_def.enqueue()
"""
RELAY = """
from concurrent.futures import ThreadPoolExecutor
from leaseforge.django.framework import Django
from leaseforge.transactions.sender import Target
from django.db import connection
[(_, relay)] = Django().list_relays()
ThreadPoolExecutor().submit(relay, Target("", None)).result()
connection.ensure_connection()
"""
ROOT_HANDLER = {
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"console": {"class": "logging.StreamHandler"}},
    "root": {"handlers": ["console"], "level": "INFO"},
}


@pytest.fixture
def manage(processes, redis_url, tmp_path):
    """Runs manage.py from another folder. Only the settings name Redis."""
    shutil.copytree(Path(__file__).with_name("django_project"), tmp_path / "src")
    backend = {"BACKEND": "leaseforge.django.Backend", "QUEUES": ["default", "declared"]}
    tasks = {"default": {**backend, "OPTIONS": {"url": redis_url}}}

    def start(*arguments, **settings):
        env = {
            "SITE_SETTINGS": json.dumps({"TASKS": tasks, **settings}),
            "LEASEFORGE_REDIS_URL": None,
            "LEASEFORGE_METRICS_ADDR": "off",
            "LOG_EVENTS": "1",
        }
        return processes([sys.executable, "src/manage.py", *arguments], cwd=tmp_path, env=env)

    return start


@pytest.fixture
def client(redis_url):
    with Client(redis_url) as client:
        yield client


@pytest.fixture
def admin(postgres):
    with psycopg.connect(postgres.dsn(), autocommit=True) as connection:
        yield connection


@pytest.fixture
def database(postgres, admin):
    """The entry of DATABASES for a new database."""
    name = f"django_{uuid.uuid4().hex}"
    admin.execute(f"CREATE DATABASE {name}")
    address = {"HOST": str(postgres.folder), "PORT": postgres.port, "USER": "postgres"}
    return {"ENGINE": "django.db.backends.postgresql", "NAME": name, **address}


def sessions(admin, database, column="pid"):
    return admin.execute(f"SELECT {column} FROM pg_stat_activity WHERE datname = %s", [database["NAME"]]).fetchall()


def assert_passes(tests, count):
    """Django prints a dot for each test, so the time limit is that of one test and not of all."""
    while tests.returncode is None:
        printed = tests.output()
        eventually_sync(lambda: tests.returncode is not None or tests.output() != printed, within_s=60)  # noqa: B023
    assert tests.returncode == 0, tests.output()
    assert f"Ran {count} tests" in tests.output()


def run_all(client, *types, max_attempts=1):
    """The results of one job of each type."""
    jobs = [client.enqueue(name, max_attempts=max_attempts, retry_delay=0.001) for name in types]
    return [client.result(job, timeout=60) for job in jobs]


def test_worker_runs_all_tasks_and_queues_and_reports_each_failure_once(manage, client, tmp_path):
    with (tmp_path / "src/site_settings.py").open("a") as settings:
        settings.write(SENTRY_SETUP)
    failing = [client.enqueue(f"shop.tasks.{name}") for name in ("fail", "fail_here")]
    others = [client.enqueue("shop.tasks.django_def", queue="declared")]
    others += [client.enqueue(name, queue="own") for name in ("own_isolated", "beside_the_views")]

    # With --max-jobs the worker is a new process that does not run manage.py.
    options = ["--concurrency", "1", "--max-jobs", "100", "--settings", "site_settings"]
    worker = manage("leaseforge", "worker", *options, LOGGING=ROOT_HANDLER)
    ended = [client.wait(job, timeout=60) for job in (*failing, *others)]
    # Claimed ahead behind a slow job, it would be given back and start with its second attempt.
    ended.append(client.wait(client.enqueue("shop.tasks.postpone"), timeout=60))
    eventually_sync(lambda: len(sentry_events(tmp_path)) >= len(failing))
    worker.end()

    assert [job.state for job in ended] == [JobState.DEAD] * 2 + [JobState.COMPLETED] * 4, worker.output()
    assert sorted(event["tags"]["job_id"] for event in sentry_events(tmp_path)) == sorted(job.id for job in failing)
    output = worker.output()
    assert output.count("attempt 1 of postpone") == output.count("path=shop.tasks.django_def state=RUNNING") == 1


def test_worker_without_the_app_runs_djangos_tasks(manage, processes, client, redis_url, tmp_path):
    settings = {
        "INSTALLED_APPS": ["django.contrib.auth", "django.contrib.contenttypes", "shop"],
        "TASKS": {"default": {"BACKEND": "leaseforge.django.Backend"}},
    }
    env = {"SITE_SETTINGS": json.dumps(settings), "DJANGO_SETTINGS_MODULE": "site_settings"}
    env |= {"LEASEFORGE_REDIS_URL": redis_url, "LEASEFORGE_METRICS_ADDR": "off"}

    worker = processes([*LEASEFORGE, "worker", "leaseforge.django.tasks"], cwd=tmp_path / "src", env=env)

    assert run_all(client, *DJANGO_TASKS) == [1, 1, 1]
    assert '"queues": ["default"]' in worker.output()


def test_projects_tests_see_their_rows_and_enqueue_on_commit(manage):
    tests = manage("test", *CHECKS)

    assert_passes(tests, 119)


def test_jobs_wait_for_the_commit_without_the_app(manage):
    apps = ["django.contrib.auth", "django.contrib.contenttypes", "shop"]

    tests = manage("test", "shop.commit_checks", "-k", "outermost_block", "-k", "rollback", INSTALLED_APPS=apps)

    assert_passes(tests, 8)


def test_first_job_of_a_program_is_stored_by_a_fork_inside_a_transaction(processes, redis_url, client):
    program = processes([sys.executable, "-c", FORKING_PROGRAM], env={"LEASEFORGE_REDIS_URL": redis_url})

    assert program.wait(within_s=60) == 0, program.output()
    assert client.job(program.output().split()[-1]).type == "ship"


def test_the_same_tests_pass_on_postgres(manage, database):
    tests = manage("test", *CHECKS, DATABASES={"default": database, "reports": REPORTS})

    assert_passes(tests, 119)  # an open connection would keep the test database


def test_role_that_may_not_create_tables_keeps_its_orders_and_uses_the_table_after_migrate(
    manage, client, admin, database, postgres
):
    role, order = database["NAME"], ["shell", "-c", ORDER]
    admin.execute(f"CREATE ROLE {role} LOGIN")
    as_role = {"default": database | {"USER": role, "OPTIONS": {"server_side_binding": True}}}

    before = manage(*order, DATABASES=as_role)
    assert before.wait(within_s=60) == 0, before.output()
    assert manage("migrate", "contenttypes", DATABASES={"default": database}).wait(within_s=60) == 0
    with psycopg.connect(postgres.dsn(role)) as owner:
        owner.execute(f"GRANT SELECT, INSERT, DELETE ON leaseforge_pending_jobs TO {role}")
    after = manage(*order, DATABASES=as_role)

    assert after.wait(within_s=60) == 0, after.output()
    assert [each.output().count("run `manage.py migrate`") for each in (before, after)] == [1, 0]
    assert len(list(client.jobs())) == 4


@pytest.mark.parametrize(
    ("program", "options"),
    [(PIPELINED_ORDER, {}), (SERIALIZABLE_ORDERS, {}), (SERIALIZABLE_ORDERS, {"server_side_binding": True})],
    ids=["pipeline", "serializable", "serializable with server-side binding"],
)
def test_no_order_fails_for_the_table(manage, client, admin, database, program, options):
    admin.execute(f"ALTER DATABASE {database['NAME']} SET default_transaction_isolation = serializable")

    orders = manage("shell", "-c", program, DATABASES={"default": database | {"OPTIONS": options}})

    assert orders.wait(within_s=60) == 0, orders.output()
    assert len(list(client.jobs())) == 3


def test_relay_needs_one_connection_of_the_pool_and_returns_it(manage, database):
    database["OPTIONS"] = {"pool": {"min_size": 1, "max_size": 1, "timeout": 20}}

    # This app uses the thread's connection whenever another one opens.
    relay = manage("shell", "-c", RELAY, DATABASES={"default": database}, INSTALLED_APPS=["django.contrib.postgres"])

    assert relay.wait(within_s=60) == 0, relay.output()


def test_idle_worker_holds_no_connection(manage, client, admin, database):
    manage("leaseforge", "worker", "--concurrency", "2", DATABASES={"default": database})
    client.wait(client.enqueue("own_timeout"), timeout=60)

    assert set(run_all(client, "leave_transaction_open", *DJANGO_TASKS, *OWN_TASKS)[1:]) == {1}
    eventually_sync(lambda: not sessions(admin, database))


@pytest.mark.parametrize("has_health_checks", [True, False])
def test_tasks_recover_from_a_killed_connection(manage, client, admin, database, has_health_checks):
    database |= {"CONN_MAX_AGE": 600, "CONN_HEALTH_CHECKS": has_health_checks}
    manage("leaseforge", "worker", "--concurrency", "1", DATABASES={"default": database})
    run_all(client, *DJANGO_TASKS, *OWN_TASKS)

    assert sessions(admin, database, "pg_terminate_backend(pid, 5000)")

    # Without health checks, the first query of each thread finds out, as in a request.
    assert set(run_all(client, *DJANGO_TASKS, *OWN_TASKS, max_attempts=1 if has_health_checks else 5)) == {1}


def test_sixteen_slots_share_a_pool_of_four(manage, client, database):
    manage("leaseforge", "worker", DATABASES={"default": {**database, "OPTIONS": {"pool": True}}})
    in_worker = [name for name in (*DJANGO_TASKS, *OWN_TASKS) if "isolated" not in name]
    for job in [client.enqueue(name) for name in ("own_timeout", "leave_transaction_open") * 5]:
        client.wait(job, timeout=60)

    assert run_all(client, *in_worker * 20) == [1] * 100


@pytest.mark.parametrize(
    "more_files",
    [
        {},
        {
            "shop/tasks.py": "lazy from shop.mail import send",
            "shop/mail.py": "from leaseforge import task\n@task\ndef send(): ...",
        },
    ],
    ids=["in a class", "imported lazily"],
)
def test_own_tasks_load(processes, tmp_path, more_files):
    files = {
        "site_settings.py": "INSTALLED_APPS = ['leaseforge.django', 'shop']",
        "shop/__init__.py": "",
        "shop/tasks.py": "from leaseforge import task\nclass Mail:\n @staticmethod\n @task\n def send(): ...",
    }
    for name, text in (files | more_files).items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    code = "from leaseforge_worker.loader import load_tasks; print(load_tasks(['leaseforge.django.project']).names())"

    process = processes([sys.executable, "-c", code], cwd=tmp_path, env={"DJANGO_SETTINGS_MODULE": "site_settings"})

    eventually_sync(lambda: "('send',)" in process.output(), within_s=60)
