"""Chooses the client for an alias of the TASKS setting."""

import atexit
from functools import cache
from typing import Any

from leaseforge.client import Client, default, eager_mode, url


def client_for(options: dict[str, Any]) -> Client:
    """Returns the client for the OPTIONS of an alias: the default client, unless they set `url` or `eager`."""
    eager: Client | None = eager_mode.find_client(options.get("eager"), options.get("eager_copies_variables"))
    own_url = options.get("url") or None
    return eager or (default.redis_client() if own_url in (None, url.configured_url) else _shared_client(own_url))


@cache
def _shared_client(own_url: str | None) -> Client:
    """Django creates a backend for each thread and each async request. They share one connection pool."""
    client = Client(own_url)
    atexit.register(client.close)
    return client
