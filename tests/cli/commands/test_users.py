"""`leaseforge users`: the accounts of an installation, from the machine it runs on."""

import json

import pytest

from leaseforge.model.limits import MAX_REASON
from leaseforge_auth import keys
from leaseforge_cli.exit_codes import ExitCode
from tests.cli.conftest import Run
from tests.support.raw_client import raw_client

pytestmark = pytest.mark.usefixtures("server_settings")


def test_an_account_from_its_making_to_its_end(run: Run) -> None:
    def users(*arguments: str) -> str:
        ended = run("users", *arguments)
        assert ended.code == ExitCode.OK, ended.err
        return ended.out

    made = users("create", "ada", "--role", "admin", "--generate")
    password = made.rpartition("password: ")[2].strip()
    assert len(password) == 20
    users("create", "bob", "--role", "viewer", "--role", "producer", "--generate")

    listed = users("list")
    assert "ada" in listed
    assert "viewer,producer" in listed
    assert password not in listed

    last = run("users", "disable", "ada")
    assert last.code == ExitCode.FAILED
    assert "last enabled administrator" in last.err
    users("roles", "bob", "--role", "admin")
    users("disable", "ada")
    assert "disabled" in users("list")
    users("enable", "ada")
    users("logout", "ada")
    assert users("password", "ada", "--generate").rpartition("password: ")[2].strip() != password
    users("delete", "ada", "--yes")
    assert "ada" not in users("list")

    trail = run("audit", "export").out
    assert trail.count('"result":"ok"') == 8
    assert trail.count('"result":"refused"') == 1
    assert '"credential":"cli"' in trail
    assert '"before":{"disabled":false},"after":{"disabled":true}' in trail
    assert password not in trail


def test_a_password_is_never_taken_from_nothing(run: Run) -> None:
    asked = run("users", "create", "ada", "--role", "viewer")

    assert asked.code == ExitCode.USAGE
    assert "--generate" in asked.err


def test_a_name_that_cannot_be_is_explained(run: Run) -> None:
    asked = run("users", "create", "a b", "--role", "viewer", "--generate")

    assert asked.code == ExitCode.FAILED
    assert "start with a letter or digit" in asked.err


def test_an_end_date_is_set_changed_and_removed(run: Run) -> None:
    run("users", "create", "a@x.org", "--role", "viewer", "--generate", "--ends-at", "2999-01-31T07:00+01:00")
    assert "2999-01-31 06:00 UTC" in run("users", "list").out

    assert run("users", "end-date", "A@x.org", "2020-01-31").code == ExitCode.OK
    assert "ended" in run("users", "list").out
    assert run("users", "end-date", "a@x.org", "soon").code == ExitCode.USAGE

    assert "no end date" in run("users", "end-date", "a@x.org", "never").out
    assert "enabled" in run("users", "list").out


def test_queues_are_set_changed_and_removed(run: Run) -> None:
    run("users", "create", "ada", "--role", "operator", "--generate", "--queue", "mail, shop.*")
    assert run("users", "list").out.endswith(" mail,shop.*\n")

    assert "access to billing" in run("users", "queues", "ada", "--queue", "billing").out
    assert run("users", "queues", "ada").code == ExitCode.USAGE
    assert "'' is not a queue name" in run("users", "queues", "ada", "--queue", "").err
    assert "cannot limit an administrator" in run("users", "roles", "ada", "--role", "admin").err
    assert run("users", "list").out.endswith(" billing\n")

    run("users", "queues", "ada", "--all")
    assert run("users", "list").out.endswith(" -\n")


@pytest.mark.parametrize("command", [("disable",), ("end-date", "2999-01-31"), ("delete", "--yes")])
def test_ending_access_names_the_other_enabled_accounts_of_the_person(run, command):
    second = "ada@x.org-0123456789ab"
    for name in ("ada@x.org", second, "ada@x.org.uk"):
        run("users", "create", name, "--role", "admin", "--generate")

    ended = run("users", command[0], "Ada@x.org", *command[1:])

    assert ended.code == ExitCode.OK
    assert ended.err == f"warning: {second} (admin) is still enabled, and may belong to the same person\n"
    assert run("users", "end-date", second, "never").err == ""


def test_an_address_that_is_no_username_names_its_account(run, redis_url):
    run("users", "create", "ada@x.org", "--role", "viewer", "--generate")
    with raw_client(redis_url) as raw:
        raw.hset(keys.account("ada@x.org"), "email", "lovelace@x.org")

    ended = run("users", "disable", "lovelace@x.org")

    assert ended.code == ExitCode.FAILED
    assert "ada@x.org (viewer) is still enabled" in ended.err
    assert "lovelace@x.org" in run("users", "list").out


def test_each_change_records_its_reason_and_its_account(run):
    commands = [
        ("create", "ada@x.org", "--role", "viewer", "--generate"),
        ("roles", "Ada@x.org", "--role", "operator"),
        ("queues", "Ada@x.org", "--queue", "mail"),
        ("password", "Ada@x.org", "--generate"),
        ("end-date", "Ada@x.org", "2999-01-31"),
        *((name, "Ada@x.org") for name in ("disable", "enable", "logout")),
        ("delete", "Ada@x.org", "--yes"),
    ]
    for command in commands:
        run("users", *command, "--reason", f"ticket {command[0]}")

    entries = [json.loads(line) for line in run("audit", "export").out.splitlines()]
    done = [(entry["target"], entry["reason"]) for entry in entries if entry.get("result") == "ok"]
    assert done == [("ada@x.org", f"ticket {command[0]}") for command in commands]


def test_a_reason_that_is_too_long_changes_nothing(run):
    ended = run("users", "create", "ada", "--role", "viewer", "--generate", "--reason", "x" * (MAX_REASON + 1))

    assert (ended.code, "--reason" in ended.err) == (ExitCode.USAGE, True)
    assert "ada" not in run("users", "list").out


@pytest.mark.parametrize("command", [("password", "--generate"), ("roles", "--role", "viewer")])
def test_a_single_sign_on_account_gets_no_password_and_no_roles(run, redis_url, command):
    run("users", "create", "ada", "--role", "operator", "--generate")
    with raw_client(redis_url) as raw:
        raw.hset(keys.account("ada"), "origin", "oidc")

    ended = run("users", command[0], "ada", *command[1:])

    assert (ended.code, ended.out, "single sign-on" in ended.err) == (ExitCode.FAILED, "", True)
