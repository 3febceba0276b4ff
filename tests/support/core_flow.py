"""One plan through every transition of a queue, and what each call answered: the same on every kind of server.

It needs no raw client: leases of a millisecond end by themselves, and a sweep is repeated until it found them.
"""

from collections.abc import Mapping, Sequence
from dataclasses import fields, is_dataclass, replace
from datetime import datetime
from typing import Any

import msgspec

from leaseforge.core.queries.error_groups import list_error_groups
from leaseforge.core.queries.jobs import Page, get_job, get_job_log, list_jobs
from leaseforge.core.queries.queues import QueueInfo, get_queue
from leaseforge.core.queries.steps import list_approvals, list_steps
from leaseforge.core.transitions.actions.jobs import cancel_job, delete_job, promote_job, requeue_job, retry_job
from leaseforge.core.transitions.actions.queues import (
    configure_queue,
    pause_queue,
    purge_dead_jobs,
    purge_queue,
    resume_queue,
)
from leaseforge.core.transitions.claim.exchange import ExchangeResult, exchange_call
from leaseforge.core.transitions.claim.leases import log_call, progress_call, renew_call
from leaseforge.core.transitions.enqueue.calls import enqueue_job, enqueue_jobs
from leaseforge.core.transitions.outbox.follow_ups import forward_follow_ups
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.core.transitions.steps.calls import decide_step, load_steps_call, save_step_call, signal_job, skip_step
from leaseforge.core.transitions.sweep.calls import sweep_call
from leaseforge.features.search.counts import count_jobs
from leaseforge.features.search.find import find_jobs
from leaseforge.features.statistics.history import SERIES, get_throughput
from leaseforge.features.workers.model import WorkerReport, WorkerState
from leaseforge.features.workers.queries import get_worker, list_workers
from leaseforge.features.workers.registration import command_worker, deregister_worker, register_worker
from leaseforge.model.claim import Claim
from leaseforge.model.errors import LeaseforgeError, StoreError
from leaseforge.model.job_request import NewJob, Parent
from leaseforge.model.jobs import Job
from leaseforge.model.query import parse_query
from leaseforge.model.states import JobState
from leaseforge.model.steps import Child, StepKind, Wait
from leaseforge.model.validation import new_job
from leaseforge.store.call import Plan

Transcript = list[tuple[str, Any]]
SWEEPS = 2000
"""Calls a sweep may take until a lease of a millisecond has ended."""


def core_flow(queue: str) -> Plan[Transcript]:
    """Enqueues, claims, settles in every way, recovers, acts as an operator, reads; answers without times and ids.

    Its follow-ups and children go to the queue `<queue>.next`, which stands elsewhere in a cluster.
    """
    flow = _Flow(queue)
    yield from flow.produce()
    yield from flow.work()
    yield from flow.lose_leases()
    yield from flow.operate()
    yield from flow.follow_up()
    yield from flow.use_steps()
    yield from flow.look()
    return flow.said


