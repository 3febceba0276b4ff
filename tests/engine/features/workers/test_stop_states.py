"""What operators are told about the code of an attempt that must stop."""

from datetime import UTC, datetime, timedelta

import pytest
from msgspec.structs import replace

from leaseforge.features.workers.model import ReportedJob, WorkerInfo, WorkerState
from leaseforge.features.workers.stopping import StopState, ended_stop_state, running_stop_state
from leaseforge.model.jobs import Attempt

NOW = datetime(2026, 1, 1, tzinfo=UTC)
LATER = NOW + timedelta(seconds=3)
WORKER = WorkerInfo("w", "host", 1, "1", (), (), 4, WorkerState.RUNNING, 0, 0, 30_000, last_seen_at=LATER)
JOB = ReportedJob("job", "default", "echo", 7, 0, "timeout")
RUNS_IT = {"running": (JOB,), "running_count": 1}


@pytest.mark.parametrize(
    ("outcome", "abandoned", "worker", "state"),
    [
        ("failed", False, {}, None),
        ("cancelled", False, RUNS_IT, StopState.STOPPED),
        ("timeout", True, {"abandoned": (JOB,), "abandoned_count": 1}, StopState.MAY_STILL_RUN),
        ("timeout", True, {"last_seen_at": NOW}, StopState.MAY_STILL_RUN),
        ("timeout", True, {"abandoned_count": 101}, StopState.MAY_STILL_RUN),
        ("timeout", True, {}, StopState.STOPPED),
        ("timeout", True, None, StopState.STOPPED),
        ("lost", False, RUNS_IT, StopState.STOPPING),
        ("lost", False, {"state": WorkerState.LOST}, StopState.MAY_STILL_RUN),
        ("lost", False, {"state": WorkerState.LOST, "exit_status": 137}, StopState.STOPPED),
    ],
)
def test_an_ended_attempt_is_stopped_only_if_its_code_has_ended(outcome, abandoned, worker, state):
    attempt = Attempt(1, outcome, "w", 7, NOW, NOW, None, "", abandoned=abandoned)

    assert ended_stop_state(None if worker is None else replace(WORKER, **worker), "job", attempt) is state


def test_a_running_job_is_stopping_after_a_cancellation_or_a_timeout():
    worker = replace(WORKER, **RUNS_IT)

    assert running_stop_state(worker, "job", 7, cancel_requested=False) is StopState.STOPPING
    assert running_stop_state(worker, "job", 8, cancel_requested=False) is None
    assert running_stop_state(None, "job", 8, cancel_requested=True) is StopState.STOPPING
