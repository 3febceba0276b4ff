"""`leaseforge users`: manages accounts directly in Redis, with entries in the audit log."""

import asyncio
import getpass
import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, nullcontext
from datetime import UTC, datetime
from typing import Any

import click

from leaseforge.common.typed_text import trim
from leaseforge.model.errors import BadInput
from leaseforge.model.limits import MAX_REASON
from leaseforge.store.async_store import Store
from leaseforge_api.settings import ServerSettings
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Permission, Role
from leaseforge_auth.access.queues import Queues, split_queues
from leaseforge_auth.accounts.passwords import Passwords
from leaseforge_auth.accounts.store import AccountInfo
from leaseforge_auth.accounts.users import Users, end_date_ms, generated_password
from leaseforge_auth.audit.action import new_action
from leaseforge_auth.audit.chain import Chain
from leaseforge_auth.audit.trail import AuditTrail
from leaseforge_auth.errors import AuthError
from leaseforge_cli.api_client.files import read_secret_line
from leaseforge_cli.api_client.output import SettingType, confirm, parse_time, reason_option, yes_option
from leaseforge_cli.commands.server_context import connect_store, server_settings
from leaseforge_cli.exit_codes import CommandFailed, ExitCode
from leaseforge_control.actions import catalog
from leaseforge_control.actions import users as actions
from leaseforge_control.actions.catalog import ActionRule
from leaseforge_control.actions.context import ActionContext

PAGE_SIZE = 100
ROLES = click.Choice([role.value for role in Role])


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

    async def work(_store: Store, users: Users) -> None:
        heading = f"{'name':<24} {'roles':<24} {'from':<9} {'state':<9} {'last login':<20} {'end date':<20}"
        click.echo(f"{heading} {'e-mail':<24} queues")
        offset, total = 0, 1
        while offset < total:
            page, total = await users.listed(offset=offset, limit=PAGE_SIZE)
            offset += PAGE_SIZE
            for info in page:
                state = _state(info)
                seen = "-" if info.last_login_at_ms is None else _time(info.last_login_at_ms)
                ends = "-" if info.ends_at_ms is None else _time(info.ends_at_ms)
                roles = ",".join(info.roles) or "-"
                line = f"{info.username:<24} {roles:<24} {info.origin:<9} {state:<9} {seen:<20} {ends:<20}"
                line += f" {info.email or '-':<24}"
                click.echo(f"{line} {','.join(info.queues)}" if info.queues else line.rstrip())

    asyncio.run(_run(server_settings(), work))


@users.command("create")
@click.argument("username")
@click.option("--role", "roles", type=ROLES, multiple=True, required=True, help="role; repeat for several")
@click.option("--generate", is_flag=True, help="generate a password and print it once")
@click.option("--ends-at", type=SettingType(_parse_end_date), metavar="TIME", help="end date, by default local time")
@_queue_option
@reason_option
def create(
    username: str, roles: tuple[str, ...], generate: bool, ends_at: datetime | None, queues: Queues, reason: str | None
) -> None:
    """Create an account."""
    password = generated_password() if generate else _password()
    options = {"roles": [Role(role) for role in roles], "password": password, "ends_at": ends_at, "queues": queues}
    _act(catalog.USER_CREATE, actions.create_user, username, reason, **options)
    click.echo(f"created {username} ({', '.join(roles)})" + (f", limited to {', '.join(queues)}" if queues else ""))
    if generate:
        click.echo(f"password: {password}")


@users.command("roles")
@click.argument("username")
@click.option("--role", "roles", type=ROLES, multiple=True, required=True, help="role; repeat for several")
@reason_option
def set_roles(username: str, roles: tuple[str, ...], reason: str | None) -> None:
    """Replace the roles of an account. A change signs the user out."""
    _act(catalog.USER_CHANGE, actions.change_user, username, reason, roles=[Role(role) for role in roles])
    click.echo(f"{username} now has the roles {', '.join(roles)}")


@users.command("queues")
@click.argument("username")
@_queue_option
@click.option("--all", "allows_all", is_flag=True, help="remove the limit")
@reason_option
def set_queues(username: str, queues: Queues, allows_all: bool, reason: str | None) -> None:
    """Replace the queues that an account may see and change. A change signs the user out."""
    if allows_all == bool(queues):
        raise click.UsageError("use either --queue or --all")
    _act(catalog.USER_CHANGE, actions.change_user, username, reason, queues=queues)
    click.echo(f"{username} now has access to {', '.join(queues or ['all queues'])}")


@users.command("password")
@click.argument("username")
@click.option("--generate", is_flag=True, help="generate a password and print it once")
@reason_option
def set_password(username: str, generate: bool, reason: str | None) -> None:
    """Change a password. Ends the account's sessions and access tokens."""
    password = generated_password() if generate else _password()
    _act(catalog.USER_CHANGE, actions.change_user, username, reason, password=password)
    click.echo(f"{username} has a new password")
    if generate:
        click.echo(f"password: {password}")


