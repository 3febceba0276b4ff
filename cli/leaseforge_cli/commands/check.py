"""`leaseforge check`: says whether Redis is ready for production, and what to change."""

import asyncio
import json
from dataclasses import asdict

import click

from leaseforge.client.url import find_redis_url
from leaseforge.features.workers.queries import list_all_workers
from leaseforge.features.workers.versions import current_version, describe_older, is_older
from leaseforge.model.errors import StoreError, StoreUnavailable
from leaseforge.store.async_store import Store, connect
from leaseforge.store.checks.inspection import inspect_store
from leaseforge.store.permissions import JOB_KEYS
from leaseforge.store.retry import advise_on_certificate
from leaseforge.store.server_check import Finding
from leaseforge_cli.commands.acl import ROLES
from leaseforge_cli.exit_codes import ExitCode

_VERDICTS = {
    "error": "Leaseforge cannot use this Redis. Fix the errors and check again.",
    "warning": "Leaseforge can use this Redis. Review the warnings before you use it in production.",
    "ok": "Redis is ready.",
}


@click.command()
@click.option(
    "--role",
    type=click.Choice(list(ROLES)),
    help="check the permissions of this role  [default: ROLE for a user named leaseforge-ROLE, else server]",
)
@click.option("--json", "as_json", is_flag=True, help="print JSON")
def check(role: str | None, as_json: bool) -> int:
    """Check that Redis is ready for production.

    Changes no data. Exits with 4 if Redis cannot be reached, with 5 after other errors, and else with 0.
    """
    found = asyncio.run(_inspect(find_redis_url(), role))
    rows = [{"server": address, **asdict(finding)} for address, findings in found.items() for finding in findings]
    verdict = next(level for level in _VERDICTS if any(row["level"] == level for row in rows))
    if as_json:
        click.echo(json.dumps({"verdict": verdict, "findings": rows}, indent=2))
    else:
        for address, findings in found.items():
            click.echo(address)
            for finding in findings:
                click.echo(f"  {finding.level:<9}{finding.check:<13}{finding.detail}")
                if finding.fix:
                    click.echo(f"{'':24}Fix: {finding.fix}")
        click.echo(f"\n{_VERDICTS[verdict]}")
    if verdict != "error":
        return ExitCode.OK
    return ExitCode.STORE_UNAVAILABLE if rows[0]["check"] == "connection" else ExitCode.STORE_UNSUITABLE


async def _inspect(url: str, role: str | None) -> dict[str, list[Finding]]:
    async with connect(url, retry_s=0.0) as store:
        role = role or (store.address.username or "").removeprefix("leaseforge-")
        needed = ROLES.get(role, ROLES["server"])()
        try:
            found = await inspect_store(store, needed, every_script=True)
        except StoreUnavailable as error:
            usual = "check that Redis runs, and the address, user and password in LEASEFORGE_REDIS_URL"
            fix = advise_on_certificate(error) or usual
            return {str(store.address): [Finding("connection", "error", str(error).removesuffix(f". {fix}"), fix)]}
        has_errors = any(finding.level == "error" for findings in found.values() for finding in findings)
        if JOB_KEYS in needed.keys and not has_errors:  # producers may not read workers
            next(iter(found.values())).extend(await _check_workers(store))
        return found


async def _check_workers(store: Store) -> list[Finding]:
    try:
        older = [worker for worker in await store.run(list_all_workers()) if is_older(worker)]
    except StoreError:  # this check must not change the exit code
        return []
    if not older:
        return []
    return [Finding("workers", "warning", ". ".join(describe_older(older)), f"upgrade them to {current_version()}")]
