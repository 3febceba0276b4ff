"""`leaseforge journal`, from the first setup to the restored jobs."""

import asyncio
import importlib
import json
import signal
import sys

import httpx
import pytest

from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.model.validation import new_job
from leaseforge.store.sync_store import SyncStore
from leaseforge_cli.exit_codes import ExitCode
from leaseforge_cli.journal import command
from tests.cli.conftest import Run
from tests.engine.features.journal.conftest import execute
from tests.support import eventually_sync, free_port
from tests.support.processes import StartProcess
from tests.support.raw_client import raw_client


@pytest.mark.usefixtures("pg_dsn")
def test_setting_it_up_takes_two_commands(run: Run) -> None:
    early = run("journal", "enable")
    steps = [run("journal", name) for name in ("migrate", "migrate", "enable", "status", "disable", "status")]

    assert early.code == ExitCode.STORE_UNAVAILABLE
    assert "run `leaseforge journal migrate`" in early.err
    assert [step.code for step in steps] == [ExitCode.OK] * len(steps)
    assert "applied" in steps[0].out
    assert steps[1].out == "the tables are up to date\n"
    assert "refuse new jobs at 1,000,000 changes" in steps[3].out
    assert steps[5].out.startswith("journal   off\n")


def test_status_names_a_missing_migration(run: Run, pg_dsn: str) -> None:
    run("journal", "migrate")
    current = run("journal", "status")
    asyncio.run(execute(pg_dsn, "DELETE FROM leaseforge.migrations WHERE abs(version) > 2"))

    old = run("journal", "status")

    assert "migrate" not in current.out
    assert (old.code, "run `leaseforge journal migrate`" in old.out) == (ExitCode.STORE_UNAVAILABLE, True)
    assert run("journal", "status", "--json").json()["pending_migrations"][0] == "0003_dead_jobs"


@pytest.mark.usefixtures("pg_dsn")
def test_lost_jobs_are_restored(run: Run, sync_store: SyncStore, redis_url: str) -> None:
    for name in ("migrate", "enable"):
        run("journal", name)
    for _ in range(3):
        sync_store.run(enqueue_job(new_job("echo", queue="mail")))

    waiting = run("journal", "status", "--json").json()
    copied = run("journal", "reconcile")
    with raw_client(redis_url) as client:
        client.flushdb()
    restored = run("journal", "reconcile")

    assert (waiting["enabled"], waiting["waiting"] > 0, [*waiting["queues"]]) == (True, True, ["mail"])
    assert copied.out == "restored 0 jobs, compared 1 queue\n"
    assert restored.out == "restored 3 jobs, compared 1 queue\n"
    assert run("journal", "status", "--json").json()["waiting"] == 0


@pytest.mark.usefixtures("pg_dsn")
def test_without_a_postgres_status_says_why(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("LEASEFORGE_PG_DSN", f"postgresql://ada:very-secret@127.0.0.1:{free_port()}/jobs")

    ended = run("journal", "status")

    assert ended.code == ExitCode.STORE_UNAVAILABLE
    assert "Postgres cannot be reached" in ended.out
    assert "very-secret" not in ended.out + ended.err


@pytest.mark.parametrize(
    ("url", "problem"),
    [("", "is required"), ("mysql://ada:very-secret@db/jobs", "must be a URL such as postgresql://")],
)
def test_a_missing_or_wrong_url_is_named(run: Run, monkeypatch: pytest.MonkeyPatch, url: str, problem: str) -> None:
    monkeypatch.setenv("LEASEFORGE_PG_DSN", url)

    ended = run("journal", "migrate")

    assert ended.code == ExitCode.SETTINGS
    assert f"LEASEFORGE_PG_DSN: {problem}" in ended.err
    assert "very-secret" not in ended.err


def test_without_the_extra_it_says_what_to_install(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("LEASEFORGE_PG_DSN", f"postgresql://127.0.0.1:{free_port()}/jobs")
    for name in [name for name in sys.modules if name.startswith("leaseforge.features.journal.")]:
        monkeypatch.delitem(sys.modules, name)
    monkeypatch.setitem(sys.modules, "asyncpg", None)
    importlib.reload(command)  # earlier tests have run its lazy imports

    ended = run("journal", "migrate")

    assert ended.code == ExitCode.MISSING_EXTRA
    assert "[postgres]" in ended.err


def test_the_process_copies_jobs_and_is_ready_only_with_postgres(
    run: Run, pg_dsn: str, redis_url: str, sync_store: SyncStore, processes: StartProcess
) -> None:
    port = free_port()
    env = {
        "LEASEFORGE_PG_DSN": pg_dsn,
        "LEASEFORGE_REDIS_URL": redis_url,
        "LEASEFORGE_METRICS_ADDR": f"127.0.0.1:{port}",
    }
    process = processes([sys.executable, "-m", "leaseforge_cli", "journal", "run"], env=env)

    def ready() -> int:
        try:
            return httpx.get(f"http://127.0.0.1:{port}/ready").status_code
        except httpx.HTTPError:
            return 0

    eventually_sync(lambda: ready() == 503, within_s=60)  # there are no tables yet
    for name in ("migrate", "enable"):
        run("journal", name)
    sync_store.run(enqueue_job(new_job("echo", queue="mail", durability="journal")))

    assert ready() == 200
    assert "leaseforge_journal_leader 1.0" in httpx.get(f"http://127.0.0.1:{port}/metrics").text
    process.signal(signal.SIGTERM)
    assert process.wait() == 0
    events = [json.loads(line)["event"] for line in process.output().splitlines()]
    assert (events.count("journal_started"), events[-1]) == (1, "journal_stopped")
