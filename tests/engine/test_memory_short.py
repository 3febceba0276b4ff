"""What a queue drops while Redis is short of memory, and what it never drops."""

from dataclasses import replace
from itertools import pairwise

import pytest
from structlog.testing import capture_logs

from leaseforge import Client, Steps, Worker, task
from leaseforge.core.queries.jobs import get_job_log
from leaseforge.core.transitions.actions.jobs import cancel_job, delete_job, retry_job
from leaseforge.core.transitions.actions.journal_setting import enable_journal
from leaseforge.core.transitions.actions.queues import configure_queue
from leaseforge.core.transitions.claim.leases import progress_call
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.core.transitions.outbox.follow_ups import forward_follow_ups
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.core.transitions.steps.calls import signal_job
from leaseforge.core.transitions.sweep.trimming import NOTHING_DROPPED, trim_all
from leaseforge.features.journal.changes import read_changes, trim_changes
from leaseforge.model.errors import StoreFull
from leaseforge.model.states import JobState, ResultCode
from leaseforge.model.validation import new_job
from tests.engine.core.transitions.sweep.test_trim import ended
from tests.engine.test_memory_full import full_server  # noqa: F401
from tests.support.audit import differences
from tests.support.live_queue import LiveQueue, settlement, trim_call
from tests.support.memory import (
    DROPPED,
    ERROR,
    MESSAGE,
    TRACEBACK,
    complete,
    fail,
    fill_to,
    sweep_all,
    write_log,
)
from tests.support.steps import finish_part, load, save, stage, start, start_children, steps_of

pytestmark = pytest.mark.slow

DAY_MS = 86_400_000
LINES = ["x" * 1000] * 5


@pytest.fixture
def queue(full_server):  # noqa: F811
    with LiveQueue(full_server.clean_database()) as queue:
        yield queue
        queue.raw.config_set("maxmemory", 0)
        queue.audit()
        queue.raw.execute_command("FLUSHALL", "SYNC")


def log_of(queue, job_id):
    return [line.text for line in queue.run(get_job_log(queue.name, job_id))]


def assert_sweeps_drop_nothing(queue):
    before = queue.snapshot()
    sweep_all(queue)
    assert differences(replace(before, meta={}), replace(queue.snapshot(), meta={})) == []


def stored(queue, state):
    return {job_id.decode() for job_id in queue.raw.zrange(queue.key(state), 0, -1)}


def test_nothing_is_dropped_below_70_percent(queue):
    fail(queue, 50, times=10, lines=LINES)
    fill_to(queue, 0.68)

    assert_sweeps_drop_nothing(queue)


def test_result_stays_for_ten_minutes_while_later_jobs_without_one_go(queue):
    reports, letters = ended(queue, 3), ended(queue, 5, result=b"")
    for place, job_id in enumerate([*reports, *letters]):
        queue.age("completed", [job_id], 590_000 - 1000 * place)

    calls = [queue.run(trim_call(queue.name, limit=2, keep=1)) for _ in range(5)]

    assert calls == [(0, True), (1, True), (2, True), (1, False), (0, False)]
    assert queue.snapshot().job_ids("completed") == [*reports, letters[-1]]
    queue.age("completed", reports[:2], 610_000)
    assert queue.run(trim_call(queue.name, keep=1)) == (2, False)


@pytest.mark.parametrize(("own", "kept"), [({}, 10), ({"keep": 2}, 2), ({"keep_ms": 60_000}, 0)])
def test_results_stay_up_to_ten_times_the_count_unless_the_queue_has_its_own_limit(queue, own, kept):
    queue.age("completed", ended(queue, 12), 120_000)
    if own:
        queue.run(configure_queue(queue.name, own))

    queue.run(trim_call(queue.name, keep=1))

    assert len(queue.snapshot().job_ids("completed")) == kept


@pytest.mark.parametrize("cause", ["much used", "INFO refused"])
def test_results_beyond_the_count_go_if_redis_has_no_known_limit_and_may_be_full(queue, cause):
    queue.age("completed", ended(queue, 3), 120_000)
    if cause == "much used":
        queue.raw.setrange("ballast", 2**27, b"x")
    else:
        queue.raw.acl_setuser("default", enabled=True, commands=["-info"])

    try:
        assert queue.run(trim_call(queue.name, keep=1)) == (2, False)
    finally:
        queue.raw.acl_setuser("default", enabled=True, commands=["+info"])


