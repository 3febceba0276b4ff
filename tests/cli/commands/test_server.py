"""`leaseforge server` refuses to start. tests/api/server/test_serve.py starts and stops it."""

import socket

import pytest

from leaseforge_cli.exit_codes import ExitCode
from tests.cli.conftest import Run

pytestmark = pytest.mark.usefixtures("server_settings")


@pytest.mark.parametrize(
    ("env", "said"),
    [
        ({"LEASEFORGE_AUTH_SECRET": ""}, "LEASEFORGE_AUTH_SECRET: is required"),
        (
            {"LEASEFORGE_AUTH_SECRET": "short", "LEASEFORGE_API_ADDR": "x"},
            "2 invalid settings: LEASEFORGE_API_ADDR: must be host:port",
        ),
    ],
)
def test_invalid_settings_are_one_line(
    run: Run, monkeypatch: pytest.MonkeyPatch, env: dict[str, str], said: str
) -> None:
    for name, value in env.items():
        monkeypatch.setenv(name, value)

    failed = run("server")

    assert failed.code == ExitCode.SETTINGS
    assert said in failed.err
    assert "Traceback" not in failed.err


def test_a_taken_address_is_reported(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        monkeypatch.setenv("LEASEFORGE_API_ADDR", f"127.0.0.1:{port}")

        failed = run("server")

    assert failed.code == ExitCode.ADDRESS_IN_USE
    assert failed.err.startswith(f"leaseforge: port {port} is in use")
