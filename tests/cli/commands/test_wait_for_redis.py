"""`leaseforge wait-for-redis` on a server that comes late, one that is not fit for use, and one that never comes."""

import signal
from collections.abc import Callable
from pathlib import Path

from leaseforge.features.embedded.server import EmbeddedServer
from leaseforge.model.keys import system_key
from leaseforge_cli.exit_codes import ExitCode
from tests.support import Process
from tests.support.leaseforge_processes import LEASEFORGE
from tests.support.raw_client import raw_client

Start = Callable[..., Process]


def waiting(processes: Start, url: str, *options: str) -> Process:
    return processes([*LEASEFORGE, "wait-for-redis", *options], env={"LEASEFORGE_REDIS_URL": url})


def test_it_ends_well_once_redis_is_there(processes: Start, tmp_path: Path) -> None:
    late = EmbeddedServer(tmp_path / "redis")
    process = waiting(processes, late.url)
    process.wait_for_output("waiting for Redis: ")
    late.start()
    try:
        code = process.wait(within_s=60)
    finally:
        late.stop()

    assert code == ExitCode.OK, process.output()
    assert "Redis is ready: " in process.output()


def test_the_timeout_is_reported_without_the_password(processes: Start, tmp_path: Path) -> None:
    process = waiting(processes, f"unix://ada:hush@{tmp_path}/none.sock", "--timeout", "0")

    assert process.wait(within_s=60) == ExitCode.STORE_UNAVAILABLE
    assert "Redis was not ready within 0 s" in process.output()
    assert "hush" not in process.output()


def test_a_permanent_error_ends_it_at_once(processes: Start, redis_url: str) -> None:
    with raw_client(redis_url) as client:
        client.set(system_key("schema"), 999)
    process = waiting(processes, redis_url)

    assert process.wait(within_s=60) == ExitCode.STORE_UNSUITABLE
    assert "layout version 999" in process.output()


def test_a_pod_that_is_deleted_meanwhile_does_not_wait_for_it(processes: Start, tmp_path: Path) -> None:
    process = waiting(processes, f"unix://{tmp_path}/none.sock")
    process.wait_for_output("waiting for Redis: ")
    process.signal(signal.SIGTERM)

    assert process.wait(within_s=60) == 128 + signal.SIGTERM
