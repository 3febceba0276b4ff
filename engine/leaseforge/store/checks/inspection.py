"""Runs all checks of Redis, for `leaseforge check` and for the start of a server or worker."""

import time
from collections.abc import Iterable
from contextlib import suppress

import redis.exceptions as faults

from leaseforge.common.redis_url import RedisUrl
from leaseforge.model.errors import StoreUnavailable
from leaseforge.model.keys import queue_key, system_key
from leaseforge.store.async_store import Store
from leaseforge.store.checks.probe import (
    APPLY_ACL,
    probe_job,
    probe_lua,
    probe_memory_limit,
    probe_scripts,
    scratch_queues,
)
from leaseforge.store.checks.topology import check_password, check_sentinels, check_slots, find_missing_slots
from leaseforge.store.permissions import Permissions, allows_commands, allows_notifications, find_missing
from leaseforge.store.retry import CLIENT_ERRORS, is_retryable, to_store_error
from leaseforge.store.server_check import (
    Finding,
    check_info,
    check_layout,
    check_replay,
    check_timing,
    enforce,
    layout_call,
)
from leaseforge.store.server_report import REPLAY_PROBE, SendCommand, is_wait_refused

_ROUND_TRIPS = 5


async def inspect_store(store: Store, needed: Permissions, *, every_script: bool = False) -> dict[str, list[Finding]]:
    """Returns the findings of each primary by its address. Leaves no keys behind. Raises StoreUnavailable."""
    try:
        return await _inspect_primaries(store, needed, every_script)
    except (StoreUnavailable, *CLIENT_ERRORS) as error:
        if cause := await _find_cause(store.address, error):
            return {str(store.address): [cause]}
        if isinstance(error, StoreUnavailable):
            raise
        raise to_store_error(error) from error


async def check_at_start(store: Store, needed: Permissions) -> None:
    """Logs warnings, raises StoreUnsuitable at the first error, and sets the layout version of an empty store."""
    for findings in (await inspect_store(store, needed)).values():
        enforce(findings)
    await store.run(layout_call())


async def _inspect_primaries(store: Store, needed: Permissions, every_script: bool) -> dict[str, list[Finding]]:
    found = {
        name: await _inspect_primary(store, name, send, needed, every_script)
        for name, send in (await store.primaries()).items()
    }
    shared = found.setdefault(str(store.address), [])
    if store.address.kind == "cluster":
        shared.append(check_slots(await store.sender()("CLUSTER SLOTS")))
    if store.address.kind == "sentinel":
        shared.append(await check_sentinels(store.address))
    if not any(map(_has_error, found.values())):
        shared.append(check_layout(await store.sender()("GET", system_key("schema"))))
    return found


async def _inspect_primary(
    store: Store, name: str, send: SendCommand, needed: Permissions, every_script: bool
) -> list[Finding]:
    info = await send("INFO")
    found = list(check_info(info, store.address.kind, is_wait_refused=await is_wait_refused(send, info)))
    if found[0].check == "topology":
        return found
    address, queue = _locate(store, name)
    # File permissions protect a server that listens only on a unix socket.
    if address.path is None or info.get("tcp_port"):
        found.append(await check_password(address))
    # Most users may not ask, and hosted servers lack the command.
    with suppress(faults.ResponseError):
        if info.get("aof_enabled") and await allows_commands(send, REPLAY_PROBE):
            found.append(check_replay(info, await send(*REPLAY_PROBE)))
    found.append(await _check_permissions(send, needed))
    if not _has_error(found):
        found.append(await probe_lua(send, queue))
    if every_script and not _has_error(found):
        # Only `leaseforge check` warns of the limit: a Redis for development has none.
        found.append(await probe_memory_limit(send, queue))
        found.append(await probe_scripts(send, queue, (library.load(script) for library, script in needed.scripts)))
    if needed.job_transitions and not _has_error(found):
        found.append(await probe_job(send, queue, needed.job_transitions))
    if not _has_error(found):
        found += check_timing(*min([await _measure(send) for _ in range(_ROUND_TRIPS)]))
    return found


def _locate(store: Store, primary: str) -> tuple[RedisUrl, str]:
    """Returns the address of a primary and a scratch queue on it."""
    if store.address.kind != "cluster":
        return store.address, next(scratch_queues())
    for queue in scratch_queues():
        address = store.node_address(queue_key(queue, "guard"))
        [(host, port)] = address.hosts
        if f"{host}:{port}" == primary:
            return address, queue
    raise StoreUnavailable(f"{primary} lost its slots during the check. Try again")


def _has_error(findings: Iterable[Finding]) -> bool:
    return any(finding.level == "error" for finding in findings)


async def _find_cause(address: RedisUrl, error: Exception) -> Finding | None:
    """Explains a failed connection, if a setting causes it."""
    if address.kind == "cluster":
        return await find_missing_slots(address)
    if isinstance(error, faults.ResponseError) and ("SELECT" in str(error) or "DB index" in str(error)):
        fix = "use database 0, and begin the URL with cluster:// for a cluster or sentinel:// for a Sentinel"
        return Finding("topology", "error", f"the server has no database {address.db}", fix)
    return None


async def _measure(send: SendCommand) -> tuple[float, float]:
    """Returns the time of a round trip and the server's clock minus the local one, in milliseconds."""
    before, started = time.time(), time.perf_counter()
    seconds, micros = await send("TIME")
    took = time.perf_counter() - started
    return took * 1000, (seconds + micros / 1e6 - before - took / 2) * 1000


async def _check_permissions(send: SendCommand, needed: Permissions) -> Finding:
    try:
        missing = await find_missing(send, needed)
        must_poll = not missing and bool(needed.optional_rules) and not await allows_notifications(send)
    # Some hosted servers lack the probe. redis-py raises TypeError if COMMAND INFO does not know a command.
    except (faults.ResponseError, TypeError) as error:
        if is_retryable(error):
            raise
        if isinstance(error, faults.NoPermissionError) and "'eval'" in str(error):
            return Finding("permissions", "error", "the Redis user may not run scripts", APPLY_ACL)
        fix = "compare the rules of the Redis user with `leaseforge acl`"
        return Finding("permissions", "warning", f"Redis cannot confirm the permissions ({error})", fix)
    if missing:
        return Finding("permissions", "error", f"the Redis user lacks {' '.join(missing)}", APPLY_ACL)
    if must_poll:
        detail = f"results reach clients up to a second late: the Redis user needs {' '.join(needed.optional_rules)}"
        return Finding("permissions", "warning", detail, APPLY_ACL)
    return Finding("permissions", "ok", f"all {len(needed.commands)} commands and all keys of the role are allowed")
