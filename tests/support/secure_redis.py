"""LEASEFORGE_TEST_SERVER=secure: Leaseforge reaches the test servers over TLS, as the users of `leaseforge acl`.

The plain port stays open, because tests arrange and inspect data with commands that these users may not run.
"""

import os
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from leaseforge.model.redis_url import RedisUrl, parse_redis_url
from leaseforge.store import async_store, connections, sync_store
from tests.support.waiting import free_port

IS_SECURE = os.environ.get("LEASEFORGE_TEST_SERVER") == "secure"
_TLS_BY_PLAIN_PORT: dict[int, dict[str, str]] = {}


def tls_config(folder: Path) -> dict[str, str]:
    """Creates a certificate. Returns the settings of a server that uses it."""
    from tests.deploy.proxies import certificate

    folder.mkdir(parents=True, exist_ok=True)
    certificate_file, key_file = certificate(folder)
    return {
        "tls-port": str(free_port()),
        "tls-cert-file": str(certificate_file),
        "tls-key-file": str(key_file),
        "tls-auth-clients": "no",
    }


def add_users(port: int, config: dict[str, str]) -> None:
    """Creates the users on a server with `tls_config`. Their names differ from those that tests create and delete."""
    from leaseforge_cli.commands.acl import user_rules

    with redis.Redis("127.0.0.1", port) as client:
        for name, rules in user_rules().items():
            client.execute_command("ACL", "SETUSER", name.removeprefix("leaseforge-"), "on", ">secret", *rules.split())
    _TLS_BY_PLAIN_PORT[port] = config


def secure_url(url: str, role: str) -> str:
    """Returns the TLS URL of a role for a test database. Returns other URLs unchanged."""
    for port, config in _TLS_BY_PLAIN_PORT.items():
        if (db := url.removeprefix(f"redis://127.0.0.1:{port}/")).isdecimal():
            return f"rediss://{role}:secret@127.0.0.1:{config['tls-port']}/{db}?ca_certs={config['tls-cert-file']}"
    return url


def secure_stores(patch: pytest.MonkeyPatch, role: str) -> None:
    """Makes the stores of this process connect with `secure_url`."""

    def open_client(classes: connections.ClientClasses, address: RedisUrl, **options: Any) -> Any:
        if address.hosts and address.hosts[0][1] in _TLS_BY_PLAIN_PORT and not (address.username or address.password):
            url = secure_url(f"redis://127.0.0.1:{address.hosts[0][1]}/{address.db}", role)
            address = replace(parse_redis_url(url), protocol=address.protocol)
        return connections.open_client(classes, address, **options)

    for module in (async_store, sync_store):
        patch.setattr(module, "open_client", open_client)


def take_refusals() -> list[tuple[str, str]]:
    """Returns and clears what Redis refused to these users. A background loop would only log such an error."""
    entries: list[Any] = []
    for port in _TLS_BY_PLAIN_PORT:
        with (
            suppress(redis.ConnectionError),
            redis.Redis("127.0.0.1", port, decode_responses=True, retry=Retry(NoBackoff(), 0)) as client,
        ):
            entries += client.acl_log()
            client.acl_log_reset()
    roles = ("server", "worker", "gateway")
    return [(entry["username"], entry["object"]) for entry in entries if entry["username"] in roles]
