"""Opens redis-py clients for a single server, Sentinel or Cluster. They never retry: the stores do."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

import hiredis
import redis
import redis.asyncio
import redis.asyncio.retry
import redis.asyncio.sentinel
import redis.cluster
import redis.retry
import redis.sentinel
from redis.backoff import NoBackoff

from leaseforge.model.errors import StoreUnsuitable
from leaseforge.model.redis_url import RedisUrl

Client = Any
"""redis-py's clients for one server and for a cluster have no common base class."""

_SENTINEL_TIMEOUTS = {"socket_timeout": 0.5, "socket_connect_timeout": 0.5}
"""Shorter than the timeout of a call, which must reach the next Sentinel if one hangs."""
IS_REDIS_PY_RECENT = redis.VERSION[:2] >= (8, 2)
"""Only then can the pool check a connection that we keep, and a cluster's client leave a node that hangs."""
_DRIVER = {"driver_info": redis.DriverInfo(lib_version=redis.__version__)} if IS_REDIS_PY_RECENT else {}
"""Without this, each new client searches the installed packages for the version of redis-py."""


@dataclass(frozen=True, slots=True)
class ClientClasses:
    """redis-py's classes for asyncio, or for blocking calls."""

    single: Callable[..., Client]
    cluster: Callable[..., Client]
    node: Callable[..., Any]
    sentinel: Callable[..., Any]
    retry: Callable[..., Any]
    packs_slowly: bool = False
    """True if its connections encode each argument in Python, which is slow for scripts with hundreds of them."""


ASYNCIO = ClientClasses(
    redis.asyncio.Redis,
    redis.asyncio.RedisCluster,
    redis.asyncio.cluster.ClusterNode,
    redis.asyncio.sentinel.Sentinel,
    redis.asyncio.retry.Retry,
    packs_slowly=True,
)
BLOCKING = ClientClasses(
    redis.Redis,
    redis.cluster.RedisCluster,
    redis.cluster.ClusterNode,
    redis.sentinel.Sentinel,
    redis.retry.Retry,
)


def open_client(classes: ClientClasses, address: RedisUrl, *, timeout_s: float | None, connections: int) -> Client:
    """Creates a client that connects on first use. `timeout_s` None means no limit for a reply."""
    options = _known_options(address.connection_options()) | {
        "socket_timeout": timeout_s,
        "socket_connect_timeout": timeout_s or 5.0,
        "retry": classes.retry(NoBackoff(), 0),
        "max_connections": connections,
        **_DRIVER,
    }
    if address.kind == "cluster":
        nodes = [classes.node(host, port) for host, port in address.hosts]
        return classes.cluster(startup_nodes=nodes, **options)
    if address.kind == "sentinel":
        sentinel_options = {**_SENTINEL_TIMEOUTS, **_known_options(address.sentinel_options()), **_DRIVER}
        sentinel = classes.sentinel(list(address.hosts), sentinel_kwargs=sentinel_options, **options)
        return _pack_in_c(classes, sentinel.master_for(address.service))
    if address.path is not None:
        if (7, 0) <= redis.VERSION[:2] < (8, 1):
            options["protocol"] = 2  # with RESP3 these versions ask for maintenance notifications, which need a host
        return _pack_in_c(classes, classes.single(unix_socket_path=address.path, **options))
    host, port = address.hosts[0]
    return _pack_in_c(classes, classes.single(host=host, port=port, **options))


def _known_options(options: dict[str, Any]) -> dict[str, Any]:
    if redis.VERSION[:1] < (7,):
        options.pop("ssl_exclude_verify_flags", None)
    return options


def check_redis_py(address: RedisUrl) -> None:
    """Raises StoreUnsuitable if the installed redis-py is too old for this kind of server."""
    if address.kind == "cluster" and not IS_REDIS_PY_RECENT:
        raise StoreUnsuitable(
            f"Redis Cluster needs redis-py 8.2 or newer, not {redis.__version__}. Run: pip install 'redis>=8.2'"
        )


def with_sentinels(client: Client) -> list[Client]:
    """Returns the client and its clients for Sentinels, which closing it leaves open."""
    pool = getattr(client, "connection_pool", None)
    manager = getattr(pool, "sentinel_manager", None)
    return [client, *(manager.sentinels if manager else ())]


def _pack_in_c(classes: ClientClasses, client: Client) -> Client:
    """Makes the connections of a client pack commands in C where redis-py does it in Python."""
    if classes.packs_slowly:
        pool = client.connection_pool
        pool.connection_class = _with_c_packing(pool.connection_class)
    return client


class _PackedInC:
    """Mixin for redis-py's connection classes. Arguments must be str, bytes or int."""

    def pack_command(self, *args: Any) -> list[bytes]:
        name, *rest = args
        if isinstance(name, str) and " " in name:  # redis-py sends some commands as one string, such as CLIENT SETINFO
            return [hiredis.pack_command((*name.split(), *rest))]
        return [hiredis.pack_command(args)]


@lru_cache
def _with_c_packing(connection_class: type) -> type:
    return type(f"{connection_class.__name__}PackedInC", (_PackedInC, connection_class), {})
