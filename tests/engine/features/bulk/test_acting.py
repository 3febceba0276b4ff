"""What a bulk operation does to the jobs written down: each once, and only if it is still what was written down."""

from typing import Any

import pytest

from leaseforge.core.transitions.actions.jobs import cancel_job, delete_job, restart_job, retry_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.bulk import actions
from leaseforge.features.bulk.calls import act_call, read_progress_call
from leaseforge.features.bulk.model import ACTION_STATES, BulkAction
from leaseforge.features.bulk.rounds import act_on_jobs, count_outcomes, drop_progress
from leaseforge.model.errors import ScriptFault
from leaseforge.model.states import JobState
from tests.engine.features.bulk.test_collecting import bring
from tests.support.bulk_rounds import Runner
from tests.support.live_queue import LiveQueue, replies_lost
from tests.support.steps import save, start

pytestmark = pytest.mark.slow

LEADS_TO = {
    BulkAction.RETRY: JobState.READY,
    BulkAction.REQUEUE: JobState.READY,
    BulkAction.CANCEL: JobState.CANCELLED,
    BulkAction.PROMOTE: JobState.READY,
    BulkAction.RESCHEDULE: JobState.SCHEDULED,
}


@pytest.fixture
def runner(live_queue: LiveQueue) -> Runner:
    return Runner(live_queue)


def replays(live_queue: LiveQueue, ids: list[str]) -> list[int]:
    return [live_queue.job(job_id).replays for job_id in ids]


@pytest.mark.parametrize("action", LEADS_TO)
def test_each_action_does_what_its_single_form_does(live_queue: LiveQueue, runner: Runner, action: BulkAction) -> None:
    states = [state for state in ACTION_STATES[action] if state is not JobState.RUNNING]
    ids = [bring(live_queue, state)[0] for state in sorted(states, key=lambda state: state is JobState.READY)]

    work = runner.do(action, queue=live_queue.name)

    assert [live_queue.state(job_id) for job_id in ids] == [LEADS_TO[action]] * len(ids)
    assert (work.counts().done, work.counts().total) == (len(ids), len(ids))


def test_running_jobs_are_asked_to_stop(live_queue: LiveQueue, runner: Runner) -> None:
    [job_id] = bring(live_queue, JobState.RUNNING)

    assert runner.do("cancel", state=JobState.RUNNING).counts().done == 1

    assert live_queue.job(job_id).cancel_requested


def test_restart_fences_the_collected_attempts_and_spares_later_ones(live_queue: LiveQueue, runner: Runner) -> None:
    for _ in range(2):
        live_queue.add()
    hanging, retried = live_queue.claim_one(), live_queue.claim_one()
    operation = runner.collect(runner.create("restart", queue=live_queue.name))
    live_queue.run(restart_job(retried.id, action_id="by-hand"))
    live_queue.claim_one()

    work = runner.finish(runner.start(operation))

    assert (live_queue.state(hanging.id), live_queue.state(retried.id)) == (JobState.READY, JobState.RUNNING)
    assert (work.counts().done, work.counts().changed, live_queue.job(hanging.id).failures) == (1, 1, 0)


def test_jobs_of_every_state_are_deleted_restored_and_erased(live_queue: LiveQueue, runner: Runner) -> None:
    for state in sorted(ACTION_STATES[BulkAction.DELETE], key=lambda state: state is JobState.READY):
        bring(live_queue, state, 3)

    for action in ("delete", "restore", "delete", "erase"):
        assert runner.do(action, queue=live_queue.name).counts().done == 18

    assert live_queue.raw.keys("lf:{line}:job:*") == []


def test_jobs_changed_or_deleted_after_collecting_are_skipped(live_queue: LiveQueue, runner: Runner) -> None:
    kept, retried, gone, twice = bring(live_queue, JobState.DEAD, 4)
    ready = runner.collect(runner.create("retry", queue=live_queue.name))
    live_queue.run(retry_job(retried, action_id="by hand"))
    live_queue.run(delete_job(gone))
    live_queue.run(retry_job(twice, action_id="by hand"))
    for job in live_queue.claim(2):
        live_queue.settle(job, Outcome.FAIL, error_kind="Broken", permanent="again")

    work = runner.finish(runner.start(ready))

    counts = work.counts()
    assert (counts.done, counts.changed, counts.gone, counts.failed) == (1, 2, 1, {})
    assert replays(live_queue, [kept, retried, twice]) == [1, 1, 1]
    assert live_queue.state(twice) == "dead"


def test_a_new_job_with_a_collected_id_is_skipped(live_queue: LiveQueue, runner: Runner) -> None:
    job_id = live_queue.add()
    ready = runner.collect(runner.create("cancel", queue=live_queue.name))
    live_queue.run(delete_job(job_id))
    live_queue.add(id=job_id)

    assert runner.finish(runner.start(ready)).counts().changed == 1

    assert live_queue.state(job_id) == "ready"


