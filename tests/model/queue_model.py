"""A queue as its documents have it, in plain Python: producers, workers, sweeps and operators, without any Redis."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from fractions import Fraction

from tests.model.attempt_model import AttemptModel
from tests.model.clockwork import GRID_MS
from tests.model.pictures import ENDED
from tests.model.queue_state import LIVE_BUCKETS

ROLLED_AT_ONCE = 60


@dataclass(frozen=True, slots=True)
class Sweep:
    """The answer of a tick; `next_due_ms` is the longest it may be."""

    recovered: int
    dead: int
    promoted: int
    trimmed: int
    next_due_ms: int | None
    full: bool
    follow_ups: int


class QueueModel(AttemptModel):
    """One queue and all its transitions."""

    __slots__ = ()

    # what sweeps do

    def recover(self, limit: int, max_recoveries: int, base_ms: int, cap_ms: int) -> tuple[int, int, bool]:
        """Takes back lost leases: how many live on, how many died, whether the limit was reached."""
        if not self._may_recover():
            return 0, 0, False
        expired = sorted(
            (self.places[job_id], job_id)
            for job_id, job in self.jobs.items()
            if job.state == "running" and self.places[job_id] <= self.now
        )[:limit]
        recovered = dead = 0
        for _, job_id in expired:
            job = self.jobs[job_id]
            self._add_history(job, "lost", job.token, ("lease_lost", "the worker stopped renewing its lease", ""))
            stop = job.cancel_requested
            job.token, job.cancel_requested = "", None
            job.rev += 1
            pause = min(cap_ms, base_ms * 2 ** (job.recoveries - 1)) if job.recoveries else None
            self._charge_crash(job_id, max_recoveries, pause, stop=bool(stop))
            if job.state == "dead":
                dead += 1
            elif job.state != "cancelled":
                recovered += 1
                self._count("recovered")
        if expired:
            self._wake()
        return recovered, dead, len(expired) == limit

    def _may_recover(self) -> bool:
        """After a gap in sweeping live workers have a third of a lease to renew first; not again at once after it."""
        self.exists = True
        now, lease = self.now, self.lease_ms or 10_000
        grace = lease // 3
        if (
            self.swept_at is not None
            and self._later_than(self.swept_at + lease / 2)
            and not (self.recover_from is not None and now - (self.recover_from - grace) < max(lease, 5000))
        ):
            self.recover_from = (now + grace) // GRID_MS * GRID_MS
        self.swept_at = now
        return self.recover_from is None or now >= self.recover_from

    def trim(self, limit: int, recent_ms: int, age_ms: int, keep: int) -> tuple[int, bool]:
        """Ended jobs beyond their age or number go: how many, and whether the limit was reached."""
        left, passed = limit, 0
        for state in ("completed", "cancelled", "dead"):
            age, most = (2**50, 2**50) if state == "dead" else (age_ms, keep)
            prefix = "dead_" if state == "dead" else ""
            age, most = int(self.limits.get(f"{prefix}keep_ms", age)), int(self.limits.get(f"{prefix}keep", most))
            ended = sorted((self.places[job_id], job_id) for job_id, job in self.jobs.items() if job.state == state)
            expired = sum(self._later_than(ended_at + age) for ended_at, _ in ended)
            excess = len(ended) - most
            keeps_results = (
                state == "completed" and excess > 0 and "keep" not in self.limits and not self.is_memory_high
            )
            if keeps_results:
                old = sum(self._later_than(ended_at + 600_000) for ended_at, _ in ended)
                excess = max(min(excess, old), len(ended) - 10 * most)
            amount = min(left, max(expired, excess, 0))
            for _, job_id in [pair for pair in ended if self._later_than(pair[0] + recent_ms)][:amount]:
                self._forget(job_id)
                self._count("trimmed")
                left -= 1
            if keeps_results:
                seen, passed = self._trim_without_results(left, most, recent_ms)
                left -= seen
        deleted = sorted((self.places[job_id], job_id) for job_id, job in self.jobs.items() if job.state == "deleted")
        erased = [job_id for at, job_id in deleted if self.is_memory_high or self._later_than(at + 86_400_000)]
        for job_id in erased[:left]:
            self._forget(job_id)
            left -= 1
        return limit - left - passed, left == 0

    def _trim_without_results(self, limit: int, keep: int, recent_ms: int) -> tuple[int, int]:
        """How many completed jobs beyond `keep` it looks at, and how many of them stay for their result."""
        ended = sorted((self.places[job_id], job_id) for job_id, job in self.jobs.items() if job.state == "completed")
        beyond = [job_id for _, job_id in ended[: max(0, len(ended) - keep)]]
        ids = [job_id for job_id in beyond if self._later_than(self.places[job_id] + recent_ms)]
        first = beyond.index(self.passed_result) + 1 if self.passed_result in beyond else 0
        seen, passed = ids[first : first + limit], 0
        for job_id in seen:
            if self.jobs[job_id].result:
                self.passed_result, passed = job_id, passed + 1
            else:
                self._forget(job_id)
                self._count("trimmed")
        return len(seen), passed

    def sweep(self, limit: int, max_recoveries: int, base_ms: int, cap_ms: int, bounds: Sequence[int]) -> Sweep:
        """Roll up, recover, promote, trim; `bounds` are the arguments of trim."""
        self.roll()  # first, because the script writes its counts last
        recovered, dead, lost_full = self.recover(limit, max_recoveries, base_ms, cap_ms)
        promoted = self.promote(limit)
        trimmed, trim_full = self.trim(*bounds)
        if self.full_sweep_at is not None and self.full_sweep_at > self.now:
            self._shorten_leases()
        self.full_sweep_at = self.now
        self._wake()
        waits = [
            max(0, self.places[job_id] - self.now)
            for job_id, job in self.jobs.items()
            if job.state in ("scheduled", "retrying")
        ]
        full = lost_full or promoted == limit or trim_full
        return Sweep(recovered, dead, promoted, trimmed, min(waits, default=None), full, len(self.outbox))

    def _shorten_leases(self) -> None:
        """After the clock was set back, no lease lasts longer than the longest one."""
        for job_id, job in self.jobs.items():
            if job.state == "running":
                self.places[job_id] = min(self.places[job_id], self.now + (self.lease_ms or 0))

    def roll(self) -> None:
        """Closed buckets are added to the coarse ones, each once; what is more than two hours old is gone."""
        running = self.now // GRID_MS
        oldest = running - LIVE_BUCKETS
        if self.rolled is not None and self.rolled > running + 1:  # the clock was set back
            for number in range(running, self.rolled):
                self.buckets.pop(number, None)
            self.rolled = running
        first = oldest if self.rolled is None else max(self.rolled, oldest)
        last = min(running, first + ROLLED_AT_ONCE)
        if last <= first:
            return
        live = self.buckets
        for number in range(first, last):
            for name, amount in live.get(number, {}).items():
                self.coarse[name] = self.coarse.get(name, 0) + amount
        self.rolled = last

    # what operators do

    def pause(self) -> str:
        """ok, already_done or not_found."""
        return self._switch(paused=True)

    def resume(self) -> str:
        """ok, already_done or not_found."""
        answer = self._switch(paused=False)
        self._wake()
        return answer

    def _switch(self, *, paused: bool) -> str:
        if not self.exists:
            return "not_found"
        answer = "already_done" if self.paused == paused else "ok"
        self.paused = paused
        return answer

    def configure(self, changes: dict[str, float | None]) -> str:
        """Sets limits, None clears one. Creates the queue."""
        self.exists = True
        before, bucket = dict(self.limits), self._saved_up()
        is_full = bucket is None or bucket >= self._burst()
        for name, value in changes.items():
            if value is None:
                self.limits.pop(name, None)
            else:
                self.limits[name] = value
        if any(before.get(name) != self.limits.get(name) for name in ("rate", "burst")):
            if is_full or "rate" not in self.limits:
                self.tokens, self.tokens_at = None, 0
            else:
                self.tokens = bucket - (self.now - self.tokens_at) * Fraction(str(self.limits["rate"])) / 1000
            if self.rate_timer:
                self.rate_timer, self.wake = None, 1
        self._wake()
        return "ok"

    def cancel(self, job_id: str, operation: str) -> tuple[str, str]:
        """ok, already_done, not_found or conflict, and the state."""
        job = self.jobs.get(job_id)
        if job is None or job.state == "deleted":
            return "not_found", ""
        if job.last_op == operation:
            return "already_done", job.state
        if job.state in ENDED:
            return "conflict", job.state
        job.last_op = operation
        job.rev += 1
        if job.state == "running" and max(self.places[job_id], self.recover_from or 0) > self.now:
            job.cancel_requested = "1"
        elif job.state == "running":
            self._add_history(job, "lost", job.token, ("lease_lost", "the worker stopped renewing its lease", ""))
            job.token, job.cancel_requested = "", None
            job.recoveries += 1
            self._end(job_id, "cancelled")
            self._wake()
        else:
            self._end(job_id, "cancelled")
        return "ok", job.state

    def restart(self, job_id: str, operation: str) -> tuple[str, str]:
        """ok, already_done, not_found or conflict, and the state."""
        job = self.jobs.get(job_id)
        if job is None or job.state == "deleted":
            return "not_found", ""
        if job.last_op == operation:
            return "already_done", job.state
        if job.state != "running":
            return "conflict", job.state
        self._add_history(job, "restarted", job.token, ("", "", ""))
        job.last_op, job.token = operation, ""
        job.rev += 1
        if job.cancel_requested:
            job.cancel_requested = None
            self._end(job_id, "cancelled")
        else:
            job.releases += 1
            self._put_back(job_id, job)
            self._count("released")
        self._wake()
        return "ok", job.state

    def change_waiting(self, job_id: str, operation: str, *, priority: int = 0, delay_ms: int = 0) -> tuple[str, str]:
        """Reschedules a job if there is a delay, and reprioritises it otherwise."""
        job = self.jobs.get(job_id)
        if job is None or job.state == "deleted":
            return "not_found", ""
        if job.last_op == operation:
            return "already_done", job.state
        if job.state not in ("ready", "scheduled", "retrying"):
            return "conflict", job.state
        job.last_op = operation
        job.rev += 1
        if delay_ms:
            job.state = "scheduled"
            job.scheduled_at = self.places[job_id] = self.now + delay_ms
            if self._holds_unique(job_id, job):
                self._take_unique(job_id, job, job.scheduled_at)
        else:
            job.priority = priority
        if job.state == "ready":
            self._wake()
        return "ok", job.state

    def promote_job(self, job_id: str, operation: str) -> tuple[str, str]:
        """ok, already_done, not_found or conflict, and the state."""
        job = self.jobs.get(job_id)
        if job is None or job.state == "deleted":
            return "not_found", ""
        if job.last_op == operation:
            return "already_done", job.state
        if job.state not in ("scheduled", "retrying"):
            return "conflict", job.state
        del self.places[job_id]
        job.last_op = operation
        job.rev += 1
        self._make_ready(job)
        self._count("promoted")
        self._wake()
        return "ok", "ready"

    def replay(
        self, job_id: str, operation: str, *, allowed: Iterable[str], payload: bytes | None = None
    ) -> tuple[str, str]:
        """Retry and requeue. On a conflict the state, or the id of the live job that holds the unique key."""
        job = self.jobs.get(job_id)
        if job is None or job.state == "deleted":
            return "not_found", ""
        if job.last_op == operation:
            return "already_done", job.state
        if job.state not in allowed:
            return "conflict", job.state
        if job.unique_key is not None and (holder := self._holder(job_id, job.unique_key)):
            return "conflict", holder
        del self.places[job_id]
        job.failures = job.earlier_failures = job.recoveries = 0
        job.error = job.error_kind = job.reason = job.fp = job.progress = job.progress_at = None
        job.finished_at = job.result = None
        job.attempts_base = job.attempts
        job.replays += 1
        job.rev += 1
        job.last_op = operation
        if payload is not None:
            job.payload, job.search = payload, None
            job.size = len(payload) if len(payload) > 16_384 else 0
        self._make_ready(job)
        if job.unique_key is not None:
            self._take_unique(job_id, job)
        self._count("replayed")
        self._wake()
        return "ok", "ready"

    def delete(self, job_id: str, *, erase: bool = False) -> tuple[str, str]:
        """ok, not_found or conflict, and the state."""
        job = self.jobs.get(job_id)
        if job is None or (job.state == "deleted" and not erase):
            return "not_found", ""
        if job.state == "running":
            return "conflict", "running"
        if job.state != "deleted":
            self._discard(job_id)
            self._count("deleted")
        if erase or self.is_memory_high:
            self._forget(job_id)
        return "ok", job.state

    def _discard(self, job_id: str) -> None:
        job = self.jobs[job_id]
        self._free_unique(job_id, job)
        job.due = self.places[job_id] if job.state in ("scheduled", "retrying") else None
        job.was, job.state, job.deleted_by, job.last_op = job.state, "deleted", "", ""
        job.deleted_at = self.places[job_id] = self.now
        job.rev += 1

    def restore(self, job_id: str, operation: str) -> tuple[str, str]:
        """ok, already_done, not_found or conflict, and the state or the job that holds the unique key."""
        job = self.jobs.get(job_id)
        if job is None:
            return "not_found", ""
        if job.was is None:
            return "already_done" if job.last_op == operation else "conflict", job.state
        if job.unique_key is not None and job.was not in ENDED:
            if holder := self._holder(job_id, job.unique_key):
                return "conflict", holder
            self._take_unique(job_id, job, job.due)
        del self.places[job_id]
        if (place := job.finished_at if job.due is None else job.due) is not None:
            self.places[job_id] = place
        job.state, job.last_op, job.restored_at = job.was, operation, self.now
        job.was = job.due = job.deleted_at = job.deleted_by = None
        job.rev += 1
        self._count("restored")
        self._wake()
        return "ok", job.state

    def purge(self, sequence: int, as_of: int) -> int:
        """Removes the ready jobs that were there when an operator looked. For an hour, a repeat counts them too."""
        doomed = [job_id for job_id in self.ready() if self.jobs[job_id].seq <= sequence]
        doomed = [job_id for job_id in doomed if (self.jobs[job_id].ready_at or 0) <= as_of]
        doomed = [job_id for job_id in doomed if (at := self.jobs[job_id].restored_at) is None or at <= as_of]
        for job_id in doomed:
            self._discard(job_id)
            if self.is_memory_high:
                self._forget(job_id)
            self._count("purged")
        total, ends = self.purges.get((sequence, as_of), (0, 0))
        total = len(doomed) + (0 if self._later_than(ends) else total)
        if doomed:
            self.purges[sequence, as_of] = (total, self.now + 3_600_000)
        return total
