"""`leaseforge migrate` can be interrupted, and refuses what it cannot do safely."""

import asyncio
import signal
import sys
import time
import tomllib
from collections.abc import Callable
from itertools import count

import pytest

from leaseforge import Client
from leaseforge.features.migrations.runner import CONVERSIONS as STEPS
from leaseforge.features.migrations.runner import Reporter, find_migration, run_migration
from leaseforge.model.errors import StoreUnsuitable
from leaseforge.model.keys import LAYOUT_VERSION, OLD_LAYOUTS
from leaseforge.store.sync_store import connect_sync
from leaseforge_cli.commands import migrate as command
from leaseforge_cli.commands.acl import user_rules
from leaseforge_cli.exit_codes import ExitCode
from tests.cli.conftest import config_home, run  # noqa: F401
from tests.cluster.redis_cluster import running_cluster
from tests.engine.features.journal.conftest import execute
from tests.releases.dumps import AGE_S, RELEASES, Release, as_cases, read_keys
from tests.support.leaseforge_processes import ROOT
from tests.support.raw_client import raw_client
from tests.support.secure_redis import secure_url
from tests.support.servers import chosen_binary

FIRST = Release("c396510e")
OLD = [release for release in RELEASES if release.facts["layout"] != LAYOUT_VERSION]
SHIFT_S = int(time.time()) - AGE_S - FIRST.facts["saved_at"]
SCHEMA = "lf:{sys}:schema"
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]


def content(url: str) -> list:
    """All keys with their values, and whether they expire."""
    return [(key, kind, ttl_ms > 0, value) for key, kind, ttl_ms, value in read_keys(url)]


def migrate(url: str, reporter: Reporter | None = None) -> None:
    with connect_sync(secure_url(url, "migrate")) as store:
        store.run(run_migration(store.run(find_migration()), reporter or Reporter()))


@pytest.fixture
def expected(databases) -> list:
    """The data of the first release after a migration without trouble."""
    url = databases.clean_database()
    FIRST.load(url, shift_s=SHIFT_S)
    migrate(url)
    return content(url)


@pytest.fixture
def cli(run, redis_url, monkeypatch) -> Callable:  # noqa: F811
    monkeypatch.setenv("LEASEFORGE_REDIS_URL", secure_url(redis_url, "migrate"))
    return lambda *options, **keywords: run("migrate", *options, **keywords)


def kill_after_each_step(url: str, processes, expected: list) -> None:
    for number in range(len(STEPS) + 1):
        with raw_client(url) as client:
            client.flushdb()
        FIRST.load(url, shift_s=SHIFT_S)
        killed = processes([sys.executable, "-m", "tests.releases.killed_migration", url, str(number)])
        assert killed.wait() == -signal.SIGKILL, killed.output()
        with connect_sync(url) as store, pytest.raises(StoreUnsuitable, match=r"1-migrating.*`leaseforge migrate`"):
            store.check()

        migrate(url)

        assert content(url) == expected, f"after step {number}"


def test_a_migration_killed_after_any_step_has_the_same_result(expected, redis_url, processes):
    kill_after_each_step(redis_url, processes, expected)


@pytest.mark.one_server
def test_a_killed_migration_has_the_same_result_on_a_cluster(expected, processes, tmp_path):
    with running_cluster(tmp_path, binary=chosen_binary()) as cluster:
        kill_after_each_step(cluster.url, processes, expected)


def test_a_migration_that_never_gets_further_than_one_more_call_has_the_same_result(expected, redis_url):
    FIRST.load(redis_url, shift_s=SHIFT_S)

    def first_calls(plan, limit):
        reply = None
        for _ in range(limit):
            try:
                reply = yield plan.send(reply)
            except StopIteration:
                return

    with connect_sync(secure_url(redis_url, "migrate")) as store:
        for limit in count(1):
            if (migration := store.run(find_migration())) is None:
                break
            store.run(first_calls(run_migration(migration, Reporter()), limit))

    assert limit > len(STEPS)
    assert content(redis_url) == expected


def test_a_second_migration_at_the_same_time_does_no_harm(expected, redis_url):
    FIRST.load(redis_url, shift_s=SHIFT_S)

    migrate(redis_url, Reporter(end=lambda step: step is STEPS[0] and migrate(redis_url)))

    assert content(redis_url) == expected


@pytest.mark.one_server
def test_only_the_redis_user_for_migrations_starts_one(expected, cli, redis_url, monkeypatch):
    FIRST.load(redis_url, shift_s=SHIFT_S)
    before = content(redis_url)
    monkeypatch.setenv("LEASEFORGE_REDIS_URL", redis_url.replace("//", "//upgrade:secret@"))

    def migrate_as(user):
        with raw_client(redis_url) as client:
            client.execute_command("ACL SETUSER", "upgrade", "on", ">secret", *user_rules()[user].split())
            try:
                return cli()
            finally:
                client.acl_deluser("upgrade")

    assert "connect as the user leaseforge-migrate" in migrate_as("leaseforge-server").err
    assert content(redis_url) == before
    assert migrate_as("leaseforge-migrate").code == 0
    assert content(redis_url) == expected