def test_a_job_whose_unique_key_is_taken_fails_alone(live_queue: LiveQueue, runner: Runner) -> None:
    first = live_queue.add(unique_key="only")
    live_queue.kill(first)
    second = live_queue.add(unique_key="only")
    third = live_queue.add()
    [_, claimed] = live_queue.claim(2)
    assert claimed.id == third
    live_queue.settle(claimed, Outcome.FAIL, error_kind="Broken", permanent="told_so")

    counts = runner.do("retry", queue=live_queue.name).counts()

    assert (counts.done, counts.failed) == (1, {"unique_key_taken": 1})
    assert (live_queue.state(first), live_queue.state(third)) == ("dead", "ready")
    live_queue.run(cancel_job(second, action_id="op"))


def test_a_job_without_payload_fails_alone(live_queue: LiveQueue, runner: Runner) -> None:
    broken, whole = bring(live_queue, JobState.DEAD, 2)
    live_queue.remove_payload(broken)

    counts = runner.do("retry", queue=live_queue.name).counts()

    assert (counts.done, counts.failed) == (1, {"invalid_transition": 1})
    assert live_queue.state(whole) == "ready"


def test_a_fault_at_one_job_stops_no_other(live_queue: LiveQueue, runner: Runner) -> None:
    broken, whole = bring(live_queue, JobState.DEAD, 2)
    ready = runner.collect(runner.create("retry", queue=live_queue.name))
    live_queue.raw.hset(live_queue.record_key(broken), "unique_key", "foreign")
    live_queue.raw.rpush(live_queue.key("unique:foreign"), b"no job id")

    work = runner.finish(runner.start(ready))

    assert work.counts().failed == {"fault": 1}
    assert work.counts().done == 1
    assert "WRONGTYPE" in work.fault()
    live_queue.raw.delete(live_queue.key("unique:foreign"))
    live_queue.raw.hdel(live_queue.record_key(broken), "unique_key")
    assert (live_queue.state(broken), live_queue.state(whole)) == ("dead", "ready")


def test_keys_of_the_wrong_type_are_detected_before_any_change(live_queue: LiveQueue, runner: Runner) -> None:
    ids = bring(live_queue, JobState.DEAD, 3)
    ready = runner.start(runner.collect(runner.create("retry", queue=live_queue.name)))

    with live_queue.planted("ready", b"foreign"), pytest.raises(ScriptFault):
        runner.act(ready)

    assert runner.finish(ready).counts().done == 3
    assert replays(live_queue, ids) == [1, 1, 1]


def test_a_lost_reply_acts_on_no_job_twice_and_takes_no_second_chunk(live_queue: LiveQueue, runner: Runner) -> None:
    ids = bring(live_queue, JobState.DEAD, 50)
    ready = runner.start(runner.collect(runner.create("retry", queue=live_queue.name)))
    work = runner.work(ready)
    work.operation = ready

    word, taken = live_queue.run(replies_lost(act_on_jobs(work, live_queue.name, term=runner.term, limit=20)))

    assert (word, taken) == ("already_done", 20)
    assert sum(replays(live_queue, ids)) == 20
    runner.finish(ready)
    assert replays(live_queue, ids) == [1] * 50
    assert work.counts().done == 50


def test_a_new_runner_resumes_and_the_old_one_is_fenced(live_queue: LiveQueue, runner: Runner) -> None:
    ids = bring(live_queue, JobState.DEAD, 50)
    ready = runner.start(runner.collect(runner.create("retry", queue=live_queue.name)))
    runner.act(ready, limit=20)

    second = Runner(live_queue, "two")
    second.act(ready, limit=10)

    assert runner.act(ready, limit=10) == "fenced"
    assert second.finish(ready).counts().done == 50
    assert replays(live_queue, ids) == [1] * 50


def test_of_two_operations_on_the_same_jobs_each_job_is_acted_on_by_one(live_queue: LiveQueue, runner: Runner) -> None:
    ids = bring(live_queue, JobState.DEAD, 60)
    first = runner.collect(runner.create("retry", queue=live_queue.name))
    second = runner.collect(runner.create("requeue", queue=live_queue.name, id=tuple(ids[20:])))
    runner.start(first), runner.start(second)

    for _ in range(6):
        runner.act(first, limit=10)
        runner.act(second, limit=10)

    done = [runner.work(one).counts() for one in (first, second)]
    assert sum(counts.done for counts in done) == 60
    assert sum(counts.changed for counts in done) == 40
    assert replays(live_queue, ids) == [1] * 60