@pytest.mark.parametrize(("share", "removed"), [(0.45, 0), (0.55, 2)])
def test_results_beyond_the_count_stay_only_below_50_percent(queue, share, removed):
    ids = queue.add_many(3)
    queue.exchange(0, [settlement(job, Outcome.COMPLETE, result=b"42") for job in queue.claim(3)])
    queue.age("completed", ids, 120_000)
    fill_to(queue, share)

    assert queue.run(trim_call(queue.name, keep=1)) == (removed, False)


def test_earlier_attempts_go_first_and_only_until_70_percent(queue):
    ids = fail(queue, 100, times=10, lines=["charging"])
    fill_to(queue, 0.73)

    sweep_all(queue)

    jobs = [queue.job(job_id) for job_id in ids]
    assert {(job.has_dropped_details, tuple(each.number for each in job.history)) for job in jobs} == {
        (True, (1, 10)),
        (False, tuple(range(1, 11))),
    }
    assert {(job.history[-1].traceback, len(log_of(queue, job.id))) for job in jobs} == {(TRACEBACK, 10)}
    memory = queue.raw.info("memory")
    assert 0.67 < memory["used_memory"] / memory["maxmemory"] < 0.71


def test_logs_go_before_tracebacks(queue):
    ids = fail(queue, 200, times=1, lines=LINES * 4)
    fill_to(queue, 0.72)

    sweep_all(queue)

    assert {len(log_of(queue, job_id)) for job_id in ids} == {0, 20}
    assert {queue.job(job_id).history[-1].traceback for job_id in ids} == {TRACEBACK}


@pytest.mark.parametrize("state", ["dead", "retrying", "ready"])
def test_a_job_loses_nothing_but_its_details(queue, state):
    ids = fail(queue, 60, times=3, dies=state == "dead", lines=LINES)
    if state == "ready":
        queue.make_due(*ids)
        queue.sweep()
    before = [queue.job(job_id) for job_id in ids]
    fill_to(queue, 1.1)

    sweep_all(queue)

    after = [queue.job(job_id) for job_id in ids]
    assert [replace(job, history=(), has_dropped_details=False) for job in after] == [
        replace(job, history=()) for job in before
    ]
    assert [job.history[0].started_at for job in after] == [job.history[0].started_at for job in before]
    assert {job.history[-1].traceback for job in after} == {TRACEBACK, DROPPED}


def test_the_ten_newest_dead_jobs_of_each_error_group_keep_their_traceback(queue):
    groups = [fail(queue, 100, times=1, frame=f"shop:{name}:1") for name in ("charge", "refund")]
    fill_to(queue, 1.1)

    sweep_all(queue)

    for ids in groups:
        assert {queue.job(job_id).history[-1].traceback for job_id in sorted(ids)[-10:]} == {TRACEBACK}
    assert queue.count("details_dropped") > 150


def test_a_quiet_queue_keeps_everything(queue):
    fail(queue, 1, times=10, lines=LINES)
    complete(queue, 2)
    fill_to(queue, 0.96)

    assert_sweeps_drop_nothing(queue)


def test_attempts_stay_if_programs_read_them(queue):
    def end(outcome, **details):
        queue.make_due(job_id)
        queue.settle(queue.claim_one(), outcome, **details)

    [job_id] = fail(queue, 1, times=2, dies=False)
    end(Outcome.FAIL, **ERROR, timed_out=True, abandoned=True)
    queue.make_due(job_id)
    finish_part(queue, queue.claim_one())
    queue.expire(queue.claim_one().id)
    queue.sweep()
    end(Outcome.FAIL, **ERROR, timed_out=True)
    end(Outcome.FAIL, **ERROR)
    end(Outcome.RELEASE)
    fill_to(queue, 0.99)
    end(Outcome.SNOOZE, error_kind="Retry")

    job = queue.job(job_id)
    assert [(each.number, each.outcome, each.abandoned) for each in job.history] == [
        (1, "failed", False),
        (3, "timeout", True),
        (4, "continued", False),
        (5, "lost", False),
        (7, "failed", False),
        (9, "snoozed", False),
    ]
    assert job.error.message == MESSAGE


