"""A server that commands can be tried on, with an administrator."""

import io
import json
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from leaseforge.core.queries.jobs import get_job
from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from leaseforge.store.sync_store import SyncStore, connect_sync
from leaseforge_cli.api_client.client import ApiClient
from leaseforge_cli.main import main
from tests.support.leaseforge_processes import SECRET, SharedServer


@dataclass(frozen=True)
class Api:
    """A running server, with a token of its administrator."""

    url: str
    token: str
    redis_url: str


@dataclass(frozen=True)
class Ran:
    """How a command ended, and what it printed."""

    code: int
    out: str
    err: str

    def json(self) -> Any:
        return json.loads(self.out)


Run = Callable[..., Ran]
_NUMBERS = count(1)


@pytest.fixture
def api_process(api_server: SharedServer) -> Api:
    """The server, without an environment in which commands use it."""
    token = api_server.admin["Authorization"].removeprefix("Bearer ")
    return Api(api_server.process.url, token, api_server.redis_url)


@pytest.fixture
def api(api_process: Api, monkeypatch: pytest.MonkeyPatch, config_home: Path) -> Api:
    """The server, and an environment in which commands use it."""
    monkeypatch.setenv("LEASEFORGE_API_URL", api_process.url)
    monkeypatch.setenv("LEASEFORGE_TOKEN", api_process.token)
    return api_process


@pytest.fixture
def api_store(api_process: Api) -> Iterator[SyncStore]:
    """The server's Redis."""
    connected = connect_sync(api_process.redis_url)
    yield connected
    connected.close()


@pytest.fixture
def config_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A configuration folder of the test's own."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    return tmp_path / "config"


@pytest.fixture
def server_settings(redis_url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """An environment with the settings of a server, for commands that use Redis directly."""
    monkeypatch.setenv("LEASEFORGE_REDIS_URL", redis_url)
    monkeypatch.setenv("LEASEFORGE_AUTH_SECRET", SECRET)


@pytest.fixture
def run(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, config_home: Path) -> Run:
    """Runs a command line in this process; `stdin` is what it may read, never a terminal."""

    def run(*arguments: str, stdin: bytes = b"") -> Ran:
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(stdin)))
        capsys.readouterr()
        with pytest.raises(SystemExit) as ended:
            main(arguments)
        printed = capsys.readouterr()
        return Ran(int(ended.value.code or 0), printed.out, printed.err)

    return run


def use_token(api: Api, monkeypatch: pytest.MonkeyPatch, *permissions: str, **fields: object) -> None:
    """Lets commands use a new service token with only these permissions."""
    with ApiClient(api.url, api.token) as client:
        created = client.post("tokens", {"name": "limited", "kind": "service", "permissions": permissions, **fields})
    monkeypatch.setenv("LEASEFORGE_TOKEN", created["token"])


def add(store: SyncStore, queue: str, **fields: object) -> str:
    """Enqueues a job. Returns its id."""
    return store.run(enqueue_job(new_job("echo", {"a": 1}, queue=queue, **fields))).id  # type: ignore[arg-type]


def kill(store: SyncStore, queue: str, *, message: str = "no such address") -> str:
    """Enqueues a job and fails it for good. Returns its id."""
    add(store, queue)
    exchange = exchange_call(queue, run_id="cli", number=next(_NUMBERS), lease_ms=60_000, want=1)
    [claimed] = store.run(exchange).claimed
    failed = Settlement(
        claimed.id, claimed.token, Outcome.FAIL, error_kind="ValueError", error_message=message, max_attempts=1
    )
    store.run(exchange_call(queue, run_id="cli", number=next(_NUMBERS), lease_ms=60_000, want=0, settlements=[failed]))
    return claimed.id


def state(store: SyncStore, job_id: str) -> JobState:
    return store.run(get_job(job_id)).state
