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
from leaseforge.model.states import ResultCode
from leaseforge_worker.jobs.claimed_jobs import ClaimedJobs
from leaseforge_worker.jobs.job import ClaimedJob
from leaseforge_worker.loops.lease_renewal import LeaseRenewer
from leaseforge_worker.monitoring.monitor import Monitor
from tests.support.waiting import eventually_sync
from tests.worker.builders import Clock, ScriptedSyncStore, claimed, claimed_job

LEASE_MS = 10_000


class RenewalHarness:
    """A renewal over a scripted store, and what it told."""

    def __init__(
        self, *answers: Any, clock: Callable[[], float] | None = None, lease_ms: int = LEASE_MS, store: Any = None
    ) -> None:
        self.clock = clock or Clock()
        self.store = store or ScriptedSyncStore(*answers)
        self.claimed_jobs = ClaimedJobs()
        self.monitor = Monitor(self.clock)
        self.lost: list[ClaimedJob] = []
        self.cancelled: list[ClaimedJob] = []
        self.passes = 0
        self.reports = 0
        self.renewal = LeaseRenewer(
            store=self.store,
            claimed_jobs=self.claimed_jobs,
            lease_ms=lease_ms,
            stop_fenced=self.lost.append,
            stop_cancelled=self.cancelled.append,
            renewed=self._passed,
            each_pass=self._reported,
            monitor=self.monitor,
        )

    def _passed(self) -> None:
        self.passes += 1

    def _reported(self) -> None:
        self.reports += 1

    def hold(self, count: int = 1, *, queue: str = "default", age_s: float = 0.0) -> list[ClaimedJob]:
        jobs = [claimed_job(self.clock, claimed(queue=queue), age_s=age_s) for _ in range(count)]
        for one in jobs:
            self.claimed_jobs.add(one)
        return jobs