def test_damaged_details_do_not_stop_the_sweep(queue):
    ids = fail(queue, 50, times=3, lines=LINES)
    queue.raw.set(queue.record_key(ids[0], ":log"), "other")
    queue.raw.rpush(queue.record_key(ids[1], ":history"), b"\xc1", b"\x01")
    fill_to(queue, 1.1)

    sweep_all(queue)

    assert queue.size(JobState.DEAD) == 50
    assert queue.count("details_dropped") > 80


@pytest.mark.parametrize(("share", "is_whole"), [(0.97, True), (0.99, False), (1.01, False)])
def test_above_98_percent_a_failing_job_stores_no_details(queue, share, is_whole):
    [job_id] = fail(queue, 1, times=2, dies=False)
    queue.make_due(job_id)
    claim = queue.claim_one()
    fill_to(queue, share)

    assert write_log(queue, claim, "charging") is ResultCode.OK
    queue.settle(claim, Outcome.FAIL, **ERROR)

    job = queue.job(job_id)
    assert (job.failures, job.error.message, job.has_dropped_details) == (3, MESSAGE, not is_whole)
    assert [each.traceback for each in job.history] == ([TRACEBACK] * 3 if is_whole else ["", DROPPED])
    assert log_of(queue, job_id) == (["charging"] if is_whole else [])


def test_above_98_percent_a_job_that_dies_replaces_the_oldest_example(queue):
    ids = queue.add_many(15)
    fill_to(queue, 0.99)

    for job_id in ids:
        queue.kill(job_id, **ERROR)

    oldest_first = [job_id.decode() for job_id in queue.raw.zrange(queue.key("dead"), 0, -1)]
    assert [queue.job(job_id).history[-1].traceback for job_id in oldest_first] == [DROPPED] * 5 + [TRACEBACK] * 10


@pytest.mark.parametrize(("share", "loses_jobs"), [(0.94, False), (0.97, True)])
def test_above_95_percent_the_oldest_completed_jobs_go(queue, share, loses_jobs):
    ids = complete(queue, 100)
    fill_to(queue, share)

    sweep_all(queue)

    removed = queue.count("trimmed_early")
    assert 20 < removed < 70 if loses_jobs else removed == 0
    assert stored(queue, "completed") == set(ids[removed:])


@pytest.mark.parametrize("reason", ["keep", "keep_ms", "keep_result", "recent", "dead", "cancelled"])
def test_other_ended_jobs_never_go_early(queue, reason):
    if reason in ("dead", "cancelled"):
        ids = [queue.add(payload=b"1" * 20_000) for _ in range(20)]
        for claim in queue.claim(20):
            queue.settle(claim, Outcome.FAIL if reason == "dead" else Outcome.CANCELLED, permanent="told_so")
        queue.age(reason, ids, 60_000)
    else:
        ids = complete(queue, 20, keep_result_ms=DAY_MS if reason == "keep_result" else 0)
    if reason in ("keep", "keep_ms"):
        queue.run(configure_queue(queue.name, {reason: DAY_MS if reason == "keep_ms" else 500}))
    if reason == "recent":
        queue.age("completed", ids, -60_000)
    fill_to(queue, 1.1)

    assert_sweeps_drop_nothing(queue)


@pytest.mark.parametrize("end_together", [False, True])
def test_promised_results_stay_listed_among_jobs_that_go(queue, end_together):
    promised, others = complete(queue, 30, keep_result_ms=DAY_MS), complete(queue, 50)
    if end_together:
        queue.age("completed", promised, 900_000)
    fill_to(queue, 1.1)

    while queue.sweep(trim_limit=7).full:
        pass

    assert set(promised) <= stored(queue, "completed") <= {*promised, *others[-3:]}
    assert queue.size(JobState.COMPLETED) + queue.count("trimmed_early") == 80
    assert queue.job(promised[0]).result == b"1"


