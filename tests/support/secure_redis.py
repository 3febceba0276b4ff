"""LEASEFORGE_TEST_SERVER=secure: Leaseforge reaches the test servers over TLS, as the users of the shipped ACL file.

Tests arrange and inspect data on the plain port, as one more user, with commands that the shipped users may not run.
"""

import os
import shutil
import subprocess
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from leaseforge.common.redis_url import RedisUrl, parse_redis_url
from leaseforge.store import async_store, connections, sync_store
from tests.support.ports import free_port

IS_SECURE = os.environ.get("LEASEFORGE_TEST_SERVER") == "secure"
_ADMIN = "tests"
_MAKE_SECRETS = Path(__file__).parents[2] / "deploy" / "compose" / "make-secrets"
_TLS_BY_PLAIN_PORT: dict[int, dict[str, str]] = {}


def secure_config(folder: Path) -> dict[str, str]:
    """Creates a certificate and an empty ACL file. Returns the settings of a server that uses them."""
    from tests.deploy.proxies import certificate

    folder.mkdir(parents=True, exist_ok=True)
    certificate_file, key_file = certificate(folder)
    (folder / "users.acl").touch()
    return {
        "tls-port": str(free_port()),
        "tls-cert-file": str(certificate_file),
        "tls-key-file": str(key_file),
        "tls-auth-clients": "no",
        "aclfile": str(folder / "users.acl"),
    }


def load_users(port: int, config: dict[str, str]) -> None:
    """Loads the shipped ACL file on a server with `secure_config`, and adds the administrator of the tests."""
    secrets = _secrets_of(config)
    subprocess.run(["sh", _MAKE_SECRETS, secrets], capture_output=True, timeout=60, check=True)
    shutil.copyfile(secrets / "redis_acl", config["aclfile"])
    # One transaction, because no shipped user could add the administrator later.
    with redis.Redis("127.0.0.1", port) as client, client.pipeline() as transaction:
        transaction.acl_load()
        transaction.execute_command("ACL", "SETUSER", _ADMIN, "on", f">{_ADMIN}", "~*", "&*", "+@all")
        transaction.execute()
    _TLS_BY_PLAIN_PORT[port] = config


def _secrets_of(config: dict[str, str]) -> Path:
    return Path(config["aclfile"]).with_name("secrets")


def plain_url(port: int, db: int) -> str:
    """Returns the URL with which tests arrange and inspect a database."""
    login = f"{_ADMIN}:{_ADMIN}@" if port in _TLS_BY_PLAIN_PORT else ""
    return f"redis://{login}127.0.0.1:{port}/{db}"


def secure_url(url: str, role: str) -> str:
    """Returns the TLS URL of a role for a test database. Returns other URLs unchanged."""
    for port, config in _TLS_BY_PLAIN_PORT.items():
        if (db := url.removeprefix(plain_url(port, 0).removesuffix("0"))).isdecimal():
            login = (_secrets_of(config) / f"redis_url_{role}").read_text().removeprefix("redis://").partition("@")[0]
            return f"rediss://{login}@127.0.0.1:{config['tls-port']}/{db}?ca_certs={config['tls-cert-file']}"
    return url


def secure_stores(patch: pytest.MonkeyPatch, role: str) -> None:
    """Makes the stores of this process connect with `secure_url`."""

    def open_client(classes: connections.ClientClasses, address: RedisUrl, **options: Any) -> Any:
        if address.hosts and address.hosts[0][1] in _TLS_BY_PLAIN_PORT and address.username == _ADMIN:
            url = secure_url(plain_url(address.hosts[0][1], address.db), role)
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
            redis.Redis.from_url(plain_url(port, 0), decode_responses=True, retry=Retry(NoBackoff(), 0)) as client,
        ):
            entries += client.acl_log()
            client.acl_log_reset()
    roles = ("leaseforge-server", "leaseforge-worker", "leaseforge-gateway")
    return [(entry["username"], entry["object"]) for entry in entries if entry["username"] in roles]
