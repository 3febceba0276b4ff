"""`leaseforge tokens`: API tokens."""

import click

from leaseforge.common.config import seconds
from leaseforge.common.text import plural
from leaseforge_cli.api_client.client import ApiClient, api_client, api_credentials, printable, segment
from leaseforge_cli.api_client.output import (
    Columns,
    SettingType,
    ago,
    confirm,
    for_each,
    ids_argument,
    json_option,
    limit_option,
    print_json,
    print_page,
    reason_option,
    yes_option,
)

COLUMNS: Columns = {
    "id": lambda token: token["id"],
    "name": lambda token: token["name"],
    "kind": lambda token: token["kind"],
    "created by": lambda token: token["owner"],
    "created": lambda token: ago(token["created_at"]),
    "last used": lambda token: ago(token["last_used_at"]),
    "expires": lambda token: ago(token["expires_at"]),
}
LIFETIME = SettingType(seconds(60, 365 * 86_400))


@click.group()
def tokens() -> None:
    """List, replace and revoke API tokens."""


@tokens.command("list")
@click.option("--all", "of_all", is_flag=True, help="also the tokens that others have created")
@limit_option("tokens")
@json_option
def list_tokens(of_all: bool, limit: int, as_json: bool) -> None:
    """List your API tokens, newest first."""
    with api_client() as client:
        page = client.get_list("tokens", limit=limit, user="*" if of_all else None)
    print_page(page, COLUMNS, as_json=as_json, noun="tokens")


@tokens.command()
@click.argument("token_id", metavar="ID")
@click.option("--expires", type=LIFETIME, metavar="DURATION", help="lifetime  [default: that of the old token]")
@reason_option
@json_option
def replace(token_id: str, expires: float | None, reason: str | None, as_json: bool) -> None:
    """Print a new token with the name and the access of this one.

    Both work until you revoke the old one. Sign in with a password first: an API token cannot create tokens.
    """
    request = {"replaces": token_id, "expires_in_seconds": expires and round(expires), "reason": reason}
    credentials = api_credentials()
    # A retry would create a second token.
    with ApiClient(credentials.url, credentials.token, max_attempts=1) as client:
        created = client.post("tokens", {name: value for name, value in request.items() if value is not None})
    if as_json:
        print_json(created)
        return
    click.echo(printable(created["token"]))
    click.echo(f"When its program uses this token, run: leaseforge tokens revoke {printable(token_id)}", err=True)


@tokens.command()
@ids_argument
@reason_option
@yes_option
def revoke(ids: tuple[str, ...], reason: str | None, yes: bool) -> int:
    """Revoke API tokens. They stop working at once."""
    confirm(f"Revoke {plural(len(ids), 'token')}?", yes=yes)
    with api_client() as client:
        return for_each(
            ids, lambda token_id: client.delete(f"tokens/{segment(token_id)}", reason=reason), done="revoked"
        )
