"""Reads the state of a Redis server: version, memory, persistence, clock, slow calls.

Commands that the Redis user may not run are left out and named in the report.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cache
from typing import Any

import redis.exceptions as faults

from leaseforge.store.retry import CLIENT_ERRORS, is_retryable, to_store_error
from leaseforge.store.scripts import SCRIPTS

SendCommand = Callable[..., Awaitable[Any]]
"""Sends one command to one server and returns the reply."""

MAX_SLOW_CALLS = 64
MEMORY_HIGH = 0.8
"""Share of the memory limit at which pages show a warning. A full server refuses new jobs."""
REPLAY_PROBE = ("ACL", "DRYRUN", "default", "HSET", "lf:check", "field", "value")
"""Redis replays its append-only file as the user `default`. This command answers OK if that user may write."""
_REPLAYS_ALL_SINCE = {"valkey_version": (9, 1, 2), "redis_version": (8, 6, 2)}
"""The first versions that we know to replay the file whatever that user may do."""
_MIN_REPLICAS = "min-replicas-to-write"
_REFUSALS = (faults.NoPermissionError, faults.ResponseError)


@dataclass(frozen=True, slots=True)
class Memory:
    """Memory in bytes. `limit` is None if the server has none."""

    used: int
    peak: int
    limit: int | None
    policy: str
    evicted: int

    @property
    def share(self) -> float | None:
        """Used part of the limit, from 0 to 1; None without a limit."""
        return self.used / self.limit if self.limit else None


@dataclass(frozen=True, slots=True)
class Persistence:
    """Persistence of one server. `fsync` is None if unknown, `saved_at` is the time of the last snapshot."""

    append_only: bool
    append_ok: bool
    fsync: str | None
    snapshot_ok: bool
    saved_at: datetime | None
    changes_since: int
    can_replay: bool = True
    """False if a restart is known to drop writes of the append-only file."""
    dropped_writes: int = 0


@dataclass(frozen=True, slots=True)
class SlowCall:
    """A call in the server's slow log. `what` is the name of a script or a command."""

    at: datetime
    took_ms: float
    what: str


@dataclass(frozen=True, slots=True)
class Promotion:
    """A failover. The new primary had received the replication stream `former_id` up to `offset`."""

    id: str
    former_id: str
    offset: int


@dataclass(frozen=True, slots=True)
class Replication:
    """The replication stream of a primary. `offset` is its length in bytes."""

    id: str
    offset: int
    promotion: Promotion | None


@dataclass(frozen=True, slots=True)
class ServerReport:
    """The state of one server. Parts are None if the Redis user may not run the command, which `refused` then names.

    `latency_ms` is the time of one round trip. `clock_ahead_ms` is the server's clock minus the local clock, with an
    error of up to half the latency.
    """

    address: str
    software: str | None
    mode: str
    role: str
    uptime_s: int
    clients: int
    blocked_clients: int
    rejected: int
    replicas: int
    calls_per_s: int
    memory: Memory | None
    persistence: Persistence | None
    latency_ms: float
    clock_ahead_ms: float | None
    slow: tuple[SlowCall, ...] | None
    refused: tuple[str, ...]
    promotion_id: str = ""
    """Identifies the failover that made this server a primary. Empty if there was none."""
    replicas_in_sync: int | None = None
    """Known only if min-replicas-to-write is set."""
    has_too_few_replicas: bool = False
    is_wait_refused: bool = False


