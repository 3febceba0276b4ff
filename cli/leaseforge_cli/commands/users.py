"""`leaseforge users`: manages accounts directly in Redis, with entries in the audit trail."""

import asyncio
import getpass
import sys
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime
from typing import Any

import click

from leaseforge.model.typed_text import trim
from leaseforge_api.settings import ServerSettings
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.access.queues import Queues, split_queues
from leaseforge_auth.accounts.passwords import Passwords
from leaseforge_auth.accounts.users import Users, end_date_ms, generated_password
from leaseforge_auth.audit.action import Action, new_action
from leaseforge_auth.audit.chain import Chain
from leaseforge_auth.audit.trail import AuditTrail
from leaseforge_cli.api_client.files import read_secret_line
from leaseforge_cli.api_client.output import SettingType, confirm, parse_time, yes_option
from leaseforge_cli.commands.server_context import connect_store, server_settings
from leaseforge_cli.exit_codes import CommandFailed, ExitCode

PAGE_SIZE = 100
ROLES = click.Choice([role.value for role in Role])
Work = Callable[[Users, Action], Awaitable[str | None]]


def _read_queues(_context: click.Context, _parameter: click.Parameter, values: tuple[str, ...]) -> Queues:
    # An empty value, as from an unset shell variable, is refused. It must not mean all queues.
    return tuple(queue for value in values for queue in split_queues(value) or ("",)) or None


_queue_option = click.option(
    "--queue",
    "queues",
    multiple=True,
    callback=_read_queues,
    metavar="NAME",
    help="limit the account to this queue, or to a prefix such as 'shop.*'; repeat for several",
)


def _parse_end_date(text: str) -> datetime | None:
    return None if text.strip().lower() == "never" else datetime.fromisoformat(parse_time(text))


@click.group()
def users() -> None:
    """List, create and change accounts.

    Requires the server's settings LEASEFORGE_REDIS_URL and LEASEFORGE_AUTH_SECRET. Asks for passwords, or reads them
    from standard input.
    """


@users.command("list")
def list_users() -> None:
    """List all accounts."""

    async def work(users: Users, _action: Action) -> None:
        click.echo(f"{'name':<24} {'roles':<24} {'from':<9} {'state':<9} {'last login':<20} {'end date':<20} queues")
        offset, total = 0, 1
        while offset < total:
            page, total = await users.listed(offset=offset, limit=PAGE_SIZE)
            offset += PAGE_SIZE
            for info in page:
                state = "disabled" if info.is_disabled else "ended" if info.has_ended else "enabled"
                seen = "-" if info.last_login_at_ms is None else _time(info.last_login_at_ms)
                ends = "-" if info.ends_at_ms is None else _time(info.ends_at_ms)
                roles = ",".join(info.roles) or "-"
                line = f"{info.username:<24} {roles:<24} {info.origin:<9} {state:<9} {seen:<20} {ends:<20}"
                click.echo(f"{line} {','.join(info.queues)}" if info.queues else line.rstrip())

    _run(work)


@users.command("create")
@click.argument("username")
@click.option("--role", "roles", type=ROLES, multiple=True, required=True, help="role; repeat for several")
@click.option("--generate", is_flag=True, help="generate a password and print it once")
@click.option("--ends-at", type=SettingType(_parse_end_date), metavar="TIME", help="end date, by default local time")
@_queue_option
def create(username: str, roles: tuple[str, ...], generate: bool, ends_at: datetime | None, queues: Queues) -> None:
    """Create an account."""
    password = generated_password() if generate else _password()

    async def work(users: Users, action: Action) -> str:
        action.note(roles=[*roles])
        if queues:
            action.note(queues=queues)
        if ends_at:
            action.note(ends_at=ends_at.isoformat())
        await users.create(
            username,
            roles=[Role(role) for role in roles],
            password=password,
            origin="cli",
            ends_at_ms=end_date_ms(ends_at),
            queues=queues,
            by=None,
        )
        return f"created {username} ({', '.join(roles)})" + (f", limited to {', '.join(queues)}" if queues else "")

    _run(work, "user.create", username)
    if generate:
        click.echo(f"password: {password}")


@users.command("roles")
@click.argument("username")
@click.option("--role", "roles", type=ROLES, multiple=True, required=True, help="role; repeat for several")
def set_roles(username: str, roles: tuple[str, ...]) -> None:
    """Replace the roles of an account."""

    async def work(users: Users, action: Action) -> str:
        action.note(roles=[*roles])
        await users.change(username, roles=[Role(role) for role in roles], by=None)
        return f"{username} now has the roles {', '.join(roles)} and must log in again"

    _run(work, "user.change", username)


