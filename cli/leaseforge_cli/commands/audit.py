"""`leaseforge audit`: verifies and exports the audit log."""

import asyncio
import sys

import click

from leaseforge_api.settings import ServerSettings
from leaseforge_auth.audit.chain import Chain, Head
from leaseforge_auth.audit.lines import as_line
from leaseforge_auth.audit.search import Filter, export
from leaseforge_auth.audit.verification import VerificationResult, verify
from leaseforge_cli.api_client.output import escape_controls
from leaseforge_cli.commands.server_context import connect_store, server_settings
from leaseforge_cli.exit_codes import CommandFailed, ExitCode


class HeadText(click.ParamType):  # type: ignore[type-arg]  # not generic in older versions
    """The option --head, in the format that `verify` prints: sequence:seal."""

    name = "sequence:seal"

    def convert(self, value: object, param: click.Parameter | None, ctx: click.Context | None) -> Head:
        """Parses the text. Fails with a usage error."""
        if isinstance(value, Head):
            return value
        sequence, _, mac = str(value).partition(":")
        if not sequence.isdecimal() or len(mac) != 64:
            self.fail("must be a head that `leaseforge audit verify` printed, such as 1200:4f0c...", param, ctx)
        return Head(int(sequence), mac)


@click.group()
def audit() -> None:
    """Verify and export the audit log.

    Requires the server's settings LEASEFORGE_REDIS_URL and LEASEFORGE_AUTH_SECRET, with all secrets used since the
    oldest entry.
    """


@audit.command("verify")
@click.option("--head", type=HeadText(), help="head printed by an earlier run: also check that its entry is unchanged")
def verify_trail(head: Head | None) -> int:
    """Find deleted, changed or reordered entries. Exits with 1 if there are any."""
    settings = server_settings()
    verdict = asyncio.run(_verify(settings, head))
    if verdict.checked and verdict.foreign == verdict.checked:
        raise CommandFailed(
            f"LEASEFORGE_AUTH_SECRET does not match any of {verdict.checked:,} entries: "
            "set all secrets that were used since the oldest entry"
        )
    for finding in verdict.findings:
        click.echo(f"entry {finding.sequence}: {finding.message}")
    if not verdict.is_intact:
        click.echo(f"NOT INTACT: {len(verdict.findings)} findings in {verdict.checked:,} entries", err=True)
        return ExitCode.FAILED
    click.echo(f"intact: {verdict.checked:,} entries, from {verdict.first} to {verdict.head.sequence}")
    if verdict.head.sequence:
        click.echo(f"head: {verdict.head.sequence}:{verdict.head.mac}")
    return ExitCode.OK


@audit.command("export")
def export_trail() -> None:
    """Print all entries, oldest first, one JSON object per line."""
    asyncio.run(_export(server_settings()))


async def _verify(settings: ServerSettings, head: Head | None) -> VerificationResult:
    async with connect_store(settings) as store:
        return await verify(store, Chain(settings.auth.auth_secret), expected=head)


async def _export(settings: ServerSettings) -> None:
    async with connect_store(settings) as store:
        async for row in export(store, Filter()):
            sys.stdout.buffer.write(escape_controls(as_line(row).decode()).encode())
