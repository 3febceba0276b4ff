"""`leaseforge check` against a real server."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import redis.asyncio
from click.testing import CliRunner, Result
from msgspec.structs import replace

from leaseforge.client.url import DEV_REDIS_FOLDER
from leaseforge.features.embedded.server import EmbeddedServer
from leaseforge.features.workers.registration import register_worker
from leaseforge.model.errors import StoreUnsuitable
from leaseforge.store.async_store import connect
from leaseforge.store.checks.inspection import check_at_start
from leaseforge_cli.commands.acl import ROLES, user_rules
from leaseforge_cli.commands.check import check
from tests.api.support import worker_report
from tests.support import free_port
from tests.support.raw_client import raw_client

pytestmark = pytest.mark.one_server


@pytest.fixture
def admin(redis_url: str) -> Iterator[Any]:
    users = user_rules()
    with raw_client(redis_url) as client:
        for name, rules in users.items():
            client.execute_command("ACL", "SETUSER", name, "on", "nopass", *rules.split())
        client.acl_log_reset()
        yield client
        client.acl_deluser(*users)


def as_user(url: str, role: str) -> str:
    return url.replace("//", f"//leaseforge-{role}:any@")


def run(url: str, *arguments: str) -> Result:
    env = {"LEASEFORGE_REDIS_URL": url}
    return CliRunner().invoke(check, arguments, env=env, standalone_mode=False, catch_exceptions=False)


@pytest.mark.slow
@pytest.mark.parametrize("role", ROLES)
def test_each_user_passes_and_nothing_is_left_or_refused(redis_url: str, admin: Any, role: str) -> None:
    result = run(as_user(redis_url, role), "--json")

    report = json.loads(result.stdout)
    levels = {finding["check"]: finding["level"] for finding in report["findings"]}
    assert (result.return_value, report["verdict"]) == (0, "warning")
    assert levels.items() >= {"permissions": "ok", "layout": "ok", "clock": "ok", "persistence": "warning"}.items()
    job = None if role in ("reader", "migrate") else "ok"
    assert (levels["lua"], levels["scripts"], levels.get("job")) == ("ok", "ok", job)
    assert (admin.dbsize(), admin.acl_log()) == (0, [])


@pytest.mark.parametrize(("limit", "level"), [("0", "warning"), ("1gb", "ok")])
def test_a_redis_without_a_memory_limit_gets_a_warning(redis_url: str, admin: Any, limit: str, level: str) -> None:
    admin.config_set("maxmemory", limit)
    try:
        findings = json.loads(run(redis_url, "--json").stdout)["findings"]
    finally:
        admin.config_set("maxmemory", 0)

    assert [finding["level"] for finding in findings if finding["check"] == "memory"] == [level]


def test_a_redis_that_refuses_info_in_scripts_gets_a_warning(redis_url: str, admin: Any, monkeypatch) -> None:
    def refuse_info_in_scripts(client, *words, **options):
        # No Redis lets a script call SAVE.
        script = [words[1].replace("'INFO', 'memory'", "'SAVE'")] if words[0] == "EVAL" else words[1:2]
        return execute_command(client, words[0], *script, *words[2:], **options)

    execute_command = redis.asyncio.Redis.execute_command
    monkeypatch.setattr(redis.asyncio.Redis, "execute_command", refuse_info_in_scripts)
    admin.config_set("maxmemory", "1gb")
    try:
        result = run(redis_url, "--json")
    finally:
        admin.config_set("maxmemory", 0)

    [finding] = [finding for finding in json.loads(result.stdout)["findings"] if finding["check"] == "memory"]
    assert (result.return_value, finding["level"]) == (0, "warning")
    assert "refuses INFO in scripts" in finding["detail"]


@pytest.mark.parametrize(
    ("change", "role", "expected"),
    [
        ("ACL SETUSER leaseforge-worker -zadd -blpop", "worker", "lacks +blpop +zadd\n"),
        ("ACL SETUSER leaseforge-worker -eval", "worker", "may not run scripts"),
        ("PING", "server", "~lf-auth:"),
        ("SET lf:{sys}:schema 1", "worker", "layout version 1"),
    ],
)
def test_an_error_comes_with_a_fix(redis_url: str, admin: Any, change: str, role: str, expected: str) -> None:
    admin.execute_command(*change.split())

    result = run(as_user(redis_url, "worker"), "--role", role)

    assert result.return_value == 5
    assert "Fix: " in result.stdout.partition(expected)[2]


@pytest.mark.parametrize("rule", ["resetchannels", "-publish", "-subscribe"])
def test_a_user_without_pub_sub_gets_only_a_warning(redis_url: str, admin: Any, rule: str) -> None:
    admin.execute_command("ACL", "SETUSER", "leaseforge-worker", rule)

    result = run(as_user(redis_url, "worker"))

    assert result.return_value == 0
    assert "needs &lf:waiter:* +publish +subscribe" in " ".join(result.stdout.split())


def test_an_unreachable_server_is_a_finding() -> None:
    result = run(f"redis://127.0.0.1:{free_port()}/0", "--json")

    assert (result.return_value, json.loads(result.stdout)["verdict"]) == (4, "error")


def test_the_redis_of_dev_is_found_and_needs_no_password(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    server = EmbeddedServer(DEV_REDIS_FOLDER).start()
    try:
        result = run("")
    finally:
        server.stop()

    assert result.return_value == 0
    assert ".sock" in result.stdout
    assert "password" not in result.stdout


async def test_outdated_rules_stop_the_start(redis_url: str, admin: Any) -> None:
    admin.execute_command("ACL", "SETUSER", "leaseforge-worker", "-xadd")

    async with connect(as_user(redis_url, "worker")) as store:
        with pytest.raises(StoreUnsuitable, match=r"lacks \+xadd: apply the output of `leaseforge acl`"):
            await check_at_start(store, ROLES["worker"]())


def test_older_workers_are_a_warning_that_keeps_the_exit_code(redis_url, sync_store):
    sync_store.run(register_worker(worker_report("new")))
    assert "older Leaseforge" not in run(redis_url).stdout
    sync_store.run(register_worker(replace(worker_report("old"), version="1.0.0rc1")))

    result = run(redis_url)

    assert result.return_value == 0
    assert "1 worker runs an older Leaseforge. Version 1.0.0rc1 lacks later fixes" in result.stdout