@users.command("queues")
@click.argument("username")
@_queue_option
@click.option("--all", "allows_all", is_flag=True, help="remove the limit")
def set_queues(username: str, queues: Queues, allows_all: bool) -> None:
    """Replace the queues in which an account may change jobs and read payloads."""
    if allows_all == bool(queues):
        raise click.UsageError("use either --queue or --all")

    async def work(users: Users, action: Action) -> str:
        action.note(queues=queues or "all")
        await users.change(username, queues=queues, by=None)
        return f"{username} now has access to {', '.join(queues or ['all queues'])} and must log in again"

    _run(work, "user.change", username)


@users.command("password")
@click.argument("username")
@click.option("--generate", is_flag=True, help="generate a password and print it once")
def set_password(username: str, generate: bool) -> None:
    """Change a password. Ends the account's sessions and access tokens."""
    password = generated_password() if generate else _password()

    async def work(users: Users, action: Action) -> str:
        action.note(new_password=True)
        await users.change(username, password=password, by=None)
        return f"{username} has a new password"

    _run(work, "user.change", username)
    if generate:
        click.echo(f"password: {password}")


@users.command("disable")
@click.argument("username")
def disable(username: str) -> None:
    """Disable an account immediately."""

    async def work(users: Users, action: Action) -> str:
        action.note(disabled=True)
        await users.change(username, disabled=True, by=None)
        return f"{username} is disabled"

    _run(work, "user.change", username)


@users.command("enable")
@click.argument("username")
def enable(username: str) -> None:
    """Enable a disabled account."""

    async def work(users: Users, action: Action) -> str:
        action.note(disabled=False)
        await users.change(username, disabled=False, by=None)
        return f"{username} is enabled"

    _run(work, "user.change", username)


@users.command("end-date")
@click.argument("username")
@click.argument("time")
def set_end_date(username: str, time: str) -> None:
    """Disable an account from TIME on, by default local time. `never` removes the end date."""
    ends_at = SettingType(_parse_end_date)(time)  # click 8.1 would take the None of `never` for a missing argument

    async def work(users: Users, action: Action) -> str:
        action.note(ends_at=ends_at and ends_at.isoformat())
        await users.change(username, ends_at_ms=(ms := end_date_ms(ends_at)), by=None)
        return f"{username} ends at {_time(ms)}" if ms else f"{username} has no end date"

    _run(work, "user.change", username)


@users.command("logout")
@click.argument("username")
def log_out(username: str) -> None:
    """End all sessions of an account and revoke its access tokens and personal API tokens."""

    async def work(users: Users, _action: Action) -> str:
        await users.log_out_everywhere(username, by=None)
        return f"{username} is logged out everywhere"

    _run(work, "user.logout", username)


@users.command("delete")
@click.argument("username")
@yes_option
def delete(username: str, yes: bool) -> None:
    """Delete an account."""
    confirm(f"Delete {username} with all sessions and personal API tokens? Its service tokens keep working.", yes=yes)

    async def work(users: Users, _action: Action) -> str:
        await users.delete(username, by=None)
        return f"deleted {username}"

    _run(work, "user.delete", username)


def _run(work: Work | Callable[[Users, Action], Awaitable[None]], audit_event: str = "", username: str = "") -> None:
    """Runs `work` and prints its message. A change has an `audit_event`, logged before and after it."""
    message = asyncio.run(_run_audited(server_settings(), work, audit_event, username))
    if message:
        click.echo(message)


async def _run_audited(
    settings: ServerSettings, work: Callable[..., Awaitable[Any]], audit_event: str, username: str
) -> Any:
    passwords = Passwords()
    try:
        async with connect_store(settings) as store:
            trail = AuditTrail(store, Chain(settings.auth.auth_secret), keep=settings.auth.audit_keep)
            action = new_action(trail, audit_event, address="", path_parameters={"username": username}, request_id="")
            action.set_caller(f"cli:{getpass.getuser()}", credential="cli")
            if not audit_event:
                return await work(Users(store, passwords), action)
            await action.begin()
            try:
                message = await work(Users(store, passwords), action)
            except BaseException:
                await action.close(_REFUSED)
                raise
            await action.close(_DONE)
            return message
    finally:
        passwords.close()


# The audit trail records HTTP statuses. These are what a server would have returned.
_DONE, _REFUSED = 200, 400


def _password() -> str:
    """Asks twice for a password, or reads one line of input."""
    if sys.stdin.isatty():
        password: str = click.prompt("Password", hide_input=True, confirmation_prompt=True)
        return password
    line = trim(read_secret_line())
    if not line:
        raise CommandFailed("no password on standard input: pipe one in, or use --generate", ExitCode.USAGE)
    return line


def _time(ms: int) -> str:
    return f"{datetime.fromtimestamp(ms / 1000, UTC):%Y-%m-%d %H:%M} UTC"
