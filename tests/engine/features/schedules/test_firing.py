"""Schedules on a real Redis. Their scripts get the time from the test."""

import random
from collections.abc import Generator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from hashlib import sha1, sha256
from itertools import islice
from typing import Any, TypeVar

import pytest

from leaseforge import (
    BadInput,
    JobState,
    Schedule,
    ScheduleInCode,
    ScheduleInfo,
    ScheduleNotFound,
    StoreFull,
    named_job,
)
from leaseforge.core.transitions.actions.journal_setting import enable_journal
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.schedules import actions, calls
from leaseforge.features.schedules.calls import pack_definition
from leaseforge.features.schedules.firing import fire_due
from leaseforge.model.errors import JournalFull
from leaseforge.model.limits import MIN_JOURNAL_ENTRIES
from leaseforge.model.schedule import Missed, Overlap
from leaseforge.model.validation import new_job
from leaseforge.store.call import Call, Pipeline, Plan
from tests.engine.features.journal.test_changes import fill_stream
from tests.support.live_queue import LiveQueue

T = TypeVar("T")
NAME = "report"
HOUR = timedelta(hours=1)
START = datetime(2025, 1, 1, tzinfo=UTC)
HOURLY = Schedule("0 * * * *", overlap="allow")


class Timeline:
    """Runs plans for one schedule at the time `now`."""

    def __init__(self, live_queue: LiveQueue) -> None:
        self.line = live_queue
        self.now = START
        self.job = new_job("work", queue=live_queue.name)

    def send(self, step: object) -> Any:
        if isinstance(step, Pipeline):
            return [self.send(call) for call in step.calls]
        assert isinstance(step, Call)
        text = step.script.text.replace("redis.call('TIME')", "{ table.remove(ARGV), 0 }")
        script = replace(step.script, text=text, sha=sha1(text.encode(), usedforsecurity=False).hexdigest())
        return self.line.run(replace(step, script=script, rest=[*step.rest, int(self.now.timestamp())]))

    def steps(self, plan: Plan[T]) -> Generator[object, None, T]:
        """Yields each call before it sends it."""
        reply = None
        while True:
            try:
                step = plan.send(reply)
            except StopIteration as end:
                result: T = end.value
                return result
            yield step
            reply = self.send(step)

    def run(self, plan: Plan[Any]) -> Any:
        steps = self.steps(plan)
        try:
            while True:
                next(steps)
        except StopIteration as end:
            return end.value

    def save(self, when: Schedule = HOURLY) -> None:
        self.run(actions.save_schedule(NAME, self.job, when))

    def declare(self, when: Schedule = HOURLY, *, is_starting: bool = True) -> None:
        self.run(actions.declare_schedule(NAME, self.job, when, is_starting=is_starting))

    def fire(self, after: timedelta = HOUR, *, is_declared_here: bool = True) -> str:
        self.now += after
        return str(self.run(fire_due(self.line.name, NAME, is_declared_here=is_declared_here)))

    def info(self) -> ScheduleInfo:
        info: ScheduleInfo = self.run(actions.get_schedule(NAME))
        return info


@pytest.fixture
def timeline(live_queue: LiveQueue) -> Timeline:
    return Timeline(live_queue)


def race(timeline: Timeline, when: Schedule, draw: random.Random) -> None:
    """Seven workers fire, crash and repeat calls, in random order. An eighth starts with changed code and survives."""
    queue = timeline.line.name

    def deploy() -> Plan[None]:
        job = replace(timeline.job, priority=draw.randrange(100))
        yield from actions.declare_schedule(NAME, job, when, is_starting=True)
        yield from fire_due(queue, NAME, is_declared_here=True)

    survivor = timeline.steps(deploy())
    workers = [survivor, *(timeline.steps(fire_due(queue, NAME, is_declared_here=True)) for _ in range(7))]
    while workers:
        worker = draw.choice(workers)
        step = next(worker, None)
        if step is not None and draw.random() < 0.1:
            timeline.send(step)  # its reply is lost
        if step is None or (worker is not survivor and draw.random() < 0.2):
            workers.remove(worker)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 25))])