async def read_report(address: str, send: SendCommand) -> ServerReport:
    """Reads the state of one server. Raises StoreUnavailable if it does not answer."""
    refused: list[str] = []

    async def try_send(*command: str | int) -> Any:
        try:
            return await send(*command)
        except _REFUSALS as error:
            # The user may not run the command, or a hosted server does not have it.
            if is_retryable(error):
                raise to_store_error(error) from error
            refused.append(" ".join(str(word) for word in command[:2] if str(word).isupper()))
            return None
        except CLIENT_ERRORS as error:
            raise to_store_error(error) from error

    before, started = time.time(), time.perf_counter()
    clock = await try_send("TIME")
    took = time.perf_counter() - started
    info = _info(await try_send("INFO"))
    fsync = _setting(await try_send("CONFIG", "GET", "appendfsync"), "appendfsync")
    in_sync = info.get("min_slaves_good_slaves")
    # If CONFIG is refused, we only know that at least one replica is required.
    required = _setting(await try_send("CONFIG", "GET", _MIN_REPLICAS), _MIN_REPLICAS) if in_sync and fsync else None
    replay = await try_send(*REPLAY_PROBE) if info.get("aof_enabled") else None
    slow = await try_send("SLOWLOG", "GET", MAX_SLOW_CALLS)
    return ServerReport(
        address=address,
        software=software_name(info),
        mode=str(info.get("redis_mode") or info.get("server_mode") or "unknown"),
        role=str(info.get("role", "unknown")),
        uptime_s=_int_field(info, "uptime_in_seconds"),
        clients=_int_field(info, "connected_clients"),
        blocked_clients=_int_field(info, "blocked_clients"),
        rejected=_int_field(info, "rejected_connections"),
        replicas=_int_field(info, "connected_slaves"),
        calls_per_s=_int_field(info, "instantaneous_ops_per_sec"),
        memory=_memory(info) if "used_memory" in info else None,
        persistence=_persistence(info, fsync, replay) if "aof_enabled" in info else None,
        latency_ms=took * 1000,
        clock_ahead_ms=_clock_ahead_ms(clock, before + took / 2),
        # Naming the first slow script loads all Lua files, which would block the event loop.
        slow=None if slow is None else await asyncio.to_thread(slow_calls, slow),
        refused=tuple(refused),
        promotion_id=_promotion_id(info),
        replicas_in_sync=in_sync,
        has_too_few_replicas=in_sync is not None and in_sync < int(required or 1),
        is_wait_refused=await is_wait_refused(send, info),
    )


async def is_wait_refused(send: SendCommand, info: Mapping[str, Any]) -> bool:
    """Returns whether a primary with replicas refuses the command WAIT. Raises StoreUnavailable."""
    if info.get("role") != "master" or not info.get("connected_slaves"):
        return False
    try:
        await send("WAIT", 0, 1)
    except CLIENT_ERRORS as error:
        if isinstance(error, _REFUSALS) and not is_retryable(error):
            return True
        raise to_store_error(error) from error
    return False


async def read_replication(send: SendCommand) -> Replication | None:
    """Returns None unless the server is a primary that has replicas, or had some recently. Raises StoreError."""
    try:
        info = _info(await send("INFO", "replication", "stats"))
    except CLIENT_ERRORS as error:
        raise to_store_error(error) from error
    if info.get("role") != "master" or not info.get("repl_backlog_active"):
        return None
    promotion = None
    if promotion_id := _promotion_id(info):
        promotion = Promotion(promotion_id, str(info.get("master_replid2")), info["second_repl_offset"] - 1)
    return Replication(str(info.get("master_replid")), _int_field(info, "master_repl_offset"), promotion)


def _info(reply: Any) -> Mapping[str, Any]:
    return reply if isinstance(reply, Mapping) else {}


def _promotion_id(info: Mapping[str, Any]) -> str:
    # A restart from a snapshot also sets the second offset, but only a replica receives replication data.
    was_replica = _int_field(info, "second_repl_offset") > 0 and _int_field(info, "total_net_repl_input_bytes") > 0
    return str(info.get("master_replid", ""))[:12] if was_replica and info.get("role") == "master" else ""


def software_name(info: Mapping[str, Any]) -> str | None:
    """Returns the product and version in the reply of INFO."""
    if "valkey_version" in info:
        return f"Valkey {info['valkey_version']}"
    return f"Redis {info['redis_version']}" if "redis_version" in info else None


def parse_version(version: object) -> tuple[int, ...]:
    """Returns the numbers of a version in the reply of INFO."""
    return tuple(int(part) for part in str(version).split(".") if part.isdecimal())