@pytest.mark.parametrize("verb", ["pause", "abort"])
def test_nothing_is_acted_on_after_a_pause_or_an_abort_has_answered(
    live_queue: LiveQueue, runner: Runner, verb: str
) -> None:
    ids = bring(live_queue, JobState.DEAD, 30)
    ready = runner.start(runner.collect(runner.create("retry", queue=live_queue.name)))
    runner.act(ready, limit=10)
    work = runner.work(ready)

    answered = live_queue.run(getattr(actions, f"{verb}_operation")(ready.id, user="ada"))
    word, taken = live_queue.run(act_on_jobs(work, live_queue.name, term=runner.term, limit=10))

    assert (word, taken) == ("halted", 0)
    assert (answered.counts.done, answered.counts.total) == (10, 30)
    assert sum(replays(live_queue, ids)) == 10
    if verb == "pause":
        runner.start(ready)
        assert runner.finish(ready).counts().done == 30
        assert replays(live_queue, ids) == [1] * 30


def test_retried_jobs_are_queued_in_the_order_they_died(live_queue: LiveQueue, runner: Runner) -> None:
    ids = bring(live_queue, JobState.DEAD, 5)
    for at, job_id in enumerate(reversed(ids)):
        live_queue.age("dead", [job_id], by_ms=10_000 - at)
        live_queue.raw.hset(
            live_queue.record_key(job_id), "finished_at", int(live_queue.raw.zscore(live_queue.key("dead"), job_id))
        )

    runner.do("retry", queue=live_queue.name)

    assert live_queue.ready() == ids[::-1]
    assert live_queue.take_wake_token()


def test_a_new_runner_reads_the_progress_but_not_the_jobs(live_queue: LiveQueue, runner: Runner) -> None:
    bring(live_queue, JobState.DEAD, 6)
    made = runner.create("retry", queue=live_queue.name)
    runner.collect(made)
    live_queue.raw.config_resetstat()

    part, rows = live_queue.run(read_progress_call(live_queue.name, made.id))

    assert (part.found, rows) == (6, [])
    assert "cmdstat_lrange" not in live_queue.raw.info("commandstats")  # of a million jobs it would take a second
    assert len(live_queue.run(read_progress_call(live_queue.name, made.id, sample=4))[1]) == 4


def test_outcomes_of_replayed_jobs_are_counted_once(live_queue: LiveQueue, runner: Runner) -> None:
    bring(live_queue, JobState.DEAD, 6)
    made = runner.create("retry", queue=live_queue.name)
    runner.collect(made)
    runner.start(made)
    work = runner.work(made)
    live_queue.run(act_call(live_queue.name, made.id, "retry", term=runner.term, run=1, at=0, limit=6, watch=5))
    work.by_queue[live_queue.name] = live_queue.run(read_progress_call(live_queue.name, made.id))[0]

    well, dead, failing, stopped, _unwatched, _waits = [*live_queue.claim(5), None]
    details: dict[str, Any] = {"error_kind": "Broken"}
    for _ in range(2):
        live_queue.run(count_outcomes(work))
    assert (work.counts().completed, work.counts().failed_again) == (0, 0)
    live_queue.settle(well, Outcome.COMPLETE)
    live_queue.settle(dead, Outcome.FAIL, **details, permanent="again")
    live_queue.settle(failing, Outcome.FAIL, **details, delay_ms=600_000)
    live_queue.settle(stopped, Outcome.CANCELLED)
    for _ in range(2):
        live_queue.run(replies_lost(count_outcomes(work)))

    assert (work.counts().completed, work.counts().failed_again) == (1, 2)
    assert live_queue.raw.zcard(live_queue.key(f"bulk:{made.id}:watched")) == 1


def test_a_new_failure_counts_although_a_step_has_reset_the_earlier_ones(live_queue: LiveQueue, runner: Runner) -> None:
    live_queue.settle(start(live_queue), Outcome.FAIL, error_kind="Broken", delay_ms=600_000)
    work = runner.do("promote", queue=live_queue.name, stop_at=0.5)
    job = live_queue.claim_one()
    save(live_queue, job, "charge")
    live_queue.run(count_outcomes(work))
    assert work.counts().failed_again == 0

    live_queue.settle(job, Outcome.FAIL, error_kind="Broken", delay_ms=600_000)
    live_queue.run(count_outcomes(work))

    assert work.counts().failed_again == 1


def test_an_ended_operation_leaves_no_keys_in_the_queue(live_queue: LiveQueue, runner: Runner) -> None:
    bring(live_queue, JobState.DEAD, 3)
    work = runner.do("retry", queue=live_queue.name)
    assert live_queue.raw.keys("lf:{line}:bulk*")

    live_queue.run(drop_progress(work))

    assert live_queue.raw.keys("lf:{line}:bulk*") == []
