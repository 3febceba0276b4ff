"""Runs a batch over several queues one Redis call at a time, and keeps its own record of the members."""

import random
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from leaseforge import Client, JobRef, JobState, Members, NewJob, named_job
from leaseforge.client.operations import Operations
from leaseforge.core.queries.jobs import list_jobs
from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge.core.transitions.enqueue.calls import register_queue
from leaseforge.core.transitions.outbox.follow_ups import forward_follow_ups
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.model.claim import Claim
from leaseforge.store.call import Call, Pause, Plan

QUEUES = ("reports", "pages", "invoices")
HOME = QUEUES[0]


class BatchSimulation:
    """A batch with one member in each of `member_queues`. A member's type has its number."""

    def __init__(self, client: Client, name: str, member_queues: Sequence[str]) -> None:
        self.client = client
        self.outcomes = ["open"] * len(member_queues)
        self.reports: list[Call[Any]] = []
        self._name = name
        self._member_queues = member_queues
        self._exchanges = 0
        for queue in QUEUES:
            client.run(register_queue(queue))

    def producer(self) -> Plan[JobRef]:
        """Creates the batch. Each call makes new job ids, as a restarted program does."""
        jobs = [_member(number, queue) for number, queue in enumerate(self._member_queues)]
        return Operations().batch(jobs, then=named_job("then", queue=HOME, idempotency_key=self._name), within=3600)

    def steps(self, plan: Plan[Any], is_reply_lost: Callable[[], bool] = lambda: False) -> Iterator[bool]:
        """Runs a plan and pauses after each call. To kill the process, stop iterating."""
        reply = None
        while True:
            try:
                call = plan.send(reply)
            except StopIteration:
                return
            if isinstance(call, Pause):
                reply = None
                continue
            assert isinstance(call, Call)
            if call.script.name == "receive_reports":
                self.reports.append(call)
            if is_reply_lost():
                self.client.run(call)
            reply = self.client.run(call)
            yield True

    def work(self, queue: str, outcome: str = "completed", *, adds_to: str | None = None) -> bool:
        """Runs the next member and erases it, so that its id cannot prevent a duplicate. False if there is none."""
        if "open" not in self.outcomes or not (claims := self._exchange(queue)):
            return False
        [claim] = claims
        self._record(claim.type, outcome)
        settlement = Settlement(claim.id, claim.token, Outcome.COMPLETE)
        if outcome == "dead":
            settlement = Settlement(claim.id, claim.token, Outcome.FAIL, error_kind="Bounced", permanent="permanent")
        elif adds_to:
            member = replace(_member(len(self.outcomes), adds_to), batch=claim.batch, batch_queue=claim.batch_queue)
            self.outcomes.append("open")
            settlement = Settlement(claim.id, claim.token, Outcome.COMPLETE, follow_ups=(member,))
        self._exchange(queue, settlement)
        self.client.delete(JobRef(claim.id, queue, True), erase=True)
        return True

    def operate(self, queue: str, action: str) -> None:
        """Cancels or deletes the first ready member, or purges all."""
        jobs = self.client.run(list_jobs(queue, JobState.READY)).items
        for job in jobs if action == "purge" else jobs[:1]:
            self._record(job.type, "cancelled" if action == "cancel" else "removed")
        if jobs:
            getattr(self.client, action)(queue if action == "purge" else jobs[0].id)

    def check_still_waits(self) -> None:
        """Fails if the batch has ended although a member is open."""
        if "open" in self.outcomes:
            jobs = self.client.run(list_jobs(HOME, JobState.SCHEDULED)).items
            assert [job.waits_for for job in jobs] in ([], ["batch"]), f"ended too early: {self.outcomes}"

    def finish(self) -> None:
        """Restarts all processes and checks that `then` runs once, last, with the right counts."""
        self.client.run(self.producer())
        for queue in QUEUES * 3:
            while self.work(queue):
                self.check_still_waits()
            self.client.run(forward_follow_ups(queue))
            self.check_still_waits()
        assert "open" not in self.outcomes
        [then] = self._exchange(HOME)
        assert (then.type, then.members) == ("then", Members(**Counter(self.outcomes)))
        self._exchange(HOME, Settlement(then.id, then.token, Outcome.COMPLETE))
        for report in self.reports[:3]:
            self.client.run(report)
        assert self.client.run(self.producer()).id == then.id
        assert self.client.job(then.id).members == then.members
        assert not any(self._exchange(queue) for queue in QUEUES)

    def _record(self, job_type: str, outcome: str) -> None:
        assert job_type != "then", f"ended too early: {self.outcomes}"
        number = int(job_type.removeprefix("member"))
        assert self.outcomes[number] == "open", f"member {number} was stored twice"
        self.outcomes[number] = outcome

    def _exchange(self, queue: str, *settlements: Settlement) -> Sequence[Claim]:
        self._exchanges += 1
        want = 0 if settlements else 1
        call = exchange_call(
            queue, run_id=self._name, number=self._exchanges, lease_ms=60_000, want=want, settlements=settlements
        )
        return self.client.run(call).claimed


def run_random_batch(client: Client, seed: int) -> None:
    """Interleaves a producer, forwarders, workers and an operator. Processes die; reports are lost, late or doubled."""
    print(f"seed {seed}")
    rng = random.Random(seed)
    batch = BatchSimulation(client, f"seed{seed}", rng.choices(QUEUES, k=rng.randint(1, 12)))
    programs: list[Callable[[], Plan[Any]]] = [batch.producer, *(partial(forward_follow_ups, name) for name in QUEUES)]
    processes: list[Iterator[bool]] = [iter(()) for _ in programs]
    for _ in range(1000):
        if "open" not in batch.outcomes:
            break
        queue, chance = rng.choice(QUEUES), rng.random()
        if chance < 0.7:
            index = rng.randrange(len(programs))
            if rng.random() < 0.05 or not next(processes[index], False):
                processes[index] = batch.steps(programs[index](), lambda: rng.random() < 0.2)
        elif chance < 0.88:
            batch.work(queue, rng.choice(["completed", "completed", "dead"]), adds_to=rng.choice([None, *QUEUES]))
        elif chance < 0.94:
            batch.operate(queue, rng.choice(["cancel", "delete", "purge"]))
        elif batch.reports:
            client.run(rng.choice(batch.reports))
        batch.check_still_waits()
    batch.finish()


def _member(number: int, queue: str) -> NewJob:
    return named_job(f"member{number}", queue=queue)
