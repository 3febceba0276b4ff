"""Keeping leases: what is renewed, what the answers lead to, and what a network error does not."""

import re
import threading
import time
from collections.abc import Callable
from typing import Any

import pytest
import structlog
from structlog.testing import capture_logs

from leaseforge.model.errors import StoreUnavailable
from leaseforge.model.jobs import ResultCode
from leaseforge.observability.heartbeats import LoopHeartbeats
from leaseforge_worker.loops.lease_renewal import LeaseRenewer
from leaseforge_worker.metrics import WorkerMetrics
from leaseforge_worker.redis_status import RedisStatus
from leaseforge_worker.running.job import ClaimedJob, ClaimedJobs
from tests.support.waiting import eventually_sync
from tests.worker.builders import Clock, ScriptedSyncStore, claimed, held

LEASE_MS = 10_000


class Watch:
    """A renewal over a scripted store, and what it told."""

    def __init__(
        self, *answers: Any, clock: Callable[[], float] | None = None, lease_ms: int = LEASE_MS, store: Any = None
    ) -> None:
        self.clock = clock or Clock()
        self.store = store or ScriptedSyncStore(*answers)
        self.held = ClaimedJobs()
        self.meters = WorkerMetrics()
        self.redis_status = RedisStatus(self.clock)
        self.heartbeats = LoopHeartbeats(self.clock)
        self.lost: list[ClaimedJob] = []
        self.cancelled: list[ClaimedJob] = []
        self.passes = 0
        self.reports = 0
        self.renewal = LeaseRenewer(
            store=self.store,
            claimed_jobs=self.held,
            lease_ms=lease_ms,
            stop_fenced=self.lost.append,
            stop_cancelled=self.cancelled.append,
            renewed=self._passed,
            each_pass=self._reported,
            redis_status=self.redis_status,
            meters=self.meters,
            heartbeats=self.heartbeats,
            clock=self.clock,
        )

    def _passed(self) -> None:
        self.passes += 1

    def _reported(self) -> None:
        self.reports += 1

    def hold(self, count: int = 1, *, queue: str = "default", age_s: float = 0.0) -> list[ClaimedJob]:
        jobs = [held(self.clock, claimed(queue=queue), age_s=age_s) for _ in range(count)]
        for one in jobs:
            self.held.add(one)
        return jobs