@pytest.mark.parametrize("release", as_cases(OLD))
def test_programs_name_the_command_and_a_dry_run_changes_nothing(release, cli, redis_url):
    release.load(redis_url)
    before = content(redis_url)

    with Client(redis_url) as client, pytest.raises(StoreUnsuitable, match="run `leaseforge migrate`"):
        client.enqueue("echo")
    dry_run = cli("--dry-run")

    assert f"from layout {release.facts['layout']} to {LAYOUT_VERSION}" in dry_run.out
    assert ("5. Build the search index" in dry_run.out) == (release == FIRST)
    assert (dry_run.code, content(redis_url)) == (0, before)


@pytest.mark.parametrize("release", as_cases(OLD))
def test_recent_heartbeats_stop_the_migration(release, cli, redis_url):
    release.load(redis_url, shift_s=int(time.time()) + AGE_S - release.facts["saved_at"])
    before = content(redis_url)

    refused = cli()

    assert refused.code == ExitCode.CONFLICT
    assert "worker host" in refused.err
    assert refused.err.count("server ") == 1
    assert content(redis_url) == before


def test_the_command_can_wait_until_heartbeats_expire(cli, redis_url, monkeypatch):
    with raw_client(redis_url) as client:
        client.set(SCHEMA, 5)
        client.hset("lf:{sys}:leader:journal", mapping={"holder": "old", "expires_at": 2**50})
        assert "journal writer old" in cli().err
        monkeypatch.setattr(command.time, "sleep", lambda _: client.hset("lf:{sys}:leader:journal", "expires_at", 1))

        assert cli("--wait", "1m").code == 0
        assert client.get(SCHEMA) == b"%d" % LAYOUT_VERSION


@pytest.mark.parametrize(("answer", "options", "layout"), [(b"n\n", (), 5), (b"y\n", (), 6), (b"", ("--yes",), 6)])
def test_a_terminal_is_asked(cli, redis_url, monkeypatch, answer, options, layout):
    for module in ("commands.migrate", "api_client.output"):
        monkeypatch.setattr(f"leaseforge_cli.{module}.is_interactive", lambda: True)
    with raw_client(redis_url) as client:
        client.set(SCHEMA, 5)

        cli(*options, stdin=answer)

        assert int(client.get(SCHEMA)) == layout


@pytest.mark.parametrize("layout", [b"2", b"7", b"7-migrating", b"01", b"\xff"])
def test_newer_and_unknown_layouts_are_refused_and_stay(cli, redis_url, layout):
    FIRST.load(redis_url)
    with raw_client(redis_url) as client:
        client.set(SCHEMA, layout)
    before = content(redis_url)

    refused = cli()

    assert refused.code == ExitCode.STORE_UNSUITABLE
    assert "use the release that wrote the data" in refused.err
    assert content(redis_url) == before


@pytest.mark.parametrize(
    "release", [None, pytest.param(Release("f5f4e919"), marks=pytest.mark.slow)], ids=["empty", "current"]
)
def test_current_data_stays_even_while_processes_run(cli, redis_url, release):
    if release:
        release.load(redis_url, shift_s=int(time.time()) + AGE_S - release.facts["saved_at"])
    before = content(redis_url)

    assert cli().out == "Nothing to migrate: the data is current.\n"
    assert content(redis_url) == before


def test_an_account_in_both_layouts_is_not_overwritten(cli, redis_url):
    FIRST.load(redis_url)
    with raw_client(redis_url) as client:
        client.hset("lf-auth:{sys}:account:ada", "roles", "viewer")

        refused = cli()

        assert (refused.code, "lf-auth:{sys}:account:ada exists in both" in refused.err) == (ExitCode.CONFLICT, True)
        assert client.exists("lf:{sys}:account:ada")
        assert client.hgetall("lf-auth:{sys}:account:ada") == {b"roles": b"viewer"}


def test_the_journal_is_migrated_too_and_a_newer_one_stops_everything(cli, redis_url, postgres, monkeypatch):
    asyncio.run(execute(postgres.dsn(), "CREATE DATABASE upgrade"))
    monkeypatch.setenv("LEASEFORGE_PG_DSN", postgres.dsn("upgrade"))

    assert "The journal in Postgres: 0001_jobs" in cli("--dry-run").out
    assert "The journal's tables are current." in cli().out
    assert "Nothing to migrate" in cli().out

    asyncio.run(execute(postgres.dsn("upgrade"), "INSERT INTO leaseforge.migrations VALUES (99, 'future')"))
    with raw_client(redis_url) as client:
        client.set(SCHEMA, 5)
        assert "version 99" in cli().err
        assert client.get(SCHEMA) == b"5"


def test_one_version_never_names_two_layouts():
    # The only exception: this release has the version of the next one.
    releases = [release.facts for release in RELEASES if release.commit != "26fc316e"]
    pairs = {(facts["version"], facts["layout"]) for facts in releases} | {(PROJECT["version"], LAYOUT_VERSION)}

    assert len(pairs) == len(dict(pairs)), "a new layout needs a new version in pyproject.toml"


def test_every_released_layout_has_a_migration_and_every_migration_a_dump():
    assert {release.facts["layout"] for release in OLD} == set(OLD_LAYOUTS)