@pytest.mark.parametrize(
    ("cron", "day", "times_in_utc"),
    [
        ("30 2 * * *", "2026-03-29", "01:00"),
        ("30 2 * * *", "2026-10-25", "00:30"),
        ("*/30 * * * *", "2026-03-29", "00:30 01:00 01:30 02:00 02:30"),
        ("*/30 * * * *", "2026-10-25", "00:30 01:00 01:30 02:00 02:30"),
    ],
)
def test_each_due_time_gets_one_job_despite_crashes_deploys_and_clock_changes(
    timeline: Timeline, live_queue: LiveQueue, cron: str, day: str, times_in_utc: str, seed: int
) -> None:
    when, draw = Schedule(cron, timezone="Europe/Berlin", overlap="allow"), random.Random(seed)
    timeline.now = datetime.fromisoformat(f"{day}T00:00Z")
    timeline.declare(when)

    for _ in range(10):
        timeline.now += HOUR / 4
        race(timeline, when, draw)

    assert sorted(f"{live_queue.job(job).scheduled_at:%H:%M}" for job in live_queue.ready()) == times_in_utc.split()
    assert live_queue.count("enqueued") == len(timeline.info().runs) == len(live_queue.ready())


def test_worker_that_read_before_a_pause_fires_nothing(timeline: Timeline, live_queue: LiveQueue) -> None:
    timeline.save()
    timeline.now += HOUR
    worker = timeline.steps(fire_due(live_queue.name, NAME, is_declared_here=False))
    next(worker)
    next(worker)

    timeline.run(actions.pause_schedule(NAME))
    list(worker)

    assert (live_queue.ready(), timeline.info().is_paused) == ([], True)


@pytest.mark.parametrize(
    ("overlap", "outcome", "beside", "afterwards"),
    [
        ("skip", "overlap", 0, 0),
        ("queue", "enqueued", 0, 1),
        ("allow", "enqueued", 1, 0),
        ("replace", "enqueued", 1, 0),
    ],
)
def test_overlap_policy_applies_while_the_last_job_runs(
    timeline: Timeline, live_queue: LiveQueue, overlap: Overlap, outcome: str, beside: int, afterwards: int
) -> None:
    timeline.save(replace(HOURLY, overlap=overlap))
    timeline.fire()
    first = live_queue.claim_one()

    assert timeline.fire() == outcome
    assert len(live_queue.claim()) == beside
    assert bool(live_queue.field(first.id, "cancel_requested")) == (overlap == "replace")
    live_queue.settle(first, Outcome.COMPLETE)
    assert len(live_queue.claim()) == afterwards
    assert timeline.fire() == "enqueued"


@pytest.mark.parametrize(
    ("policy", "hours", "outcome", "missed"),
    [
        ("run_once", 5.5, "enqueued", 4),
        ("skip", 5.5, "missed", 4),
        ("skip", 5.01, "enqueued", 4),
        ("run_once", 9000, "enqueued", 1000),
    ],
)
def test_outage_leaves_one_run_for_the_latest_due_time(
    timeline: Timeline, live_queue: LiveQueue, policy: Missed, hours: float, outcome: str, missed: int
) -> None:
    timeline.save(replace(HOURLY, missed=policy))
    timeline.now += hours * HOUR
    assert timeline.info().late_by == round((hours - 1) * 3600)

    timeline.fire(0 * HOUR)

    [run] = timeline.info().runs
    assert (run.outcome, run.missed, run.due_at) == (outcome, missed, START + int(hours) * HOUR)
    assert live_queue.ready() == ([run.job_id] if outcome == "enqueued" else [])
    assert timeline.info().next_run_at == run.due_at + HOUR


def test_new_times_at_the_due_time_lose_no_run_and_old_workers_do_not_undo_them(timeline: Timeline) -> None:
    timeline.declare()
    timeline.now += HOUR

    timeline.declare(Schedule("0 9 * * *"))
    timeline.declare(is_starting=False)

    assert timeline.fire(0 * HOUR) == "enqueued"
    assert timeline.info().next_run_at == START + 9 * HOUR
    timeline.now += HOUR  # the deploy was rolled back
    timeline.declare(is_starting=False)
    assert timeline.info().when == HOURLY


def test_worker_fires_only_its_own_times_and_takes_over_when_the_other_version_is_gone(
    timeline: Timeline, live_queue: LiveQueue
) -> None:
    yearly = Schedule("0 0 1 6 *")
    timeline.declare(yearly)
    timeline.declare(Schedule(every=1))  # an old worker starts last, and stops

    timeline.now += timedelta(seconds=2)
    assert timeline.run(fire_due(live_queue.name, NAME, is_declared_here=True, own_times=yearly)) == "ignored"
    timeline.declare(yearly, is_starting=False)
    assert timeline.info().when.every == 1
    timeline.now += timedelta(seconds=10)
    timeline.declare(yearly, is_starting=False)

    assert (timeline.info().when, timeline.info().next_run_at) == (yearly, START.replace(month=6))


