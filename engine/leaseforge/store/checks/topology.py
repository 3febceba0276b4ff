"""Checks that need separate connections: the Sentinels, the slots of a cluster, and access without a password."""

import asyncio
from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Any

import redis.exceptions as faults

from leaseforge.common.redis_url import RedisUrl
from leaseforge.store.async_store import Store
from leaseforge.store.error_text import describe_reason
from leaseforge.store.retry import CLIENT_ERRORS, CONNECTION_LIMIT_ADVICE, is_connection_limit
from leaseforge.store.server_check import Finding

CLUSTER_SLOTS = 16_384
MIN_SENTINELS = 3
_TIMEOUT_S = 1.0


async def check_password(address: RedisUrl) -> Finding:
    """Checks that a server that answers at `address` refuses clients without credentials."""
    if address.username or address.password:
        reply = await _ask_once(replace(address, username=None, password=None), "PING")
        if isinstance(reply, Exception) and is_connection_limit(reply):
            return Finding("connections", "warning", "Redis has no connection left", CONNECTION_LIMIT_ADVICE)
        if isinstance(reply, faults.AuthenticationError | faults.ResponseError):
            return Finding("password", "ok", "Redis refuses clients without a password")
        if isinstance(reply, Exception):
            detail = "a client without a password got no answer"
            return Finding("password", "warning", detail, "confirm that the user default is off or has a password")
    detail = "the user default has no password, so anyone who reaches Redis can connect"
    fix = "set requirepass, or create the users of `leaseforge acl` and run `ACL SETUSER default off`"
    return Finding("password", "warning", detail, fix)


async def check_sentinels(address: RedisUrl) -> Finding:
    """Asks each Sentinel of the URL whether a failover is possible."""
    login = RedisUrl(
        "single",
        username=address.sentinel_auth.get("username"),
        password=address.sentinel_auth.get("password"),
        tls=address.sentinel_tls is not None,
        tls_options=address.sentinel_tls or {},
    )
    replies = await asyncio.gather(
        *(_ask_once(replace(login, hosts=(host,)), "SENTINEL", "CKQUORUM", address.service) for host in address.hosts)
    )
    fix = f"run {MIN_SENTINELS} Sentinels on separate machines, and name them in LEASEFORGE_REDIS_URL"
    for (host, port), reply in zip(address.hosts, replies, strict=True):
        if isinstance(reply, faults.NoPermissionError):
            fix = "give the Sentinel user +sentinel|ckquorum"
        if isinstance(reply, Exception):
            detail = f"Sentinel {host}:{port} does not confirm a quorum ({describe_reason(reply)})"
            return Finding("sentinels", "warning", detail, fix)
    # A reply begins with "OK 3 usable Sentinels."
    usable = min(int(reply.split()[1]) for reply in replies)
    if usable < MIN_SENTINELS:
        return Finding("sentinels", "warning", f"only {usable} usable, so losing one prevents a failover", fix)
    return Finding("sentinels", "ok", f"{usable} usable, a failover is possible")


async def find_missing_slots(address: RedisUrl) -> Finding | None:
    """Asks each node of the URL directly, because a cluster client cannot connect while slots are missing."""
    nodes = (RedisUrl("single", (host,), **address.credentials()) for host in address.hosts)
    replies = await asyncio.gather(*(_ask_once(node, "CLUSTER", "SLOTS") for node in nodes))
    findings = (check_slots(reply) for reply in replies if isinstance(reply, list))
    return next((finding for finding in findings if finding.level == "error"), None)


def check_slots(ranges: Iterable[Sequence[Any]]) -> Finding:
    """Checks the reply of CLUSTER SLOTS."""
    served = sum(last - first + 1 for first, last, *_ in ranges)
    detail = f"{served:,} of {CLUSTER_SLOTS:,} slots have a primary"
    if served < CLUSTER_SLOTS:
        return Finding("slots", "error", detail, "run `redis-cli --cluster fix`")
    return Finding("slots", "ok", detail)


async def _ask_once(address: RedisUrl, *command: str) -> Any:
    """Returns the reply or the error."""
    try:
        async with Store(address, timeout_s=_TIMEOUT_S) as store:
            return await store.sender()(*command)
    except CLIENT_ERRORS as error:
        return error