class _Flow:
    """The queue, the next exchange's number, and what was answered so far."""

    def __init__(self, queue: str) -> None:
        self.queue = queue
        self.number = 0
        self.said: Transcript = []
        self.names: dict[str, str] = {}

    def say(self, what: str, answer: Any) -> Any:
        self.said.append((what, self._plain(answer)))
        return answer

    def job(self, name: str, payload: Any = None, **details: Any) -> NewJob:
        """A new job called `name` here and in the transcript."""
        job = new_job(name, payload, queue=details.pop("queue", self.queue), **details)
        self.names[job.id] = name
        return job

    def add(self, name: str, payload: Any = None, **details: Any) -> Plan[str]:
        job = self.job(name, payload, **details)
        stored = self.say(f"enqueue {name}", (yield from enqueue_job(job)))
        return str(stored.id)

    def exchange(
        self, want: int, *settlements: Settlement, lease_ms: int = 60_000, again: bool = False
    ) -> Plan[ExchangeResult]:
        self.number += not again
        call = exchange_call(
            self.queue, run_id="w1", number=self.number, lease_ms=lease_ms, want=want, settlements=settlements
        )
        return self.say("exchange", (yield from call))  # type: ignore[no-any-return]

    def claim(self, want: int = 1, **options: Any) -> Plan[tuple[Claim, ...]]:
        return (yield from self.exchange(want, **options)).claimed

    def settle(self, claimed: Claim, outcome: Outcome = Outcome.COMPLETE, **details: Any) -> Plan[ExchangeResult]:
        return (yield from self.exchange(0, Settlement(claimed.id, claimed.token, outcome, **details)))

    def until(self, job_id: str, state: JobState) -> Plan[None]:
        """Sweeps until the job is where it has to come by time alone."""
        for _ in range(SWEEPS):
            yield from sweep_call(self.queue, backoff_base_ms=1, backoff_cap_ms=1)
            if (yield from get_job(job_id)).state is state:
                return
        raise AssertionError(f"{self.names[job_id]} is not {state} after {SWEEPS} sweeps")

    def refusal(self, what: str, plan: Plan[Any]) -> Plan[None]:
        """An operation that is refused: with which exception."""
        try:
            self.say(what, (yield from plan))
        except StoreError:
            raise
        except LeaseforgeError as error:
            self.say(what, type(error).__name__)

    def produce(self) -> Plan[None]:
        for name, details in (
            ("plain", {}),
            ("high", {"priority": 5, "tags": ("a", "b"), "max_attempts": 2, "created_by": "ada"}),
            ("low", {"priority": -(2**31)}),
            ("later", {"delay_ms": 3_600_000}),
            ("keyed", {"idempotency_key": "k"}),
            ("unique", {"unique_key": "u"}),
        ):
            yield from self.add(name, {"of": name}, **details)
        yield from self.add("keyed", {"of": "keyed"}, idempotency_key="k")
        yield from self.refusal("other body", enqueue_job(self.job("other", idempotency_key="k")))
        yield from self.add("second", unique_key="u")
        jobs = [self.job(f"bulk-{number}", bytes([number]) * number) for number in range(3)]
        self.say("bulk", (yield from enqueue_jobs([*jobs, jobs[0]])))

    def work(self) -> Plan[None]:
        high, plain = yield from self.claim(2)
        yield from self.exchange(2, again=True)
        held = [(high.id, high.token), (plain.id, "1.nobody")]
        self.say("renew", (yield from renew_call(self.queue, lease_ms=60_000, leases=held)))
        self.say("progress", (yield from progress_call(self.queue, plain.id, plain.token, percent=50, note="½")))
        lines = log_call(self.queue, plain.id, plain.token, first=1, lines=["one", "zwei ✓"])
        self.say("log", (yield from lines))
        yield from self.settle(plain, result=b"\x00\xff")
        yield from self.settle(plain)
        yield from self.settle(
            high, Outcome.FAIL, error_kind="E", error_message="lost 1", max_attempts=2, job_type="high"
        )
        yield from self.until(high.id, JobState.READY)
        [high] = yield from self.claim()
        yield from self.settle(
            high, Outcome.FAIL, error_kind="E", error_message="lost 2", max_attempts=2, job_type="high"
        )
        [keyed] = yield from self.claim()
        yield from self.settle(keyed, Outcome.RELEASE)
        [keyed] = yield from self.claim()
        self.say("cancel", (yield from cancel_job(keyed.id, action_id="op-1")))
        held = [(keyed.id, keyed.token)]
        self.say("renew", (yield from renew_call(self.queue, lease_ms=60_000, leases=held)))
        yield from self.settle(keyed, Outcome.CANCELLED)

    def lose_leases(self) -> Plan[None]:
        cursed = yield from self.add("cursed", priority=9)
        for state in (JobState.READY, JobState.READY, JobState.READY, JobState.DEAD):
            [claimed] = yield from self.claim(lease_ms=1)
            assert claimed.id == cursed
            yield from self.until(cursed, state)
            yield from self.settle(claimed)

    def operate(self) -> Plan[None]:
        dead = (yield from list_jobs(self.queue, JobState.DEAD)).items
        for job in sorted(dead, key=lambda job: job.type):
            self.say("retry", (yield from retry_job(job.id, action_id="op-2", payload=b"[1]")))
            self.say("retry again", (yield from retry_job(job.id, action_id="op-2")))
            yield from self.refusal("retry of a live one", retry_job(job.id, action_id="op-3"))
        [done] = (yield from list_jobs(self.queue, JobState.COMPLETED)).items
        self.say("requeue", (yield from requeue_job(done.id, action_id="op-4")))
        [later] = (yield from list_jobs(self.queue, JobState.SCHEDULED)).items
        self.say("delete", (yield from delete_job(later.id)))
        yield from self.refusal("delete again", delete_job(later.id))
        self.say("pause", (yield from pause_queue(self.queue)))
        yield from self.claim()
        self.say("resume", (yield from resume_queue(self.queue)))
        self.say("configure", (yield from configure_queue(self.queue, {"max_running": 1, "rate": 0.5})))
        held = yield from self.claim(5)
        yield from self.refusal("delete a running one", delete_job(held[0].id))
        self.say("configure", (yield from configure_queue(self.queue, {"max_running": None, "rate": None})))
        yield from self.settle(held[0], Outcome.FAIL, permanent="bad_payload", job_type=held[0].type)
        yield from self.add("stays", priority=-(2**31))
        shown = yield from get_queue(self.queue)
        self.say("purge", (yield from purge_queue(self.queue, sequence=shown.sequence - 1, as_of_ms=shown.as_of_ms)))

    def follow_up(self) -> Plan[None]:
        [parent] = yield from self.claim()
        elsewhere = self.job("elsewhere", {"n": 1}, queue=f"{self.queue}.next")
        yield from self.settle(parent, follow_ups=(self.job("sibling"), elsewhere))
        self.say("forward", (yield from forward_follow_ups(self.queue)))
        self.say("forward again", (yield from forward_follow_ups(self.queue)))
        self.say("elsewhere", (yield from get_job(elsewhere.id)))

    def use_steps(self) -> Plan[None]:
        job_id = yield from self.add("with steps", priority=99)
        [job] = yield from self.claim()
        self.say("save", (yield from save_step_call(self.queue, job_id, job.token, "charge", b"1", duration_ms=1)))
        yield from self.settle(job, Outcome.SUSPEND, wait=Wait(StepKind.APPROVAL, "check", 60_000))
        self.say("approvals", (yield from list_approvals(self.queue)))
        self.say("signal", (yield from signal_job(job_id, "paid", b"2")))
        self.say("decide", (yield from decide_step(job_id, "check", approved=True)))
        yield from self.settle(*(yield from self.claim()), Outcome.SUSPEND, wait=Wait(StepKind.SIGNAL, "paid", 60_000))
        there, parent = f"{self.queue}.next", Parent(job_id, self.queue, "with steps")
        children = tuple(replace(self.job(name, queue=there, priority=99), parent=parent) for name in ("done", "late"))
        wait = Wait(StepKind.CHILDREN, "map", 60_000, children=tuple(Child(child.id, there) for child in children))
        yield from self.settle(*(yield from self.claim()), Outcome.SUSPEND, wait=wait, follow_ups=children)
        yield from forward_follow_ups(self.queue)
        [child] = (yield from exchange_call(there, run_id="w1", number=1, lease_ms=60_000, want=1)).claimed
        completion = Settlement(child.id, child.token, Outcome.COMPLETE, result=b"3")
        yield from exchange_call(there, run_id="w1", number=2, lease_ms=60_000, want=0, settlements=[completion])
        yield from forward_follow_ups(there)
        self.say("skip", (yield from skip_step(job_id, "map")))
        yield from forward_follow_ups(self.queue)
        assert (yield from get_job(children[1].id)).state is JobState.CANCELLED
        [job] = yield from self.claim()
        stored = yield from load_steps_call(self.queue, job_id, job.token)
        assert stored is not None
        assert [child.result for child in stored.steps[StepKind.CHILDREN, "map"].children] == [b"3", None]
        yield from self.settle(job)
        self.say("steps", (yield from list_steps(job_id, with_values=True)))

    def look(self) -> Plan[None]:
        for state in JobState:
            self.say(state, (yield from list_jobs(self.queue, state)))
        for job_id in sorted(self.names, key=lambda job_id: self.names[job_id]):
            yield from self.refusal(f"job {self.names[job_id]}", get_job(job_id))
            lines = yield from get_job_log(self.queue, job_id)
            self.say("log", [(line.number, line.text) for line in lines])
        self.say("groups", (yield from list_error_groups(self.queue)).items)
        self.say("queue", (yield from get_queue(self.queue)))
        throughput = yield from get_throughput(seconds=600, queue=self.queue)
        totals = {name: sum(getattr(point, name) for point in throughput.points) for name in SERIES}
        self.say("throughput", totals)
        report = WorkerReport(
            id="w1",
            host="h",
            pid=1,
            version="1",
            queues=(self.queue,),
            types=("a",),
            slots=2,
            state=WorkerState.RUNNING,
            rss_bytes=1,
            started_ms=1,
            longest_renewal_gap_ms=0,
            running_count=0,
            running=(),
            ttl_ms=60_000,
        )
        self.say("register", (yield from register_worker(report)))
        self.say("command", (yield from command_worker("w1", "quiet")))
        told = yield from register_worker(report)
        self.say("register", told)
        self.say("confirm", (yield from register_worker(report, confirmed_command_id=told.command_id)))
        self.say("workers", [worker.id for worker in (yield from list_workers()).items])
        self.say("worker", (yield from get_worker("w1")).id)
        self.say("deregister", (yield from deregister_worker("w1", [self.queue])))
        for text in ("", "type:stays", "state:dead error:BAD_"):
            found = yield from find_jobs(parse_query(text).narrow(queue=self.queue), limit=100)
            self.say("search", (sorted(job.type for job in found.items), found.total, found.searched, found.next))
            self.say("count", (yield from count_jobs(parse_query(text).narrow(queue=self.queue))).total)
        later = yield from self.add("later", delay_ms=60_000)
        self.say("promote", (yield from promote_job(later, action_id="op-5")))
        self.say("promote again", (yield from promote_job(later, action_id="op-5")))
        yield from self.refusal("promote a ready one", promote_job(later, action_id="op-6"))
        self.say("purge the dead", (yield from purge_dead_jobs(self.queue, before_ms=2**50)))

    def _plain(self, value: Any) -> Any:
        """An answer without what differs from run to run: ids become names, times and tokens go."""
        if isinstance(value, Page) and all(isinstance(item, Job) for item in value.items):
            # Jobs that ended in one millisecond stand in the order of their ids.
            value = replace(
                value,
                items=tuple(sorted(value.items, key=lambda job: job.type if job.finished_at or job.deletion else "")),
            )
        if isinstance(value, QueueInfo):
            value = replace(value, oldest_ready_s=None, as_of_ms=0)
        if isinstance(value, msgspec.Struct) or (is_dataclass(value) and not isinstance(value, type)):
            named = value.__struct_fields__ if isinstance(value, msgspec.Struct) else [f.name for f in fields(value)]
            shown = [name for name in named if name not in _VARYING]
            return type(value).__name__, {name: self._plain(getattr(value, name)) for name in shown}
        if isinstance(value, str):
            return str(value).replace(self.queue, "<queue>") if value not in self.names else self.names[value]
        if isinstance(value, Mapping):
            return {self._plain(str(name)): self._plain(part) for name, part in value.items()}
        if isinstance(value, Sequence) and not isinstance(value, bytes):
            return [self._plain(part) for part in value]
        return "<time>" if isinstance(value, datetime) else value


_VARYING = frozenset(
    {
        "token",
        "fence",
        "lease",
        "created_at_ms",
        "ready_at_ms",
        "next_due_ms",
        "wait_ms",
        "key",
        "group",
        "started_ms",
        "command_id",
    }
)
