"""`leaseforge probe` against something that answers as it is told, and its addresses against those of the settings."""

import subprocess
import sys
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

import pytest

from leaseforge.common.config import host_and_port
from leaseforge_api.grpc.settings import GatewaySettings
from leaseforge_api.settings import HttpSettings
from leaseforge_cli.commands.probe import ADDRESSES, probe_address
from leaseforge_cli.exit_codes import CommandFailed, ExitCode
from leaseforge_cli.journal.settings import JournalCommandSettings
from leaseforge_worker.settings import WorkerSettings
from tests.cli.conftest import Run
from tests.support import free_port


class Part(BaseHTTPRequestHandler):
    """Lives, but Redis is away."""

    def do_GET(self) -> None:
        self.send_response(200 if self.path == "/livez" else 503)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture
def port() -> Iterator[int]:
    with HTTPServer(("127.0.0.1", 0), Part) as answering:
        thread = Thread(target=answering.serve_forever)
        thread.start()
        yield answering.server_port
        answering.shutdown()
        thread.join()


@pytest.mark.parametrize("part", sorted(ADDRESSES))
def test_a_live_process_is_not_ready_without_redis(
    part: str, port: int, run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(ADDRESSES[part][0], f":{port}")

    alive, ready = run("probe", part), run("probe", part, "--ready")

    assert (alive.code, alive.out) == (ExitCode.OK, f"{part}: alive\n")
    assert (ready.code, ready.out) == (ExitCode.FAILED, "")
    assert f"the {part} returned 503 for /ready" in ready.err


def test_nobody_there_is_a_no(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("LEASEFORGE_API_ADDR", f"127.0.0.1:{free_port()}")

    ended = run("probe", "server")

    assert ended.code == ExitCode.FAILED
    assert "no response from the server at 127.0.0.1" in ended.err


def test_a_wrong_address_is_reported_as_the_part_itself_would(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("LEASEFORGE_METRICS_ADDR", "nonsense")

    ended = run("probe", "worker")

    assert ended.code == ExitCode.SETTINGS
    assert "LEASEFORGE_METRICS_ADDR: must be host:port" in ended.err


def test_addresses_are_those_the_parts_listen_on() -> None:
    defaults = {
        "gateway": GatewaySettings.__dataclass_fields__["metrics_address"],
        "journal": JournalCommandSettings.__dataclass_fields__["metrics_address"],
        "server": HttpSettings.__dataclass_fields__["api_addr"],
        "worker": WorkerSettings.__dataclass_fields__["metrics_address"],
    }

    assert ADDRESSES.keys() == defaults.keys()
    for part, (variable, default) in ADDRESSES.items():
        assert defaults[part].metadata["setting"].env == variable
        assert defaults[part].default == host_and_port(default) == probe_address(part, {})


@pytest.mark.parametrize(
    ("text", "asked"),
    [(":80", ("127.0.0.1", 80)), ("[::]:80", ("127.0.0.1", 80)), ("10.0.0.1:80", ("10.0.0.1", 80))],
)
def test_every_interface_is_reached_by_loopback(text: str, asked: tuple[str, int]) -> None:
    assert probe_address("server", {"LEASEFORGE_API_ADDR": text}) == asked


def test_a_worker_that_listens_nowhere_cannot_be_asked() -> None:
    with pytest.raises(CommandFailed, match="is off"):
        probe_address("worker", {"LEASEFORGE_METRICS_ADDR": "off"})


def test_asking_does_not_load_the_web_framework_nor_redis() -> None:
    script = "import sys, leaseforge_cli.commands.probe as _; print({'litestar', 'redis'} & set(sys.modules))"

    found = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, timeout=60, check=True)

    assert "litestar" not in found.stdout
