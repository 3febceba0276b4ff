"""What a log line looks like: one shape, for our own lines and those of libraries, without secrets and payloads."""

import json
import logging
from collections.abc import Iterator
from typing import Any

import pytest
import structlog

from leaseforge.common.redaction import LEFT_OUT, MASK, redacted_text
from leaseforge.observability import dev_format, log_events
from leaseforge.observability.logging import configure_logging, configured_logging, level_of, parse_levels


@pytest.fixture(autouse=True)
def _own_logging() -> Iterator[None]:
    """What a test configures is taken back: the rest of the session has pytest's logging."""
    root = logging.getLogger()
    before, level, handlers = structlog.get_config(), root.level, list(root.handlers)
    yield
    structlog.configure(**before)
    root.setLevel(level)
    root.handlers[:] = handlers


def lines(capsys: pytest.CaptureFixture[str]) -> list[dict[str, Any]]:
    return [json.loads(line) for line in capsys.readouterr().out.splitlines()]


def test_a_line_is_one_json_object_with_time_level_logger_and_event(capsys: pytest.CaptureFixture[str]) -> None:
    configure_logging("info")

    structlog.get_logger().warning(log_events.JOB_FENCED, job_id="j1")

    [line] = lines(capsys)
    assert line.pop("timestamp").endswith("Z")
    assert line == {"event": "job_fenced", "level": "warning", "logger": __name__, "job_id": "j1"}


class Celsius(float):
    """Like the numbers of NumPy."""


@pytest.mark.parametrize("value", ["a\n\x1b[2J", "\x7f", "é\x9b\u202e", "\ud800", Celsius(1.5), 2**80, 1, True])
def test_any_value_is_logged_in_printable_ascii(value: Any, capsys: pytest.CaptureFixture[str]) -> None:
    configure_logging("info")

    structlog.get_logger().info("measured", value=value)

    line = capsys.readouterr().out.removesuffix("\n")
    assert line.isascii()
    assert line.isprintable()
    assert f'"value": {json.dumps(value)},' in line
    assert json.loads(line)["timestamp"].endswith("Z")


def test_lines_of_libraries_have_the_same_shape(capsys: pytest.CaptureFixture[str]) -> None:
    configure_logging("info")

    logging.getLogger("uvicorn.error").warning("Invalid HTTP request from %s", "a client")
    logging.getLogger("uvicorn.error").info("Started server process")
    logging.getLogger("mytasks").info("a task's own words")
    try:
        raise ValueError("redis://user:hunter2@host:6379/0 is away")
    except ValueError:
        logging.getLogger("mytasks").exception("it broke")

    first, second, third = lines(capsys)
    assert (first["event"], first["logger"], first["level"]) == (log_events.LIBRARY_LINE, "uvicorn.error", "warning")
    assert first["message"] == "Invalid HTTP request from a client"
    assert (second["logger"], second["message"]) == ("mytasks", "a task's own words")
    assert third["level"] == "error"
    assert "ValueError" in third["exception"]
    assert "hunter2" not in third["exception"]


@pytest.mark.parametrize(
    ("levels", "expected"),
    [("error,api=debug", logging.DEBUG), ("error,control=info,api=debug", logging.INFO), ("error", logging.ERROR)],
)
def test_control_has_the_level_of_api_unless_it_has_one(levels, expected):
    assert level_of("leaseforge_control.actions.context", levels) == expected


@pytest.mark.parametrize(("levels", "expected"), [("info", logging.WARNING), ("info,django.tasks=info", logging.INFO)])
def test_djangos_lines_for_each_task_are_printed_only_on_request(levels, expected):
    assert level_of("django.tasks", levels) == expected


def test_each_component_has_its_own_level(capsys: pytest.CaptureFixture[str]) -> None:
    configure_logging("warning,worker=debug,uvicorn=info,mytasks.mail=info")

    for name in (
        "leaseforge_worker.claiming.slots",
        "leaseforge_api.server.edge",
        "uvicorn.error",
        "redis",
        "mytasks",
        "mytasks.mail.smtp",
    ):
        logging.getLogger(name).debug("a word")
        logging.getLogger(name).info("a word")

    heard = [(line["logger"], line["level"]) for line in lines(capsys)]
    assert heard == [
        ("leaseforge_worker.claiming.slots", "debug"),
        ("leaseforge_worker.claiming.slots", "info"),
        ("uvicorn.error", "info"),
        ("mytasks.mail.smtp", "info"),
    ]
    structlog.get_logger().info("ours, and not loud enough")
    structlog.get_logger().warning("ours")
    assert [line["event"] for line in lines(capsys)] == ["ours"]


@pytest.mark.parametrize(
    "text", ["", "loud", "info,", "worker=debug", "info,worker", "info,=debug", "info,worker=loud"]
)
def test_a_level_that_makes_no_sense_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="must be one of debug, info, warning, error"):
        parse_levels(text)


def test_a_level_is_taken_with_spaces_and_capitals() -> None:
    assert parse_levels(" INFO, worker = debug ".replace(" = ", "=")) == "info,worker=debug"
    assert level_of("worker", "info,worker=debug") == logging.DEBUG
    assert level_of("api", "info,worker=debug") == logging.INFO