def all_ok(call: Any) -> tuple[ResultCode, ...]:
    return (ResultCode.OK,) * (len(call.rest) // 2)


def test_held_jobs_are_renewed_by_id_and_token_one_call_a_queue() -> None:
    harness = RenewalHarness(all_ok, all_ok)
    a, b = harness.hold(2, queue="a")
    [c] = harness.hold(queue="b")

    harness.renewal.run_once()

    assert [list(call.rest) for call in harness.store.calls] == [[*a.lease_id, *b.lease_id], [*c.lease_id]]
    assert dict(harness.store.calls[0].args) == {"lease_ms": LEASE_MS}
    assert harness.passes == 1


def test_more_than_a_call_can_carry_goes_in_chunks() -> None:
    harness = RenewalHarness(*[all_ok] * 3)
    harness.hold(450)

    harness.renewal.run_once()

    assert [len(call.rest) // 2 for call in harness.store.calls] == [200, 200, 50]


def test_no_renewal_is_sent_without_claimed_jobs() -> None:
    harness = RenewalHarness()
    [job] = harness.hold()
    harness.claimed_jobs.discard(job)

    harness.renewal.run_once()

    assert harness.store.calls == []


def test_a_renewal_reply_confirms_cancels_or_fences_its_job() -> None:
    harness = RenewalHarness((ResultCode.OK, ResultCode.CANCELLED, ResultCode.FENCED, ResultCode.ALREADY_DONE))
    ok, cancelled, fenced, done = harness.hold(4, age_s=3.0)

    harness.renewal.run_once()

    now = harness.clock()
    assert (ok.confirmed_at, cancelled.confirmed_at) == (now, now)
    assert (fenced.confirmed_at, done.confirmed_at) == (now - 3, now - 3)
    assert (harness.cancelled, harness.lost) == ([cancelled], [fenced])


def test_a_queue_that_cannot_be_renewed_comes_last_and_costs_the_others_nothing() -> None:
    harness = RenewalHarness(StoreUnavailable("shard away"), all_ok, all_ok, StoreUnavailable("shard away"))
    harness.hold(queue="a")
    [b] = harness.hold(queue="b", age_s=3.0)

    for _ in range(2):
        with pytest.raises(StoreUnavailable):
            harness.renewal.run_once()

    assert [call.keys[0][1] for call in harness.store.calls] == [f"lf:{{{name}}}:guard" for name in "abba"]
    assert b.confirmed_at == harness.clock()
    assert harness.passes == 2


def test_a_late_renewal_is_warned_of_with_the_jobs_and_its_gap_kept() -> None:
    harness = RenewalHarness(all_ok, all_ok)
    jobs = harness.hold(12, age_s=7.0)

    with capture_logs() as logs:
        harness.renewal.run_once()
        harness.renewal.run_once()

    [warning] = [line for line in logs if line["event"] == "renewal_late"]
    assert (warning["jobs"], warning["gap_s"]) == (12, 7.0)
    assert warning["job_ids"] == [one.claim.id for one in jobs[:10]]
    assert harness.monitor.metrics.longest_gap_s == 7.0


def test_network_errors_are_tried_again_until_the_leases_are_renewed() -> None:
    """Whatever the local clock says: only Redis can say that a lease is gone."""
    structlog.reset_defaults()
    harness = RenewalHarness(*[StoreUnavailable("away")] * 5, *[all_ok] * 1000, clock=time.monotonic, lease_ms=600)
    [job] = harness.hold(age_s=60.0)
    assert job.lease_at_risk

    harness.renewal.start()
    eventually_sync(lambda: harness.reports >= 2)
    harness.renewal.stop(within_s=5)

    assert len(harness.store.calls) >= 6
    assert (harness.lost, harness.monitor.redis_status.degraded) == ([], False)
    assert not job.needs_renewal_first


def test_a_crash_in_the_thread_is_survived_and_counted() -> None:
    harness = RenewalHarness(ZeroDivisionError("defect"), *[all_ok] * 1000, clock=time.monotonic, lease_ms=600)
    harness.hold()

    harness.renewal.start()
    eventually_sync(lambda: harness.passes >= 1)
    harness.renewal.stop(within_s=5)

    assert harness.monitor.heartbeats.crashes == {"renewal": 1}
    assert "renewal" in harness.monitor.heartbeats.ages_s()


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


@pytest.mark.slow
def test_a_lost_lease_names_the_task_that_held_the_gil() -> None:
    """Also the one whose settlement was refused before the renewal thread ran again."""
    store = Explained()
    harness = RenewalHarness(clock=time.monotonic, lease_ms=600, store=store)
    [running] = harness.hold()
    [refused] = harness.hold(queue="other")
    running.started_at = refused.started_at = time.monotonic()
    harness.claimed_jobs.discard(refused)
    harness.renewal.start()
    eventually_sync(lambda: harness.passes >= 1)

    store.lost = {running.claim.id, refused.claim.id}
    harness.claimed_jobs.refused = (refused,)
    with capture_logs() as logs:
        hold_gil(1.5)
        eventually_sync(lambda: len(store.causes) == 2)
    harness.renewal.stop(within_s=5)

    [cause] = set(store.causes.values())
    assert cause[0] == "held_gil"
    assert re.fullmatch(r"echo held the GIL for [\d.]+ s; use isolate=True", cause[1])
    assert cause[1] in [line["cause"] for line in logs if line["event"] == "worker_stalled"]


@pytest.mark.slow
def test_a_slow_redis_is_no_stall() -> None:
    class Slow(Explained):
        def run(self, call: Any, /) -> Any:
            threading.Event().wait(0.5)
            return super().run(call)

    store = Slow()
    harness = RenewalHarness(clock=time.monotonic, lease_ms=600, store=store)
    harness.hold()

    with capture_logs() as logs:
        harness.renewal.start()
        eventually_sync(lambda: harness.passes >= 3)
        harness.renewal.stop(within_s=5)

    assert store.causes == {}
    assert not [line for line in logs if line["event"] == "worker_stalled"]


def test_a_refresh_renews_ahead_of_time() -> None:
    harness = RenewalHarness(*[all_ok] * 1000, clock=time.monotonic, lease_ms=3_600_000)
    harness.hold()
    harness.renewal.start()
    eventually_sync(lambda: harness.passes == 1)

    harness.renewal.refresh()
    eventually_sync(lambda: harness.passes == 2)
    harness.renewal.stop(within_s=5)

    assert threading.active_count() >= 1