def test_a_job_that_was_passed_over_goes_when_its_promise_ends(queue):
    promised, others = complete(queue, 30, keep_result_ms=DAY_MS), complete(queue, 60)
    queue.age("completed", promised, 900_000)
    later = others[-5:]
    queue.age("completed", later, -60_000)
    fill_to(queue, 0.98)
    sweep_all(queue)
    queue.raw.setrange("more ballast", 800_000, b"x")
    for job_id in promised:
        queue.raw.hset(queue.record_key(job_id), "keep_until", queue.now_ms() - 1)

    for job_id in later:  # as in a busy queue, each sweep finds a newer job
        queue.age("completed", [job_id], 60_000)
        queue.sweep()

    assert len(stored(queue, "completed") & set(promised)) < 30


def count_reads(queue):
    """Sweeps once. Returns how many histories and logs Redis has read."""
    before = queue.raw.info("commandstats").get("cmdstat_lrange", {"calls": 0})["calls"]
    queue.sweep()
    return queue.raw.info("commandstats")["cmdstat_lrange"]["calls"] - before


@pytest.mark.parametrize("other_bytes", [0, 200_000_000], ids=["beyond the allowance", "within it"])
def test_a_search_reads_only_a_few_large_histories(queue, other_bytes):
    fail(queue, 60, times=10)
    queue.raw.setrange("other", other_bytes, b"x")
    fill_to(queue, 0.75)

    assert 0 < count_reads(queue) < 30
    sweep_all(queue)
    assert (queue.count("details_dropped") > 0) is (other_bytes == 0)


@pytest.mark.parametrize(
    ("share", "after_ms", "waits"), [(0.75, 2000, True), (0.75, 10_000, False), (0.96, 1000, False)]
)
def test_after_a_search_in_vain_the_next_one_waits(queue, share, after_ms, waits):
    fail(queue, 1, times=2)
    fill_to(queue, share)
    queue.sweep()
    _, free = queue.raw.hget(queue.key("meta"), "no_room").split()

    queue.raw.hset(queue.key("meta"), "no_room", b"%d %s" % (queue.now_ms() - after_ms, free))

    assert (count_reads(queue) == 0) is waits


def test_a_sweep_reads_only_a_few_histories_of_jobs_that_leave_the_lists(queue):
    ids = fail(queue, 60, times=10, dies=False)
    queue.make_due(*ids)
    queue.exchange(0, [settlement(claim, Outcome.COMPLETE, keep_result_ms=DAY_MS) for claim in queue.claim(60)])
    queue.age("completed", ids, 2 * DAY_MS)
    fill_to(queue, 0.75)

    assert count_reads(queue) < 30
    sweep_all(queue)
    assert stored(queue, "completed") == set()
    assert {queue.job(job_id).state for job_id in ids} == {JobState.COMPLETED}


def test_a_job_that_only_its_result_keeps_loses_its_log_when_it_leaves_the_lists(queue):
    first = start(queue)
    write_log(queue, first, *LINES * 10)
    queue.settle(first, Outcome.COMPLETE, result=b"1", keep_result_ms=DAY_MS)
    queue.age("completed", [first.id], 900_000)
    complete(queue, 50)
    fill_to(queue, 0.9)

    queue.run(trim_call(queue.name, keep=50))

    assert (queue.job(first.id).result, log_of(queue, first.id)) == (b"1", [])


def test_completed_jobs_wait_for_the_journal(queue):
    queue.run(enable_journal(max_entries=1000, when_full="refuse"))
    ids = complete(queue, 50)
    fill_to(queue, 1.1)
    sweep_all(queue)
    assert stored(queue, "completed") == set(ids)

    queue.run(trim_changes(queue.name, queue.run(read_changes(queue.name, "")).cursor))
    queue.raw.config_set("maxmemory", 0)
    queue.age("completed", ids[:1], -1)
    fill_to(queue, 1.1)
    while queue.sweep(recent_ms=-60_000).full:
        pass

    assert ids[0] in stored(queue, "completed")
    assert queue.count("trimmed_early") > 40


@pytest.mark.parametrize("request_", ["enqueue", "signal"])
def test_a_refused_request_makes_room_and_is_repeated(queue, request_):
    complete(queue, 150)
    running = start(queue)
    fill_to(queue, 1.01)

    if request_ == "enqueue":
        assert queue.state(queue.add()) is JobState.READY
    else:
        assert queue.run(signal_job(running.id, "paid", b"1")) is ResultCode.OK


