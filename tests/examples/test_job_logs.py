"""The middleware example: it adds fields to the log lines of every task."""

from pathlib import Path

import structlog
from structlog.testing import LogCapture

from examples.job_logs import greet, job_lines
from leaseforge.testing import run_task
from leaseforge_worker.loader import load_tasks


def captured(name: str) -> list[dict[str, object]]:
    """The lines of one attempt, with what stood in structlog's context."""
    capture = LogCapture()
    before = structlog.get_config()
    structlog.configure(processors=[structlog.contextvars.merge_contextvars, capture], cache_logger_on_first_use=False)
    try:
        run_task(greet.job(name), attempt=2, middleware=[job_lines])
    finally:
        structlog.configure(**before)
    return [dict(line) for line in capture.entries]


def test_a_handlers_lines_name_queue_and_attempt() -> None:
    [line] = captured("Ada")

    assert (line["event"], line["queue"], line["attempt"]) == ("greeting", "default", 2)
    assert structlog.contextvars.get_contextvars() == {}


def test_it_surrounds_every_task_of_the_worker() -> None:
    registry = load_tasks(["examples.fan_out", "examples.job_logs"], folder=Path(__file__).parents[2])

    assert registry.app.middleware == (job_lines,)
