"""`leaseforge login` and `leaseforge logout`: save and delete the token for other commands."""

import os
import sys
from urllib.parse import urlsplit

import click

from leaseforge.common.config import read_settings
from leaseforge.common.typed_text import trim, unquote
from leaseforge_cli.api_client.client import ApiClient, Refused
from leaseforge_cli.api_client.files import read_secret_line
from leaseforge_cli.api_client.output import SettingType
from leaseforge_cli.api_client.saved_login import LOCAL_URL, Login, delete_login, read_login, save_login
from leaseforge_cli.api_client.settings import ClientSettings, api_token, api_url
from leaseforge_cli.exit_codes import CommandFailed, ExitCode

LOCAL_HOSTS = ("localhost", "127.0.0.1", "::1")


@click.command()
@click.option("--url", type=SettingType(api_url), help="URL of the server (LEASEFORGE_API_URL)")
@click.option("--user", "username", help="name of the account")
@click.option("--token", "with_token", is_flag=True, help="sign in with an API token instead of a password")
def login(url: str | None, username: str | None, with_token: bool) -> None:
    """Sign in to a server and save the token for other commands.

    Asks for everything that is not given as an option. Without a terminal, the password or API token is the first line
    of standard input. The token is saved in your configuration folder, in a file that only you can read. After a login
    with a password it is valid for 12 hours (LEASEFORGE_AUTH_TTL of the server).
    """
    settings = read_settings(ClientSettings, os.environ)
    if settings.token is not None:
        click.echo("warning: LEASEFORGE_TOKEN is set and overrides the saved sign-in", err=True)
    address = url or settings.api_url or _ask_url()
    _warn_if_unencrypted(address)
    if with_token:
        token = _ask_token()
    else:
        name = username or _ask("User")
        with ApiClient(address) as client:
            token = client.post("auth/login", {"username": name, "password": _ask_secret("password")})["access_token"]
    with ApiClient(address, token) as client:
        account = client.get("auth/me")
    path = save_login(Login(address, token, str(account["username"])))
    roles = ", ".join(account["roles"]) or "no roles"
    click.echo(f"signed in to {address} as {account['username']} ({roles}), saved in {path}")


@click.command()
def logout() -> None:
    """Delete the saved sign-in. Revokes its token, except API tokens."""
    saved = read_login()
    if saved is None:
        click.echo("not signed in")
        return
    try:
        if not saved.token.startswith("lf_"):
            with ApiClient(saved.url, saved.token) as client:
                client.send("POST", "auth/logout")
    except Refused as refused:
        if refused.code != ExitCode.NOT_LOGGED_IN:
            raise
    delete_login()
    click.echo(f"signed out of {saved.url}")


def _ask_url() -> str:
    saved = read_login()
    default = saved.url if saved else LOCAL_URL
    return api_url(click.prompt("Server", default=default, value_proc=_parse_url)) if sys.stdin.isatty() else default


def _parse_url(text: str) -> str:
    try:
        return api_url(text)
    except ValueError as error:
        raise click.UsageError(str(error)) from None


def _ask(field: str) -> str:
    if not sys.stdin.isatty():
        raise click.UsageError(f"without a terminal, use --{field.lower()}")
    return str(click.prompt(field))


def _ask_token() -> str:
    try:
        return api_token(unquote(_ask_secret("API token")))
    except ValueError as error:
        raise CommandFailed(str(error), ExitCode.USAGE) from None


def _ask_secret(name: str) -> str:
    """Asks without an echo, or reads one line of input. Not an option, because other users can see command lines."""
    text = str(click.prompt(name[0].upper() + name[1:], hide_input=True)) if sys.stdin.isatty() else read_secret_line()
    if not trim(text):
        raise CommandFailed(f"the {name} is empty", ExitCode.USAGE)
    return text


def _warn_if_unencrypted(address: str) -> None:
    parts = urlsplit(address)
    if parts.scheme == "http" and parts.hostname not in LOCAL_HOSTS:
        click.echo(
            f"warning: {address} is not encrypted; others on the network can read your password and token", err=True
        )