def enqueue_5_mb(queue, name):
    return queue.run(enqueue_jobs([new_job("work", b"1" * 10_000, queue=name) for _ in range(500)]))


@pytest.mark.parametrize("name", ["line", "other"])
def test_completed_jobs_make_room_for_a_large_call(queue, name):
    ids = complete(queue, 200) + complete(queue, 200)
    fill_to(queue, 0.94)

    assert len(enqueue_5_mb(queue, name)) == 500
    assert len(ids) / 5 < len(stored(queue, "completed")) < len(ids)


def test_no_job_goes_for_a_call_that_cannot_fit(queue):
    ids = complete(queue, 100) + complete(queue, 150, keep_result_ms=DAY_MS)
    fill_to(queue, 0.94)

    with pytest.raises(StoreFull):
        enqueue_5_mb(queue, queue.name)

    assert stored(queue, "completed") == set(ids)


def test_a_call_that_cannot_fit_leaves_a_quiet_queue_its_allowance(queue):
    ids = complete(queue, 2)
    fill_to(queue, 0.96)

    with pytest.raises(StoreFull):
        enqueue_5_mb(queue, "other")

    assert stored(queue, "completed") == set(ids)


def test_the_error_of_a_full_redis_says_what_uses_the_memory(queue):
    queue.add()
    fill_to(queue, 1.01)

    with pytest.raises(StoreFull, match=r"completed jobs use its memory.*keep_result"):
        queue.add()


def test_the_sweep_reports_what_was_dropped_once_a_minute(queue):
    complete(queue, 100)
    fill_to(queue, 0.96)
    first = [queue.sweep().dropped for _ in range(5)]
    reported = sum(dropped.completed for dropped in first)
    fill_to(queue, 0.97)
    sweep_all(queue)

    assert reported > 0
    assert queue.sweep().dropped == NOTHING_DROPPED
    queue.raw.config_set("maxmemory", 0)
    queue.raw.hincrby(queue.key("meta"), "dropped_reported_at", -60_000)
    assert queue.sweep().dropped == (0, queue.count("trimmed_early") - reported)


def test_a_server_trims_queues_without_workers_but_keeps_their_dead_jobs(queue):
    dead = fail(queue, 2, times=1)
    old, new = complete(queue, 2)
    deleted = queue.add()
    queue.run(delete_job(deleted))
    for state, ids in {"dead": dead, "completed": [old], "deleted": [deleted]}.items():
        queue.age(state, ids, 100 * DAY_MS)
    with LiveQueue(queue.url, "damaged") as damaged:
        damaged.add()
        damaged.raw.set(damaged.key("completed"), "other")

    assert not queue.run(trim_all())
    assert [stored(queue, state) for state in ("dead", "completed", "deleted")] == [set(dead), {new}, set()]

    queue.run(configure_queue(queue.name, {"dead_keep": 1}))
    queue.run(trim_all())
    assert queue.size(JobState.DEAD) == 1


def test_a_server_logs_what_a_queue_has_dropped(queue):
    complete(queue, 100)
    fill_to(queue, 0.97)

    with capture_logs() as logs:
        queue.run(trim_all())

    assert [(line["event"], line["queue"], line["completed_removed"]) for line in logs] == [
        ("memory_short", queue.name, queue.count("trimmed_early"))
    ]


def test_the_note_of_a_refused_follow_up_stays(queue):
    parent = start(queue)
    write_log(queue, parent, *LINES * 30)
    refused = replace(new_job("other"), queue="no such name")
    queue.settle(parent, Outcome.COMPLETE, follow_ups=(refused,))
    queue.run(forward_follow_ups(queue.name))
    fill_to(queue, 1.01)

    sweep_all(queue)

    assert [line.partition(":")[0] for line in log_of(queue, parent.id)] == [f"follow-up {refused.id} refused"]


def test_the_values_that_celery_reads_are_stored_and_its_exception_stays(queue):
    job = start(queue)
    fill_to(queue, 1.01)

    queue.run(progress_call(queue.name, job.id, job.token, task_state=b"1", error_args=b"2"))
    assert queue.job(job.id).task_state == b"1"

    queue.settle(job, Outcome.FAIL, **ERROR, max_attempts=1)
    sweep_all(queue)
    assert queue.job(job.id).error_args == b"2"