def test_people_at_a_terminal_get_text(capsys: pytest.CaptureFixture[str]) -> None:
    configure_logging("info", format="text")

    structlog.get_logger().info(log_events.SERVER_STARTED, address="127.0.0.1:8080", password="hunter2")

    text = capsys.readouterr().out
    assert "server_started" in text
    assert "address=127.0.0.1:8080" in text
    assert "hunter2" not in text
    assert not text.startswith("{")


def test_secrets_and_payloads_are_left_out_wherever_they_stand(capsys: pytest.CaptureFixture[str]) -> None:
    configure_logging("info")

    structlog.get_logger().info(
        "canaries",
        password="canary",
        api_key="canary",
        headers={"Authorization": "canary", "Accept": "text/html"},
        deep=[{"a": [{"session_id": "canary"}]}],
        payload={"anything": "canary"},
        result="canary",
        raw=b"canary",
        command=["mysql", "--password", "canary"],
        error="cannot reach rediss://leaseforge:canary@redis:6379/0",
        said="Authorization: Bearer canary-canary",
        max_tokens=400,
        jobs=3,
    )

    [line] = lines(capsys)
    assert "canary" not in json.dumps({name: value for name, value in line.items() if name != "event"})
    assert line["password"] == line["api_key"] == MASK
    assert line["headers"] == {"Authorization": MASK, "Accept": "text/html"}
    assert line["payload"] == line["result"] == line["raw"] == LEFT_OUT
    assert line["error"] == f"cannot reach rediss://{MASK}@redis:6379/0"
    assert (line["max_tokens"], line["jobs"]) == (400, 3)


@pytest.mark.parametrize(
    "secret",
    [
        "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhZGEifQ.dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk",
        "lf_0123456789abcdef_abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQ",
    ],
)
def test_tokens_are_masked_by_their_format(secret: str) -> None:
    assert redacted_text(f"a request with {secret} in it") == f"a request with {MASK} in it"


@pytest.mark.parametrize(
    "text",
    [
        "BEARER abcdefgh1234",
        "Basic YWRhOmFkYTEyMzQ=",
        "ba\u017fic YWRhOmFkYTEyMzQ=",
        "REDIS://ada:secret@host",
        "LF_0123456789ABCDEF_abcdefghijklmnopqrstuvwxyz",
    ],
)
def test_secrets_in_a_text_are_found_in_any_case(text: str) -> None:
    assert MASK in redacted_text(text)


def test_ordinary_values_are_not_masked() -> None:
    text = "job 0190-af of queue mail: https://jobs.example.com/console/jobs?x=1 answered 503, see ada@example.com"

    assert redacted_text(text) == text


def test_control_characters_in_a_traceback_are_escaped(capsys: pytest.CaptureFixture[str]) -> None:
    configure_logging("info", format="text")
    told = "\x1b[2J\x9b31m\u202e\r"

    for logger in (structlog.get_logger(), logging.getLogger("mytasks")):
        try:
            raise ValueError(f"{told}\n09:00:00 [info] all is well")
        except ValueError:
            logger.exception("it broke")

    written = capsys.readouterr().out
    assert not set(told) - set("[2J31m") & set(written)
    assert written.count("ValueError: \\u001b[2J\\u009b31m\\u202e\\u000d\n  09:00:00 [info] all is well") == 2
    assert [line for line in written.split("\n") if line.startswith("09:00:00")] == []


def test_dev_format_wraps_our_warnings_and_hides_routine_and_demo_jobs(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "70")
    monkeypatch.setattr(dev_format, "demo_types", {"echo"})
    configure_logging("info", format="dev")
    log = structlog.get_logger("leaseforge_worker.job_runner")

    log.info(log_events.WORKER_DRAINING)
    log.info(log_events.BUFFER_GIVEN_BACK, jobs=1, waited_s=0.6)
    log.info(log_events.CHILD_OUTCOMES_FOUND, queue="default", jobs=1)
    log.warning(log_events.JOB_FENCED, job_id="j1", type="echo")
    log.warning(log_events.ATTEMPT_ABANDONED, job_id="j2", type="charge", reason="timeout")

    _, _, text = capsys.readouterr().out.partition("leaseforge: ")
    assert text == "attempt_abandoned type='charge'\n  reason='timeout'\n"


def test_a_child_gets_the_level_only_if_leaseforge_configured_logging() -> None:
    configure_logging("info,worker=debug", format="json")
    ours = configured_logging()
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.INFO))

    assert (ours, configured_logging()) == (("info,worker=debug", "json"), ("", ""))


def test_lines_with_the_same_fields_are_masked_by_their_own_values(capsys: pytest.CaptureFixture[str]) -> None:
    configure_logging("info")

    for pin, length in ((True, 1), (1, 1_000), (1, 1_000), ("", 100_000)):
        structlog.get_logger().info("tried", pin=pin, error=" " * length + "password=hunter2")

    written = lines(capsys)
    assert [line["pin"] for line in written] == [True, MASK, MASK, ""]
    assert {line["error"].strip() for line in written} == {f"password={MASK}"}