def declare_in(timeline: Timeline, queue: str, *, is_starting: bool = True) -> Plan[str]:
    return actions.declare_schedule(NAME, replace(timeline.job, queue=queue), HOURLY, is_starting=is_starting)


@pytest.mark.parametrize("crash_after", range(12))
def test_schedule_that_moves_to_another_queue_fires_once(
    timeline: Timeline, live_queue: LiveQueue, crash_after: int
) -> None:
    timeline.declare()
    timeline.now += HOUR
    list(islice(timeline.steps(declare_in(timeline, "new")), crash_after))
    timeline.fire(0 * HOUR)

    timeline.run(declare_in(timeline, "new"))
    assert timeline.run(declare_in(timeline, live_queue.name, is_starting=False)) == "new"
    timeline.fire(0 * HOUR)
    timeline.run(fire_due("new", NAME, is_declared_here=True))

    assert len(live_queue.ready()) + live_queue.raw.zcard("lf:{new}:ready") == 1
    page = timeline.run(actions.list_schedules())
    assert ([(info.queue, info.next_run_at) for info in page.schedules], page.total) == ([("new", START + 2 * HOUR)], 1)


@pytest.mark.parametrize("until", [None, START + 3 * HOUR])
def test_pause_moves_with_its_schedule_and_back(
    timeline: Timeline, live_queue: LiveQueue, until: datetime | None
) -> None:
    timeline.declare()
    start = timeline.run(actions.pause_schedule(NAME, user="ada", reason="Audit")).paused_at
    timeline.run(actions.pause_schedule(NAME, until=until, user="bob"))

    for queue in ("new", live_queue.name):
        timeline.run(declare_in(timeline, queue))
        info = timeline.info()
        assert (info.queue, info.is_paused, info.paused_until) == (queue, True, until)
        assert (info.paused_by, info.pause_reason, info.paused_at) == ("ada", "Audit", start)
    assert live_queue.raw.pttl(live_queue.key(f"schedule:{NAME}")) == -1


def test_schedules_that_exist_in_two_queues_both_stay(timeline: Timeline, live_queue: LiveQueue) -> None:
    timeline.run(actions.save_schedule(NAME, replace(timeline.job, queue="other"), HOURLY))

    for queue in (live_queue.name, "other", live_queue.name):
        timeline.run(declare_in(timeline, queue))

    assert timeline.run(actions.list_schedules()).total == 2


def test_schedule_from_code_ends_only_with_its_code(timeline: Timeline) -> None:
    timeline.declare()
    for change in (actions.delete_schedule(NAME), actions.save_schedule(NAME, timeline.job, HOURLY)):
        with pytest.raises(ScheduleInCode):
            timeline.run(change)

    assert timeline.fire(is_declared_here=False) == "ignored"
    assert not timeline.info().is_declared
    timeline.fire(timedelta(days=7), is_declared_here=False)
    with pytest.raises(ScheduleNotFound):
        timeline.info()


@pytest.mark.parametrize("until", [None, START + 3.25 * HOUR])
def test_pause_survives_a_deploy_and_run_now_and_makes_up_for_nothing(
    timeline: Timeline, until: datetime | None
) -> None:
    timeline.declare()
    timeline.run(actions.pause_schedule(NAME, until=until))
    timeline.declare(replace(HOURLY, cron="30 * * * *"))
    timeline.run(actions.run_schedule(NAME))

    assert timeline.fire(3 * HOUR) == "conflict"
    assert timeline.info().is_paused
    if until is None:
        timeline.run(actions.resume_schedule(NAME))
    timeline.fire(HOUR / 2)

    assert [(run.is_manual, run.missed) for run in timeline.info().runs] == [(False, 0), (True, 0)]
    assert not timeline.info().is_paused


def test_skipped_run_stays_skipped_after_a_deploy(timeline: Timeline) -> None:
    timeline.declare()
    timeline.run(actions.skip_next_run(NAME))
    timeline.declare(replace(HOURLY, overlap="skip"))

    assert [timeline.fire(), timeline.fire()] == ["conflict", "enqueued"]


@pytest.mark.parametrize("detour", ["pause", "pause with an end", "edit", "deploy", "stored as due"])
def test_skipped_run_does_not_come_back(timeline, detour):
    define = timeline.declare if detour == "deploy" else timeline.save
    define()
    timeline.run(actions.skip_next_run(NAME))

    if detour == "pause":
        timeline.run(actions.pause_schedule(NAME))
        timeline.run(actions.resume_schedule(NAME))
    elif detour == "pause with an end":
        timeline.run(actions.pause_schedule(NAME, until=START + HOUR / 2))
    elif detour == "stored as due":
        due_ms = int((START + HOUR).timestamp() * 1000)
        timeline.send(calls.write_call(timeline.line.name, NAME, timeline.info().rev, due_ms, {}))
    else:
        define(replace(HOURLY, cron="0 0-12 * * *"))

    assert [timeline.fire(), timeline.fire()] == ["conflict", "enqueued"]
    assert [run.due_at for run in timeline.info().runs] == [START + 2 * HOUR, START + HOUR]