LARGE = b"1" * 300_000


def test_large_values_and_maps_are_refused_above_70_percent(queue):
    job = start(queue)
    fill_to(queue, 0.8)

    assert save(queue, job, "large", LARGE) is ResultCode.FULL
    assert save(queue, job, "small") is ResultCode.OK
    assert stage(queue, job, queue, 5).pages is ResultCode.FULL
    with pytest.raises(StoreFull, match="no room"):
        queue.run(signal_job(job.id, "paid", LARGE))
    queue.settle(job, Outcome.COMPLETE, result=LARGE)

    dead = queue.job(job.id)
    assert (dead.state, dead.reason, "no room" in dead.error.message) == ("dead", "result_too_large", True)
    assert list(steps_of(queue, job.id)) == ["small"]


@pytest.mark.parametrize(("share", "state"), [(0.75, "completed"), (0.85, "dead")])
def test_large_workflow_can_complete_up_to_80_percent(queue, share, state):
    job = start(queue)
    assert save(queue, job, "large", LARGE) is ResultCode.OK
    fill_to(queue, share)

    queue.settle(job, Outcome.COMPLETE, result=LARGE)

    assert queue.job(job.id).state == state


@pytest.mark.parametrize(("share", "cause"), [(0.75, "step"), (0.55, "sweep")])
def test_oldest_completed_job_with_a_large_value_goes_first(queue, share, cause):
    small, oldest, newer, job = (start(queue) for _ in range(4))
    for hours, (claim, result) in enumerate([(newer, LARGE), (oldest, LARGE), (small, b"1")], 1):
        queue.settle(claim, Outcome.COMPLETE, result=result)
        queue.raw.zadd(queue.key("index:large"), {claim.id: queue.now_ms() - hours * 3_600_000}, xx=True)
    queue.raw.hset(queue.record_key(oldest.id), "result_size", 10**9)  # so that it frees enough
    fill_to(queue, share)

    if cause == "step":
        assert save(queue, job, "large", LARGE) is ResultCode.OK
    else:
        queue.sweep()

    assert stored(queue, "completed") == {small.id, newer.id}


def complete_children(queue, results, *, there=None, step_result=LARGE, **details):
    """Completes a child with each result, a minute ago. Returns the ids of the parent and of the children."""
    parent, there = start(queue), there or queue
    save(queue, parent, "download", step_result)
    ids = start_children(queue, parent, [there.name] * len(results))
    queue.run(forward_follow_ups(queue.name))
    claims = {claim.id: claim for claim in there.claim(len(ids))}
    for child, result in zip(ids, results, strict=True):
        there.settle(claims[child], Outcome.COMPLETE, result=result, **details)
    there.run(forward_follow_ups(there.name))
    there.age("completed", ids, 60_000)
    return parent.id, ids


@pytest.mark.parametrize(("share", "is_removed"), [(0.45, False), (0.65, True)])
def test_completed_children_leave_room_for_the_next_workflow(queue, share, is_removed):
    others = complete(queue, 2)
    results = [b"1"] * 150 + [b"2" * 5000] * 10
    parent, children = complete_children(queue, results)
    fill_to(queue, share)

    sweep_all(queue)

    assert stored(queue, "completed") == {*others, *(children[:150] if is_removed else children)}
    assert [child.result for child in steps_of(queue, parent)["map"].children] == results


@pytest.mark.parametrize("name", ["line", "parts"])
@pytest.mark.parametrize("is_large", [False, True])
def test_completed_children_go_early_only_for_large_workflows(queue, name, is_large):
    with LiveQueue(queue.url, name) as there:
        there = queue if name == queue.name else there
        _, children = complete_children(queue, [b"2" * 5000], there=there, step_result=LARGE if is_large else b"1")
        fill_to(there, 0.65)

        sweep_all(there)

        assert stored(there, "completed") == (set() if is_large else set(children))