@users.command("disable")
@click.argument("username")
@reason_option
def disable(username: str, reason: str | None) -> None:
    """Disable an account immediately, and revoke its personal API tokens."""
    with _warn_of_other_accounts(username):
        _act(catalog.USER_CHANGE, actions.change_user, username, reason, disabled=True)
        click.echo(f"{username} is disabled")


@users.command("enable")
@click.argument("username")
@reason_option
def enable(username: str, reason: str | None) -> None:
    """Enable a disabled account."""
    _act(catalog.USER_CHANGE, actions.change_user, username, reason, disabled=False)
    click.echo(f"{username} is enabled")


@users.command("end-date")
@click.argument("username")
@click.argument("time")
@reason_option
def set_end_date(username: str, time: str, reason: str | None) -> None:
    """Disable an account from TIME on, by default local time. `never` removes the end date."""
    ends_at = SettingType(_parse_end_date)(time)  # click 8.1 would take the None of `never` for a missing argument
    with _warn_of_other_accounts(username) if ends_at else nullcontext():
        _act(catalog.USER_CHANGE, actions.change_user, username, reason, ends_at=ends_at)
        click.echo(f"{username} ends at {_time(end_date_ms(ends_at))}" if ends_at else f"{username} has no end date")


@users.command("logout")
@click.argument("username")
@reason_option
def log_out(username: str, reason: str | None) -> None:
    """End all sessions of an account and revoke its access tokens and personal API tokens."""
    _act(catalog.USER_LOGOUT, actions.log_out_user, username, reason)
    click.echo(f"{username} is signed out everywhere")


@users.command("delete")
@click.argument("username")
@yes_option
@reason_option
def delete(username: str, yes: bool, reason: str | None) -> None:
    """Delete an account. Single sign-on creates its accounts again, so disable those instead."""
    confirm(f"Delete {username} with all sessions and personal API tokens? Its service tokens keep working.", yes=yes)
    with _warn_of_other_accounts(username):
        _act(catalog.USER_DELETE, actions.delete_user, username, reason)
        click.echo(f"deleted {username}")


@contextmanager
def _warn_of_other_accounts(username: str) -> Iterator[None]:
    """Names the person's other enabled accounts after a command, also if it fails because the name is unknown."""
    # Read first, because a deleted account has no address.
    others = asyncio.run(_run(server_settings(), lambda _store, users: users.find_other_accounts(username)))
    try:
        yield
    finally:
        for other in others:
            account = f"{other.username} ({', '.join(other.roles) or 'no role'})"
            click.echo(f"warning: {account} is still enabled, and may belong to the same person", err=True)


def _act(
    rule: ActionRule, action: Callable[..., Awaitable[None]], username: str, reason: str | None, **options: Any
) -> None:
    """Runs an action as an administrator, with an audit entry before and after it."""
    if reason and len(reason) > MAX_REASON:
        raise click.UsageError(f"--reason must be {MAX_REASON} characters at most")
    settings = server_settings()
    identity = Identity(f"cli:{getpass.getuser()}", (), frozenset(Permission), "cli")

    async def work(store: Store, users: Users) -> None:
        trail = AuditTrail(store, Chain(settings.auth.auth_secret), keep=settings.auth.audit_keep)
        audit = new_action(trail, rule.audit, address="", path_parameters={"username": username}, request_id="")
        await audit.begin(identity, reason=reason or "")
        try:
            await action(ActionContext(rule, identity, audit, store), users, username, **options)
        except BaseException as error:
            await audit.close(_REFUSED if isinstance(error, (AuthError, BadInput)) else _FAILED)
            raise
        await audit.close(_DONE)

    asyncio.run(_run(settings, work))


async def _run[T](settings: ServerSettings, work: Callable[[Store, Users], Awaitable[T]]) -> T:
    passwords = Passwords()
    try:
        async with connect_store(settings) as store:
            # The command may lack the settings of single sign-on, so it assumes that it is on.
            return await work(store, Users(store, passwords, has_sso=True))
    finally:
        passwords.close()


# The audit log records HTTP statuses. These are what a server would have returned.
_DONE, _REFUSED, _FAILED = 200, 400, 500


def _password() -> str:
    """Asks twice for a password, or reads one line of input."""
    if sys.stdin.isatty():
        password: str = click.prompt("Password", hide_input=True, confirmation_prompt=True)
        return password
    line = trim(read_secret_line())
    if not line:
        raise CommandFailed("no password on standard input: pipe one in, or use --generate", ExitCode.USAGE)
    return line


def _state(account: AccountInfo) -> str:
    if account.is_active:
        return "enabled"
    return "disabled" if account.is_disabled else "ended" if account.has_ended else "removed"


def _time(ms: int) -> str:
    return f"{datetime.fromtimestamp(ms / 1000, UTC):%Y-%m-%d %H:%M} UTC"
