"""`leaseforge audit`: an operator checks the trail and keeps a head outside of Redis."""

import asyncio
import json

import pytest

from leaseforge.store.async_store import connect
from leaseforge_auth import keys
from leaseforge_auth.audit.action import new_action
from leaseforge_auth.audit.chain import Chain
from leaseforge_auth.audit.trail import AuditTrail
from leaseforge_cli.commands import server_context
from leaseforge_cli.exit_codes import ExitCode
from tests.cli.conftest import Run
from tests.support.leaseforge_processes import SECRET
from tests.support.raw_client import raw_client

pytestmark = pytest.mark.usefixtures("server_settings")


def write(redis_url: str, count: int, *, secret: str = SECRET, queue: str = "q") -> None:
    async def act() -> None:
        async with connect(redis_url, retry_s=1.0) as store:
            trail = AuditTrail(store, Chain([secret]), keep=1_000)
            for number in range(count):
                action = new_action(
                    trail, "queue.pause", address="::1", path_parameters={"name": f"{queue}{number}"}, request_id=""
                )
                await action.begin()
                await action.close(200)

    asyncio.run(act())


def test_an_intact_trail_is_confirmed_and_leaves_a_head(run: Run, redis_url: str) -> None:
    write(redis_url, 3)

    checked = run("audit", "verify")

    assert checked.code == ExitCode.OK
    assert "intact: 6 entries, from 1 to 6" in checked.out
    head = checked.out.rpartition("head: ")[2].split()[0]
    write(redis_url, 1)
    assert run("audit", "verify", "--head", head).code == ExitCode.OK
    with raw_client(redis_url) as client:
        client.delete(keys.AUDIT, keys.AUDIT_HEAD, keys.AUDIT_OPEN)
    write(redis_url, 4)
    rewritten = run("audit", "verify", "--head", head)
    assert rewritten.code == ExitCode.FAILED
    assert "expected head" in rewritten.out


def test_a_removed_entry_is_named(run: Run, redis_url: str) -> None:
    write(redis_url, 3)
    with raw_client(redis_url) as client:
        client.xdel(keys.AUDIT, "3-0")

    checked = run("audit", "verify")

    assert checked.code == ExitCode.FAILED
    assert "entry 3: missing" in checked.out


def test_another_secret_is_distinguished_from_tampering(run: Run, redis_url: str) -> None:
    write(redis_url, 2, secret="another secret than the one that is given here")

    checked = run("audit", "verify")

    assert checked.code == ExitCode.FAILED
    assert "LEASEFORGE_AUTH_SECRET does not match any of 4 entries" in checked.err
    assert "entry 1" not in checked.out


def test_the_trail_is_written_out_as_lines(run: Run, redis_url: str) -> None:
    write(redis_url, 2)

    written = run("audit", "export")

    assert written.code == ExitCode.OK
    lines = [json.loads(line) for line in written.out.splitlines()]
    assert [line["target"] for line in lines] == ["q0", "q1"]


def test_exported_text_cannot_control_the_terminal(run: Run, redis_url: str) -> None:
    write(redis_url, 1, queue="\u202e\x9b")

    written = run("audit", "export")

    assert written.out.isascii()
    assert written.json()["target"] == "\u202e\x9b0"


def test_a_head_that_is_none_is_a_usage_error(run: Run) -> None:
    assert run("audit", "verify", "--head", "yesterday").code == ExitCode.USAGE


@pytest.mark.parametrize("command", ["audit verify", "users list"])
def test_a_password_in_the_address_of_redis_is_not_shown(
    run: Run, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    monkeypatch.setattr(server_context, "REDIS_RETRY_S", 0.0)
    monkeypatch.setenv("LEASEFORGE_REDIS_URL", "unix://ada:hush@/nowhere/redis.sock")

    failed = run(*command.split())

    assert failed.code == ExitCode.STORE_UNAVAILABLE
    assert "hush" not in failed.out + failed.err
