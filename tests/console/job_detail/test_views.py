from dataclasses import replace

import pytest

from leaseforge.model.job_request import AttemptLimits
from leaseforge.model.jobs import Job, LogLine, Members
from leaseforge.model.retry_policy import RetryPolicy
from leaseforge.model.states import JobState
from leaseforge_console.job_detail import views
from leaseforge_console.job_detail.history import list_events
from tests.console.sample import NOW, ago, attempt, job

TRACEBACK = """Traceback (most recent call last):
  File "/app/shop/pay.py", line 48, in charge
    bank.send(order)
  File "/venv/site-packages/bank/api.py", line 7, in send
    raise Timeout
"""


def test_history_counts_only_failures_and_puts_log_lines_under_their_attempt() -> None:
    failures = [attempt(number, "failed", began_s=9, ended_s=8, kind="Timeout") for number in (2, 3)]
    history = (attempt(1, "lost", began_s=50, ended_s=20), *failures)
    failed = job(
        JobState.DEAD, attempts=3, failures=2, reason="attempts_exhausted", history=history, options=AttemptLimits()
    )

    events = list_events(failed, [LogLine(1, NOW, failures[0].fence, "charging")], NOW)

    assert [(event.title, len(event.log)) for event in events] == [
        ("Created by checkout-api", 0),
        ("Interrupted after 30 s", 0),
        ("Attempt 1 of 2 failed after 1.0 s", 1),
        ("Attempt 2 of 2 failed after 1.0 s", 0),
    ]
    assert events[-1].note == "Same error.\nNo attempts left."


@pytest.mark.parametrize(
    ("stored", "title"),
    [
        (job(JobState.RUNNING, started_at=ago(4.2)), "Running for 4.2 s"),
        (job(JobState.COMPLETED, started_at=ago(5), finished_at=ago(3)), "Completed after 2.0 s"),
        (job(JobState.RETRYING, due_at=ago(-14)), "Next attempt in 14 s"),
        (job(JobState.READY, replays=1), "Retried manually"),
        (job(JobState.SCHEDULED, waits_for="batch", members=Members(open=3)), "Waits for 3 jobs"),
        (job(JobState.DEAD, history=(attempt(1, "damaged", began_s=5, ended_s=9),)), "damaged after 0 ms"),
    ],
)
def test_history_describes_the_state_and_loses_no_log_line(stored: Job, title: str) -> None:
    log = [LogLine(1, NOW, fence, "line") for fence in (1, 2)]

    events = list_events(stored, log, NOW)

    assert title in [event.title for event in events]
    assert [line for event in events for line in event.log] == log


@pytest.mark.parametrize(
    ("group_frame", "expected"),
    [
        ("", ("shop/pay.py:48 in charge", "bank.send(order)")),
        ("bank.api:send:9", ("bank/api.py:7 in send", "raise Timeout")),
    ],
)
def test_own_frame_skips_libraries(group_frame: str, expected: tuple[str, str]) -> None:
    assert views.find_own_frame(TRACEBACK, group_frame) == expected


@pytest.mark.parametrize(
    ("running", "is_clean"), [({"b"}, True), ({"a", "b"}, False), ({"b", ""}, False), (set(), False)]
)
def test_release_counts_as_clean_only_if_all_workers_run_it(running: set[str], is_clean: bool) -> None:
    assert ("has not had" in views.describe_releases(["a"], running)) is is_clean


def test_details_prefer_own_options_to_task_defaults() -> None:
    options = AttemptLimits(max_attempts=0, backoff_base_ms=2_000)

    details = dict(views.list_details(job(options=options), NOW, RetryPolicy(timeout_ms=30_000)))

    assert (details["Max attempts"], details["Timeout"], details["Retry delay"]) == (
        "Unlimited",
        "30 s (task default)",
        "2.0 s",
    )


@pytest.mark.parametrize(("lines", "expected"), [(199, [False, False]), (200, [True, False])])
def test_attempts_before_a_full_log_say_that_their_lines_were_dropped(lines: int, expected: list[bool]) -> None:
    history = tuple(attempt(number, "failed", began_s=9, ended_s=8, kind="Timeout") for number in (1, 2))
    log = [LogLine(number + 1, NOW, history[1].fence, "row") for number in range(lines)]

    events = list_events(job(JobState.DEAD, attempts=2, failures=2, history=history), log, NOW)

    assert [event.may_lack_log for event in events[1:]] == expected


@pytest.mark.parametrize(
    ("bases", "replays", "expected"),
    [
        ((0, 0, 2, 2, 4, 4), 2, "1 2 retry 1 2 retry 1 2"),
        ((None, None, None, None), 1, "1 2 retry 1 2"),
        ((None,) * 6, 2, "? ? ? ? retry 1 2"),
    ],
)
def test_each_run_keeps_the_numbers_of_its_attempts(bases, replays, expected) -> None:
    history = tuple(
        replace(attempt(number, "failed", began_s=9, ended_s=8, kind="Timeout"), attempts_base=base)
        for number, base in enumerate(bases, 1)
    )
    fields = {"attempts": len(bases), "attempts_base": len(bases) - 2, "failures": 2, "replays": replays}

    titles = [event.title for event in list_events(job(JobState.DEAD, history=history, **fields), [], NOW)[1:]]

    names = {"failed": "?", "manually": "retry"}
    assert " ".join(names.get(word := title.split()[1], word) for title in titles) == expected