def test_completed_children_of_a_large_map_go_early(queue):
    parent = start(queue)
    with LiveQueue(queue.url, "parts") as there:
        queue.settle(parent, Outcome.SUSPEND, wait=stage(queue, parent, there, 1))
        while queue.run(forward_follow_ups(queue.name)).left:
            pass
        child = there.claim_one()
        there.settle(child, Outcome.COMPLETE, result=b"2" * 5000)
        there.run(forward_follow_ups(there.name))
        there.age("completed", [child.id], 60_000)
        fill_to(there, 0.65)

        sweep_all(there)

        assert stored(there, "completed") == set()


def test_completed_children_go_early_if_only_their_results_make_the_parent_large(queue):
    with LiveQueue(queue.url, "parts") as there:
        complete_children(queue, [b"2" * 250_000] * 17, there=there, step_result=b"1")
        while there.run(forward_follow_ups(there.name)).left:
            pass
        fill_to(there, 0.65)

        sweep_all(there)

        assert stored(there, "completed") == set()


@pytest.mark.parametrize("reason", ["keep_result", "keep_for", "recent", "journal"])
def test_completed_children_stay_for_the_same_reasons_as_other_jobs(queue, reason):
    if reason == "journal":
        queue.run(enable_journal(max_entries=1_000_000, when_full="refuse"))
    _, children = complete_children(queue, [b"2" * 5000], keep_result_ms=DAY_MS if reason == "keep_result" else 0)
    if reason == "keep_for":
        queue.run(configure_queue(queue.name, {"keep_ms": DAY_MS}))
    if reason == "recent":
        queue.age("completed", children, -60_000)
    fill_to(queue, 0.65)

    sweep_all(queue)

    assert stored(queue, "completed") == set(children)


def test_retry_gets_the_results_that_a_parent_had_no_room_for(queue):
    parent = start(queue)
    assert save(queue, parent, "large", b"1" * 2**22) is ResultCode.OK
    start_children(queue, parent, [queue.name] * 2)
    children = queue.claim(2)
    fill_to(queue, 0.9)
    for child in children:
        queue.settle(child, Outcome.COMPLETE, result=b"2" * 5000)
    assert [child.state for child in steps_of(queue, parent.id)["map"].children] == ["refused", "cancelled"]

    queue.settle(queue.claim_one(), Outcome.FAIL, **ERROR | {"permanent": "step_failed"})
    queue.run(retry_job(parent.id, action_id="retry"))

    assert [child.result for child in load(queue, queue.claim_one()).earlier_children["map"]] == [b"2" * 5000] * 2


@pytest.mark.parametrize(("is_other_open", "state"), [(True, "retrying"), (False, "dead")])
def test_map_waits_for_the_room_of_another_without_using_an_attempt(queue, is_other_open, state):
    @task(queue=queue.name, max_attempts=1)
    def work() -> None:
        Steps().map("parts", [new_job("part", queue="elsewhere") for _ in range(201)])

    with Client(queue.url) as client:
        first = client.enqueue(work.job())
        Worker([work], redis_url=queue.url).run_until_idle()
        last_id = queue.raw.hget(queue.key("meta"), "last_map").split()[0].decode()
        queue.raw.hset(queue.key("meta"), "last_map", f"{last_id} {queue.now_ms() - 3_600_000}")
        if not is_other_open:
            client.cancel(first)
        second = client.enqueue(work.job())
        fill_to(queue, 0.65)
        Worker([work], redis_url=queue.url).run_until_idle()

        assert client.job(second).state == state


def test_map_of_a_child_does_not_wait_for_the_room_of_its_parent(queue):
    parent = start(queue)
    queue.settle(parent, Outcome.SUSPEND, wait=stage(queue, parent, queue, 1))
    queue.run(forward_follow_ups(queue.name))
    child, other = queue.claim_one(), start(queue)
    fill_to(queue, 0.65)

    assert [stage(queue, job, queue, 5).pages for job in (other, child)] == [ResultCode.CONFLICT, ResultCode.FULL]


