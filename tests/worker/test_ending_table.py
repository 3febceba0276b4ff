"""What a task does, crossed with what happens to its attempt meanwhile. The worker decides, and Redis stores it."""

import pytest

from leaseforge.core.transitions.actions.jobs import cancel_call
from leaseforge.testing import run_task
from leaseforge_worker.jobs.job import Stop
from tests.support.live_queue import LiveQueue
from tests.support.waiting import eventually
from tests.worker import ending_tasks
from tests.worker.builders import claimed_job
from tests.worker.runner import Runner

KINDS = ("thread", "coroutine", "child", "child_coroutine")
EVENTS = {
    "nothing": None,
    "timeout": Stop.TIMEOUT,
    "cancel": Stop.CANCELLED,
    "cancel without interrupt": None,
    "shutdown": Stop.RELEASED,
    "lost lease": Stop.FENCED,
}
# One column for each event but the last: after a lost lease, nothing counts.
# `+p`: the new payload is stored. `+f`: the follow-up is. Before a `/`: only in a thread.
TABLE = {
    "returns":               "completed      timeout/completed    completed    completed      released",
    "returns a value":       "completed      timeout/completed    completed    completed      released/completed",
    "returns a follow-up":   "completed+f    timeout/completed+f  completed+f  completed+f    released/completed+f",
    "raises":                "failed         timeout              cancelled    cancelled      released",
    "Retry":                 "failed         timeout              cancelled    cancelled      released",
    "PermanentFailure":      "dead           timeout              cancelled    dead           released",
    "snooze":                "snoozed        timeout              cancelled    cancelled      released",
    "Retry, other payload":  "failed+p       timeout+p            cancelled    cancelled      snoozed+p",
    "snooze, other payload": "snoozed+p      timeout+p            cancelled    cancelled      snoozed+p",
    "Continue":              "continued+p+f  continued+p+f        cancelled    cancelled+p+f  continued+p+f",
    "reaches a wait":        "scheduled      timeout              cancelled    cancelled      released",
}  # fmt: skip
STATES = {
    "failed": "retrying",
    "timeout": "retrying",
    "snoozed": "retrying",
    "continued": "scheduled",
    "released": "ready",
}


@pytest.fixture(scope="module")
async def runner():
    """Its clock stands still, so no task is interrupted. One child process serves all cases."""
    runner = Runner(*(getattr(ending_tasks, kind) for kind in KINDS))
    yield runner
    runner.attempts.close()


def expected_row(ending, kind):
    cells = [cell.split("/")[0 if kind == "thread" else -1] for cell in TABLE[ending].split()]
    return dict(zip(EVENTS, [*cells, "running"], strict=True))


async def run_cell(runner, queue, folder, kind, ending, event):
    """Runs one attempt, and describes its job as the table does."""
    folder.mkdir()
    job_id = queue.add(kind, {"ending": ending, "folder": str(folder)})
    runner.attempts.run(attempt := claimed_job(runner.clock, queue.claim_one()))
    await eventually((folder / "started").exists, within_s=60, every_s=0.002)
    if event.startswith("cancel"):
        queue.run(cancel_call(queue.name, job_id, action_id="stop", interrupt=event == "cancel"))
    if EVENTS[event]:
        runner.attempts.stopper.stop(attempt, EVENTS[event])
    if not EVENTS[event] or ending == "never looks":
        (folder / "go").touch()
    if settlement := await runner.end(attempt):
        queue.exchange(0, [settlement])

    job = queue.job(job_id)
    outcome = job.history[-1].outcome if job.history else None
    word = outcome if STATES.get(outcome) == job.state else str(job.state)
    return word + "+p" * (b'"next"' in job.payload) + "+f" * len(set(queue.ready()) - {job_id})


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("ending", TABLE)
async def test_attempt_ends_as_the_table_says(runner, redis_url, tmp_path, ending, kind):
    row = {}
    for number, event in enumerate(EVENTS):
        with LiveQueue(redis_url, f"queue{number}") as queue:
            row[event] = await run_cell(runner, queue, tmp_path / queue.name, kind, ending, event)
            queue.audit()

    assert row == expected_row(ending, kind)


async def test_child_process_that_never_looked_completes_at_a_shutdown(runner, redis_url, tmp_path):
    with LiveQueue(redis_url) as queue:
        assert await run_cell(runner, queue, tmp_path / "job", "child", "never looks", "shutdown") == "completed"


@pytest.mark.parametrize("event", ["nothing", "cancel"])
@pytest.mark.parametrize("ending", list(TABLE)[:-1])  # it skips a sleep
def test_run_task_decides_like_a_worker(tmp_path, ending, event):
    (tmp_path / "go").touch()
    word, *stored = expected_row(ending, "thread")[event].split("+")

    result = run_task(ending_tasks.thread.job(ending, str(tmp_path)), cancelled=event == "cancel")

    assert result.state == STATES.get(word, word)
    assert (bool(result.next_payload), bool(result.follow_ups)) == ("p" in stored, "f" in stored)