def all_ok(call: Any) -> tuple[ResultCode, ...]:
    return (ResultCode.OK,) * (len(call.rest) // 2)


def test_held_jobs_are_renewed_by_id_and_token_one_call_a_queue() -> None:
    watch = Watch(all_ok, all_ok)
    a, b = watch.hold(2, queue="a")
    [c] = watch.hold(queue="b")

    watch.renewal.run_once()

    assert [list(call.rest) for call in watch.store.calls] == [[*a.key, *b.key], [*c.key]]
    assert dict(watch.store.calls[0].args) == {"lease_ms": LEASE_MS}
    assert watch.passes == 1


def test_more_than_a_call_can_carry_goes_in_chunks() -> None:
    watch = Watch(*[all_ok] * 3)
    watch.hold(450)

    watch.renewal.run_once()

    assert [len(call.rest) // 2 for call in watch.store.calls] == [200, 200, 50]


def test_nothing_held_costs_no_call() -> None:
    watch = Watch()
    [job] = watch.hold()
    watch.held.discard(job)

    watch.renewal.run_once()

    assert watch.store.calls == []


def test_each_answer_leads_where_it_should() -> None:
    watch = Watch((ResultCode.OK, ResultCode.CANCELLED, ResultCode.FENCED, ResultCode.ALREADY_DONE))
    ok, cancelled, fenced, done = watch.hold(4, age_s=3.0)

    watch.renewal.run_once()

    now = watch.clock()
    assert (ok.confirmed_at, cancelled.confirmed_at) == (now, now)
    assert (fenced.confirmed_at, done.confirmed_at) == (now - 3, now - 3)
    assert (watch.cancelled, watch.lost) == ([cancelled], [fenced])


def test_a_queue_that_cannot_be_renewed_comes_last_and_costs_the_others_nothing() -> None:
    watch = Watch(StoreUnavailable("shard away"), all_ok, all_ok, StoreUnavailable("shard away"))
    watch.hold(queue="a")
    [b] = watch.hold(queue="b", age_s=3.0)

    for _ in range(2):
        with pytest.raises(StoreUnavailable):
            watch.renewal.run_once()

    assert [call.keys[0][1] for call in watch.store.calls] == [f"lf:{{{name}}}:guard" for name in "abba"]
    assert b.confirmed_at == watch.clock()
    assert watch.passes == 2


def test_a_late_renewal_is_warned_of_with_the_jobs_and_its_gap_kept() -> None:
    watch = Watch(all_ok, all_ok)
    jobs = watch.hold(12, age_s=7.0)

    with capture_logs() as logs:
        watch.renewal.run_once()
        watch.renewal.run_once()

    [warning] = [line for line in logs if line["event"] == "renewal_late"]
    assert (warning["jobs"], warning["gap_s"]) == (12, 7.0)
    assert warning["job_ids"] == [one.claim.id for one in jobs[:10]]
    assert watch.meters.longest_gap_s == 7.0


def test_network_errors_are_tried_again_until_the_leases_are_renewed() -> None:
    """Whatever the local clock says: only Redis can say that a lease is gone."""
    structlog.reset_defaults()
    watch = Watch(*[StoreUnavailable("away")] * 5, *[all_ok] * 1000, clock=time.monotonic, lease_ms=600)
    [job] = watch.hold(age_s=60.0)
    assert job.lease_at_risk

    watch.renewal.start()
    eventually_sync(lambda: watch.reports >= 2)
    watch.renewal.stop(within_s=5)

    assert len(watch.store.calls) >= 6
    assert (watch.lost, watch.redis_status.degraded) == ([], False)
    assert not job.needs_renewal_first


def test_a_crash_in_the_thread_is_survived_and_counted() -> None:
    watch = Watch(ZeroDivisionError("defect"), *[all_ok] * 1000, clock=time.monotonic, lease_ms=600)
    watch.hold()

    watch.renewal.start()
    eventually_sync(lambda: watch.passes >= 1)
    watch.renewal.stop(within_s=5)

    assert watch.heartbeats.crashes == {"renewal": 1}
    assert "renewal" in watch.heartbeats.ages_s()


class Explained:
    """A store that renews every lease but those of `lost`, and keeps what it is told about them."""

    def __init__(self) -> None:
        self.lost: set[str] = set()
        self.causes: dict[str, tuple[str, str]] = {}

    def run(self, call: Any, /) -> Any:
        ids = call.rest[::2]
        if call.script.name == "renew":
            return tuple(ResultCode.FENCED if job_id in self.lost else ResultCode.OK for job_id in ids)
        arguments = dict(call.args)
        self.causes |= dict.fromkeys(ids, (arguments["kind"], arguments["message"]))
        return len(ids)


def hold_gil(seconds: float) -> None:
    """Loops in C code, where Python cannot switch threads."""
    end = time.monotonic() + seconds
    any(map(end.__lt__, iter(time.monotonic, None)))


def test_jobs_lost_to_a_held_gil_are_told_which_task_held_it() -> None:
    """Also the one whose settlement was refused before the renewal thread ran again."""
    store = Explained()
    watch = Watch(clock=time.monotonic, lease_ms=600, store=store)
    [running] = watch.hold()
    [refused] = watch.hold(queue="other")
    running.started_at = refused.started_at = time.monotonic()
    watch.held.discard(refused)
    watch.renewal.start()
    eventually_sync(lambda: watch.passes >= 1)

    store.lost = {running.claim.id, refused.claim.id}
    watch.held.refused = (refused,)
    with capture_logs() as logs:
        hold_gil(1.5)
        eventually_sync(lambda: len(store.causes) == 2)
    watch.renewal.stop(within_s=5)

    [cause] = set(store.causes.values())
    assert cause[0] == "held_gil"
    assert re.fullmatch(r"echo held the GIL for [\d.]+ s; use isolate=True", cause[1])
    assert cause[1] in [line["cause"] for line in logs if line["event"] == "worker_stalled"]


def test_a_slow_redis_is_no_stall() -> None:
    class Slow(Explained):
        def run(self, call: Any, /) -> Any:
            threading.Event().wait(0.5)
            return super().run(call)

    store = Slow()
    watch = Watch(clock=time.monotonic, lease_ms=600, store=store)
    watch.hold()

    with capture_logs() as logs:
        watch.renewal.start()
        eventually_sync(lambda: watch.passes >= 3)
        watch.renewal.stop(within_s=5)

    assert store.causes == {}
    assert not [line for line in logs if line["event"] == "worker_stalled"]


def test_a_refresh_renews_ahead_of_time() -> None:
    watch = Watch(*[all_ok] * 1000, clock=time.monotonic, lease_ms=3_600_000)
    watch.hold()
    watch.renewal.start()
    eventually_sync(lambda: watch.passes == 1)

    watch.renewal.refresh()
    eventually_sync(lambda: watch.passes == 2)
    watch.renewal.stop(within_s=5)

    assert threading.active_count() >= 1
