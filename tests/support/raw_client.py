"""Plain redis-py clients, with which tests arrange and inspect data on one server or on a cluster."""

from typing import Any

import redis

from leaseforge.common.redis_url import parse_redis_url


class _WholeCluster(redis.RedisCluster):
    """Sends these commands to all primaries. redis-py would choose one."""

    def keys(self, pattern: Any = "*", **_: Any) -> Any:
        return list(set(self.scan_iter(pattern, count=1000)))

    def config_set(self, *pairs: Any, **_: Any) -> Any:
        return super().config_set(*pairs, target_nodes=self.PRIMARIES)

    def dbsize(self, **_: Any) -> Any:
        return len(self.keys())


def raw_client(url: str) -> Any:
    """Returns a client for the URL of a test database."""
    if not url.startswith("cluster://"):
        return redis.Redis.from_url(url)
    host, port = parse_redis_url(url).hosts[0]
    return _WholeCluster(host, port)