@pytest.mark.parametrize("between", [["line"], ["parts"], ["parts", "line"], ["parts", "parts"]])
def test_map_does_not_wait_for_the_room_of_an_ancestor_that_is_not_the_root(queue, between):
    start_children(queue, start(queue), [queue.name])
    ancestor = queue.claim_one()
    with LiveQueue(queue.url, "parts") as parts:
        queues = [parts if name == "parts" else queue for name in [*between, "line"]]
        queue.settle(ancestor, Outcome.SUSPEND, wait=stage(queue, ancestor, queues[0], 1))
        while queue.run(forward_follow_ups(queue.name)).left:
            pass
        for here, there in pairwise(queues):
            start_children(here, here.claim_one(), [there.name])
            here.run(forward_follow_ups(here.name))
        job = queue.claim_one()
        fill_to(queue, 0.65)

        assert stage(queue, job, queue, 5).pages is ResultCode.FULL


@pytest.mark.parametrize(("parents", "children"), [(1, 2), (2, 1)], ids=["sibling", "other family"])
@pytest.mark.parametrize("is_same_queue", [True, False])
def test_map_of_a_child_waits_for_the_room_of_another_child(queue, is_same_queue, parents, children):
    with LiveQueue(queue.url, "parts") as parts:
        there = queue if is_same_queue else parts
        for parent in [start(there) for _ in range(parents)]:
            start_children(there, parent, [queue.name] * children)
        there.run(forward_follow_ups(there.name))
    first, second = queue.claim(2)
    queue.settle(first, Outcome.SUSPEND, wait=stage(queue, first, queue, 1))
    fill_to(queue, 0.65)

    assert stage(queue, second, queue, 5).pages is ResultCode.CONFLICT


@pytest.mark.parametrize(("has_moved", "code"), [(True, ResultCode.CONFLICT), (False, ResultCode.FULL)])
def test_map_of_a_child_waits_only_for_a_map_that_has_moved_within_an_hour(queue, has_moved, code):
    for parent in [start(queue), start(queue)]:
        start_children(queue, parent, [queue.name])
    first, second = queue.claim(2)
    queue.settle(first, Outcome.SUSPEND, wait=stage(queue, first, queue, 2))
    queue.run(forward_follow_ups(queue.name))
    part, _ = queue.claim(2)
    outside = start(queue)
    fill_to(queue, 0.65)
    assert stage(queue, second, queue, 5).pages is ResultCode.CONFLICT

    progress = queue.raw.hget(queue.key("meta"), "map_progress").decode().rpartition(" ")[0]
    queue.raw.hset(queue.key("meta"), "map_progress", f"{progress} {queue.now_ms() - 3_600_000}")
    if has_moved:
        queue.settle(part, Outcome.COMPLETE)

    assert [stage(queue, job, queue, 5).pages for job in (second, outside)] == [code, ResultCode.CONFLICT]


@pytest.mark.parametrize(("second", "starts"), [("beside", False), ("after", True), ("later", True), ("inside", True)])
def test_open_map_holds_room_for_its_results(queue, second, starts):
    first = start(queue)
    with LiveQueue(queue.url) as there:
        queue.settle(first, Outcome.SUSPEND, wait=stage(queue, first, there, 5))
        if second == "after":
            queue.run(cancel_job(first.id, action_id="cancel"))
        if second == "later":
            queue.raw.zincrby(queue.key("index:maps"), -300_000, first.id)
        if second == "inside":
            start_children(queue, start(queue), [queue.name])
        else:
            queue.add()
        job = queue.claim_one()
        queue.raw.config_set("maxmemory", int((queue.raw.info("memory")["used_memory"] + 2**22) / 0.6))

        assert stage(queue, job, there, 5).pages == (1 if starts else ResultCode.CONFLICT)


def test_worker_retries_a_map_without_room_and_gives_up_a_step_without_room(queue):
    runs = []

    @task(queue=queue.name, retry_delay=3600)
    def work(is_map: bool) -> None:
        if is_map:
            Steps().map("parts", [work.job(False)] * 201)
        Steps().run("download", lambda: runs.append(1) or LARGE.decode())

    with Client(queue.url) as client:
        refs = client.enqueue_many([work.job(True), work.job(False)])
        fill_to(queue, 0.8)
        Worker([work], redis_url=queue.url).run_until_idle()
        with_map, with_step = map(client.job, refs)

    assert (with_map.state, "no room for the 201 jobs" in with_map.error.message) == ("retrying", True)
    assert (with_step.reason, "over 70 % full" in with_step.error.message, runs) == ("bad_step", True, [1])
