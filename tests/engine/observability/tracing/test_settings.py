"""The settings that turn tracing on and choose the protocol."""

import subprocess
import sys
from pathlib import Path

import pytest
import structlog

from leaseforge.common.config import read_settings
from leaseforge.common.packages import install_command
from leaseforge.model.errors import SettingsError
from leaseforge.observability import log_events
from leaseforge.observability.tracing import start_tracing
from leaseforge.observability.tracing_settings import TracingSettings
from leaseforge_api.settings import ServerSettings
from leaseforge_cli.exit_codes import ExitCode

ON = {"OTEL_TRACING_ENABLED": "true"}
BASE, TRACES = "OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"
ROOT = Path(__file__).parents[4]


@pytest.mark.parametrize(
    ("given", "is_on"),
    [
        ({}, False),
        (ON, False),
        ({BASE: "collector:4317"}, False),
        (ON | {BASE: "collector:4317"}, True),
        (ON | {TRACES: "http://collector:4318/v1/traces"}, True),
    ],
)
def test_tracing_needs_the_setting_and_an_endpoint(given: dict[str, str], is_on: bool) -> None:
    assert read_settings(TracingSettings, given).is_on is is_on


@pytest.mark.parametrize(
    ("given", "uses_grpc"),
    [
        ({BASE: "collector:4317"}, True),
        ({BASE: "http://collector:4318"}, False),
        ({BASE: "ignored:1", TRACES: "http://collector:4318/v1/traces"}, False),
        ({BASE: "http://collector:4317", "OTEL_EXPORTER_OTLP_PROTOCOL": "grpc"}, True),
        ({BASE: "collector:4317", "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL": "http/protobuf"}, False),
    ],
)
def test_the_endpoints_form_decides_the_protocol(given: dict[str, str], uses_grpc: bool) -> None:
    assert read_settings(TracingSettings, ON | given).uses_grpc is uses_grpc


def test_an_invalid_variable_of_opentelemetry_does_not_stop_the_process(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT", "many")
    settings = read_settings(TracingSettings, ON | {BASE: "127.0.0.1:1"})

    with structlog.testing.capture_logs() as logs:
        assert start_tracing(settings, "test") is None
    assert [line["event"] for line in logs] == [log_events.TRACING_OFF]


@pytest.mark.slow
def test_without_the_packages_the_start_says_what_to_install() -> None:
    program = """
import sys
sys.meta_path.insert(0, type("Missing", (), {"find_spec": staticmethod(lambda name, *_: (_ for _ in ()).throw(
    ModuleNotFoundError(name, name=name)) if name.partition(".")[0] == "opentelemetry" else None)}))
from leaseforge_cli.main import main
main()
"""
    done = subprocess.run(
        [sys.executable, "-c", program, "worker", "--demo"],
        env={"PATH": "/usr/bin:/bin", "OTEL_TRACING_ENABLED": "true", BASE: "127.0.0.1:4317"},
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )

    assert done.returncode == ExitCode.SETTINGS, done.stderr
    assert f"OTEL_TRACING_ENABLED: needs packages that are not installed: {install_command('otel')}" in done.stderr


def test_the_address_of_traces_needs_a_place_for_the_trace() -> None:
    secret = {"LEASEFORGE_AUTH_SECRET": "x" * 40}
    shown = ServerSettings.read(secret | {"LEASEFORGE_TRACE_URL": "https://t.example.com/trace/{trace_id}?x=1"})

    assert shown.http.trace_url == "https://t.example.com/trace/{trace_id}?x=1"
    for text in (
        "https://t.example.com/",
        "javascript:alert('{trace_id}')",
        "https://{trace_id}.example.com/",
        "/{trace_id}",
    ):
        with pytest.raises(SettingsError, match="LEASEFORGE_TRACE_URL"):
            ServerSettings.read(secret | {"LEASEFORGE_TRACE_URL": text})


def test_the_provider_of_a_program_needs_no_exporter_packages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("leaseforge.observability.tracing_settings.has_packages", lambda: False)

    assert read_settings(TracingSettings, ON).uses_program_provider
