"""Finds the conversions that stored data needs, and runs them."""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from leaseforge.core.queries.queues import list_queue_names
from leaseforge.features.migrations import (
    migration_01_accounts,
    migration_02_saved_views,
    migration_03_jobs,
    migration_04_error_groups,
    migration_05_search_index,
    migration_06_statistics,
    migration_07_bulk_operations,
)
from leaseforge.features.migrations.conversion import (
    AUTH_PREFIX,
    Conversion,
    ConversionContext,
    MigrationFailed,
    command_call,
    read_hash,
    script_call,
)
from leaseforge.features.workers.model import WorkerState
from leaseforge.features.workers.queries import list_all_workers
from leaseforge.model.errors import ScriptFault
from leaseforge.model.keys import LAYOUT_VERSION, MIGRATING, SYSTEM, old_layout, system_key
from leaseforge.store.call import Pipeline, Plan
from leaseforge.store.server_check import check_layout, enforce

CONVERSIONS = (
    migration_01_accounts.CONVERSION,
    migration_02_saved_views.CONVERSION,
    migration_03_jobs.CONVERSION,
    migration_04_error_groups.CONVERSION,
    migration_05_search_index.CONVERSION,
    migration_06_statistics.CONVERSION,
    migration_07_bulk_operations.CONVERSION,
)
"""Layout 5 needs no conversion. Only its version changes, which locks its processes out."""

_LEADERS = {
    "till": ("office:bulk", "office:stats"),
    "expires_at": ("leader:alerts", "leader:bulk", "leader:incidents", "leader:journal", "leader:stats"),
}
"""The keys that servers and journal writers renew, by the field that holds the end of their time."""


@dataclass(frozen=True, slots=True)
class Migration:
    """The conversions from the stored `layout` to the current one."""

    layout: int
    conversions: tuple[Conversion, ...]


@dataclass(frozen=True, slots=True)
class Reporter:
    """Receives the progress: the start of a conversion, the items it has handled since the last call, and its end."""

    start: Callable[[Conversion], None] = lambda _: None
    advance: Callable[[int], None] = lambda _: None
    end: Callable[[Conversion], None] = lambda _: None
    warn: Callable[[str], None] = lambda _: None


def find_migration() -> Plan[Migration | None]:
    """Returns None if the store is current or empty. Raises StoreUnsuitable for a newer or unknown layout."""
    stored = yield from command_call("GET", system_key("schema"))
    layout = old_layout(stored)
    if layout is None:
        enforce([check_layout(stored)])
        return None
    return Migration(layout, tuple(conversion for conversion in CONVERSIONS if layout <= conversion.last_layout))


def find_live_processes() -> Plan[list[str]]:
    """Describes the workers, servers and journal writers that have a recent heartbeat."""
    workers = yield from list_all_workers()
    found = [f"worker {worker.id}" for worker in workers if worker.state is not WorkerState.LOST]
    now_s, _ = yield from command_call("TIME")
    for field, names in _LEADERS.items():
        for name in names:
            leader = yield from read_hash(system_key(name))
            if int(leader.get(field, 0)) > int(now_s) * 1000:
                # Each loop of a server has a random name, so the names do not tell servers apart.
                found.append(f"journal writer {leader['holder']}" if name == "leader:journal" else "server processes")
    return list(dict.fromkeys(found))


def run_migration(migration: Migration, reporter: Reporter) -> Plan[None]:
    """Converts the data, and then sets the layout version. Check `find_live_processes` first.

    Until the end, the version is one that no release accepts. Raises MigrationFailed and StoreUnsuitable.
    """
    if migration.conversions:
        yield from _check_permissions()
    unfinished = f"{migration.layout}{MIGRATING}"
    stored = yield from script_call("replace_layout", SYSTEM, migration.layout, unfinished)
    while stored == unfinished.encode():
        queues = yield from list_queue_names()
        servers = yield from _identify_servers(queues)
        for conversion in migration.conversions:
            reporter.start(conversion)
            yield from conversion.run(ConversionContext(queues, reporter.advance, reporter.warn))
            reporter.end(conversion)
        if servers == (yield from _identify_servers(queues)):
            stored = yield from script_call("replace_layout", SYSTEM, unfinished, LAYOUT_VERSION)
        else:
            # A failover can lose confirmed writes, and another server does not know our cursors.
            reporter.warn("Redis restarted or failed over, so the steps run again")
            stored = yield from script_call("replace_layout", SYSTEM, migration.layout, unfinished)
    enforce([check_layout(stored)])


def _check_permissions() -> Plan[None]:
    """Fails before the first change if the Redis user is not the one for migrations."""
    try:
        yield from command_call("SCAN", 0, "COUNT", 1)
        yield from command_call("EXISTS", f"{AUTH_PREFIX}accounts")
    except ScriptFault as error:
        raise MigrationFailed(
            f"Redis refuses a command ({error}): connect as the user leaseforge-migrate of `leaseforge acl`"
        ) from error


def _identify_servers(queues: Sequence[str]) -> Plan[list[list[bytes]]]:
    """Returns the id of the Redis process that has each queue."""
    reports = yield from Pipeline([command_call("INFO", "server", queue=queue) for queue in (SYSTEM, *queues)])
    return [re.findall(rb"run_id:(\w+)", report) for report in reports]