def is_replay_refused(info: Mapping[str, Any], reply: object) -> bool:
    """Reads the reply of REPLAY_PROBE. Only Redis's own refusal counts, because hosted services may reply anything."""
    if any(parse_version(info.get(field)) >= first for field, first in _REPLAYS_ALL_SINCE.items()):
        return False
    return "has no permissions" in str(reply)


def used_memory(info: Mapping[str, Any]) -> int:
    """Returns the bytes that count against `maxmemory`: all but the buffers of replicas and of the append-only file.

    lib/memory.lua reads the same value in scripts.
    """
    return _int_field(info, "used_memory") - _int_field(info, "mem_not_counted_for_evict")


def find_fullest(infos: Sequence[Mapping[str, Any]]) -> Mapping[str, Any]:
    """Returns the reply of INFO with the largest used share of `maxmemory`, or without limits the most used memory."""
    return max(infos, key=lambda info: (_memory(info).share or 0, used_memory(info)))


def _memory(info: Mapping[str, Any]) -> Memory:
    return Memory(
        used=used_memory(info),
        peak=_int_field(info, "used_memory_peak"),
        limit=_int_field(info, "maxmemory") or None,
        policy=str(info.get("maxmemory_policy", "unknown")),
        evicted=_int_field(info, "evicted_keys"),
    )


def _persistence(info: Mapping[str, Any], fsync: str | None, replay: bytes | None) -> Persistence:
    saved = _int_field(info, "rdb_last_save_time")
    return Persistence(
        append_only=_int_field(info, "aof_enabled") == 1,
        append_ok=info.get("aof_last_write_status", "ok") == "ok",
        fsync=fsync,
        snapshot_ok=info.get("rdb_last_bgsave_status", "ok") == "ok",
        saved_at=datetime.fromtimestamp(saved, UTC) if saved else None,
        changes_since=_int_field(info, "rdb_changes_since_last_save"),
        can_replay=not is_replay_refused(info, replay),
        dropped_writes=_int_field(info, "unexpected_error_replies"),
    )


def _int_field(info: Mapping[str, Any], name: str) -> int:
    value = info.get(name, 0)
    return value if isinstance(value, int) else 0


def _setting(reply: Any, name: str) -> str | None:
    """Reads one setting from the reply of CONFIG GET, which is a mapping or a flat list."""
    if isinstance(reply, Sequence) and not isinstance(reply, str | bytes):
        reply = dict(zip(reply[::2], reply[1::2], strict=False))
    value = reply.get(name.encode(), reply.get(name)) if isinstance(reply, Mapping) else None
    return value.decode("ascii", "replace") if isinstance(value, bytes) else value


def _clock_ahead_ms(clock: Any, local_time: float) -> float | None:
    with suppress(TypeError, ValueError):
        seconds, micros = clock
        return (int(seconds) + int(micros) / 1e6 - local_time) * 1000
    return None


def slow_calls(reply: Sequence[Any]) -> tuple[SlowCall, ...]:
    """Reads the reply of SLOWLOG GET, newest first. Drops all arguments, because they contain payloads."""
    calls = []
    for entry in reply:
        with suppress(TypeError, ValueError, IndexError, OverflowError):
            at = datetime.fromtimestamp(int(entry[1]), UTC)
            calls.append(SlowCall(at, int(entry[2]) / 1000, _command_name(entry[3])))
    return tuple(sorted(calls, key=lambda call: call.at, reverse=True))


def _command_name(command: Sequence[bytes]) -> str:
    name = command[0].decode("ascii", "replace").upper()
    if name in ("EVALSHA", "EVALSHA_RO", "EVAL") and len(command) > 1:
        return _script_names().get(command[1].decode("ascii", "replace"), "another script")
    if name in ("EVAL", "EVAL_RO", "FCALL"):
        return "another script"
    return name[:40]


@cache
def _script_names() -> Mapping[str, str]:
    """By hash, and by text as the slow log shortens it: a large call sends the text."""
    names: dict[str, str] = {}
    for script in map(SCRIPTS.load, SCRIPTS.names()):
        shortened = f"{script.text[:128]}... ({len(script.text.encode()) - 128} more bytes)"
        names[shortened] = "another script" if shortened in names else script.name
        names[script.sha] = script.name
    return names