@pytest.mark.parametrize(("late", "due", "missed", "following"), [(1, 1, 0, 3), (2.5, 1, 0, 3), (3, 3, 1, 4)])
def test_skipped_run_behind_the_next_one_neither_fires_nor_counts_as_missed(timeline, late, due, missed, following):
    timeline.save()
    timeline.run(actions.pause_schedule(NAME, until=START + 1.5 * HOUR))
    timeline.run(actions.skip_next_run(NAME))
    timeline.run(actions.resume_schedule(NAME))

    timeline.fire(late * HOUR)

    info = timeline.info()
    assert (info.runs[0].due_at, info.runs[0].missed) == (START + due * HOUR, missed)
    assert info.next_run_at == START + following * HOUR


def test_last_50_runs_keep_their_results_after_the_jobs_are_trimmed(timeline: Timeline, live_queue: LiveQueue) -> None:
    timeline.save()
    for _ in range(52):
        timeline.fire()
        live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)
    before = timeline.info().runs

    live_queue.age("completed", [job.id for job in live_queue.jobs(JobState.COMPLETED)], 30 * 86_400_000)

    assert live_queue.sweep().trimmed == 52
    assert timeline.info().runs == before
    assert [run.state for run in before if run.duration is not None] == [JobState.COMPLETED] * 50
    assert sum(b":" in field for field in live_queue.raw.hkeys(live_queue.key(f"schedule:{NAME}"))) == 100


def test_run_stays_due_while_redis_is_full(timeline: Timeline, live_queue: LiveQueue) -> None:
    timeline.save()
    limit = live_queue.raw.config_get("maxmemory")["maxmemory"]
    live_queue.raw.config_set("maxmemory", 1)
    try:
        with pytest.raises(StoreFull):
            timeline.fire()
    finally:
        live_queue.raw.config_set("maxmemory", limit)

    assert live_queue.sweep().due_schedules == (NAME,)
    assert timeline.fire(0 * HOUR) == "enqueued"


def test_full_journal_delays_a_run_and_keeps_the_job_to_replace(timeline: Timeline, live_queue: LiveQueue) -> None:
    timeline.save(Schedule("0 * * * *", overlap="replace"))
    timeline.fire()
    live_queue.run(enable_journal(max_entries=MIN_JOURNAL_ENTRIES, when_full="refuse"))
    fill_stream(live_queue)

    with live_queue.unchanged(), pytest.raises(JournalFull):
        timeline.fire()

    live_queue.raw.xtrim(live_queue.key("changes"), 0, approximate=False)
    assert timeline.fire(0 * HOUR) == "enqueued"


def test_schedules_are_limited_and_listed_in_pages(live_queue: LiveQueue, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(calls, "MAX_SCHEDULES", 2)
    for name in ("b2", "a1", "b1", "a2"):
        live_queue.run(actions.save_schedule(name, new_job("work", queue=name[0]), HOURLY))
    for name, job, message in (
        ("a3", new_job("work", queue="a"), "delete one"),
        ("a1", new_job("work"), "is used in queue a"),
        ("c", new_job("work", delay_ms=5), "delay"),
        ("c", new_job("work", b"x" * 70_000), "payload"),
        ("c d", new_job("work"), "name"),
    ):
        with pytest.raises(BadInput, match=message):
            live_queue.run(actions.save_schedule(name, job, HOURLY))

    page = live_queue.run(actions.list_schedules(offset=1, limit=2))

    assert ([info.name for info in page.schedules], page.total) == (["a2", "b1"], 4)


def test_a_definition_with_a_cost_equals_the_one_that_is_read_back():
    job, when = named_job("report", cost=5), Schedule(every=600)

    assert pack_definition(job, when) == pack_definition(replace(job, cost=5.0), when)


def test_a_definition_keeps_its_stored_bytes():
    packed = pack_definition(named_job("report", {"day": 1}, queue="mail", max_attempts=3), Schedule(every=60))

    assert sha256(packed).hexdigest() == "e8ed7d94f99520ce807ca9e6d6fdf31f195a3e7d72ee5ecd6b203c6ba05a35ec"
