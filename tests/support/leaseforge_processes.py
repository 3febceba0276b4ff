"""Starts `leaseforge server` and `leaseforge worker` as child processes, as users do."""

import os
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import httpx

from leaseforge.core.catalog.task_catalog import REUSE_S
from leaseforge.model.keys import system_key
from tests.support.ports import free_port
from tests.support.processes import Process, StartProcess
from tests.support.raw_client import raw_client
from tests.support.secure_redis import secure_url
from tests.support.waiting import eventually_sync

ROOT = Path(__file__).parents[2]
LEASEFORGE = (sys.executable, "-m", "leaseforge_cli")
ADMIN = "admin"
PASSWORD = "correct horse battery"
SECRET = "a secret for tests of more than thirty-two bytes"


@dataclass(frozen=True)
class ServerProcess:
    """A running server with the administrator ADMIN."""

    process: Process
    port: int

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.port}"

    def client(self, headers: Mapping[str, str] | None = None) -> httpx.Client:
        """Returns an HTTP client. Pass the headers of `login` to act as a user."""
        # Loading certificates takes longer than most requests.
        return httpx.Client(base_url=self.url, headers=headers, timeout=60, verify=False)

    def login(self, username: str = ADMIN, password: str = PASSWORD) -> dict[str, str]:
        """Logs in. Returns the header for further requests."""
        body = {"username": username, "password": password}
        with self.client() as client:
            answer = client.post("/api/auth/login", json=body)
        assert answer.status_code == 200, answer.text
        return {"Authorization": f"Bearer {answer.json()['access_token']}"}


@dataclass(frozen=True)
class GatewayProcess:
    """A running gateway. Both addresses are host:port; `metrics` is that of its probes and metrics."""

    process: Process
    address: str
    metrics: str


class SharedServer:
    """A server process for many tests, each of which begins with `reset`."""

    def __init__(self, process: ServerProcess, redis_url: str) -> None:
        self.process = process
        self.redis_url = redis_url
        self.admin = process.login()
        """Headers of the administrator. They stay valid after `reset`."""
        with raw_client(redis_url) as client:
            self._accounts = [(key, max(client.pttl(key), 0), client.dump(key)) for key in client.keys("lf-auth:*")]

    def reset(self) -> None:
        """Removes all data but the administrator."""
        with raw_client(self.redis_url) as client:
            had_tasks = client.exists(system_key("types"))
            client.flushdb()
            for key, ttl_ms, value in self._accounts:
                # The server keeps running, and may have written the key again since the flush.
                client.restore(key, ttl_ms, value, replace=True)
        if had_tasks:
            time.sleep(2 * REUSE_S)  # the server has a copy of their options, and does not show when it renews it


def start_api_server(
    start: StartProcess,
    redis_url: str,
    *,
    cwd: Path | None = None,
    env: Mapping[str, str] | None = None,
    **settings: str,
) -> ServerProcess:
    """Starts a server and waits until it is ready. `settings` are variables without LEASEFORGE_, `env` others."""
    port = free_port()
    defaults = {
        "REDIS_URL": secure_url(redis_url, "server"),
        "AUTH_SECRET": SECRET,
        "ADMIN_USER": ADMIN,
        "ADMIN_PASSWORD": PASSWORD,
        "API_ADDR": f"127.0.0.1:{port}",
    }
    process = start([*LEASEFORGE, "server"], cwd=cwd, env=_environment(defaults | settings, env))
    server = ServerProcess(process, port)
    _wait_until_ready(process, server.url)
    return server


def _wait_until_ready(process: Process, url: str) -> None:
    def is_ready() -> bool:
        process.check_running()
        try:
            return client.get("/ready").status_code == 200
        except httpx.HTTPError:
            return False

    with httpx.Client(base_url=url, timeout=5, verify=False) as client:
        eventually_sync(is_ready, within_s=60, every_s=0.05)


def start_gateway(start: StartProcess, redis_url: str, **settings: str) -> GatewayProcess:
    """Starts a gRPC gateway and waits until it accepts calls. `settings` are variables without LEASEFORGE_."""
    address, metrics = (f"127.0.0.1:{free_port()}" for _ in range(2))
    defaults = {
        "REDIS_URL": secure_url(redis_url, "gateway"),
        "AUTH_SECRET": SECRET,
        "GATEWAY_ADDR": address,
        "METRICS_ADDR": metrics,
    }
    process = start([*LEASEFORGE, "gateway"], cwd=ROOT, env=_environment(defaults | settings, None))
    _wait_until_ready(process, f"http://{metrics}")
    return GatewayProcess(process, address, metrics)


def start_worker(
    start: StartProcess,
    redis_url: str,
    *arguments: str,
    program: Sequence[str] = LEASEFORGE,
    wrap: Callable[[Sequence[str]], Sequence[str]] = list,
    wait: bool = True,
    env: Mapping[str, str] | None = None,
    **settings: str,
) -> Process:
    """Starts a worker, by default until it claims jobs. `settings` are variables without LEASEFORGE_, `env` others.

    `program` replaces the `leaseforge` command. `wrap` changes the whole command line, for example to run it under
    another program.
    """
    defaults = {"REDIS_URL": secure_url(redis_url, "worker"), "METRICS_ADDR": "127.0.0.1:0"}
    process = start(wrap([*program, "worker", *arguments]), cwd=ROOT, env=_environment(defaults | settings, env))
    if wait:
        await_worker(process)
    return process


def await_worker(process: Process) -> None:
    """Waits until a worker claims jobs."""
    process.wait_for_output("worker_started", within_s=90)


def _environment(settings: Mapping[str, str], env: Mapping[str, str] | None) -> dict[str, str | None]:
    """Returns the variables of a child process. Settings of the caller do not reach it."""
    outside: dict[str, str | None] = {name: None for name in os.environ if name.startswith("LEASEFORGE_")}
    return outside | {f"LEASEFORGE_{name}": value for name, value in settings.items()} | dict(env or {})
