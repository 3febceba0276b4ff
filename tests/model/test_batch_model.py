"""A batch over three queues, with the calls of producers, workers and forwarders in random order.

Each plan may crash after any call, and any report may arrive again later. The model is the outcome of each member.
"""

from collections import Counter
from contextlib import ExitStack
from dataclasses import replace
from random import Random
from typing import Any

import pytest

from leaseforge.core.transitions.outbox.follow_ups import forward_follow_ups
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.batches.producer import create_batch
from leaseforge.model.job_request import NewJob
from leaseforge.model.jobs import Members
from leaseforge.model.validation import new_job
from leaseforge.store.call import Call, Plan
from tests.support.live_queue import LiveQueue

OUTCOMES = {
    Outcome.COMPLETE: "completed",
    Outcome.FAIL: "dead",
    Outcome.CANCELLED: "cancelled",
    Outcome.RELEASE: "open",
}


class Simulation:
    def __init__(self, queues: list[LiveQueue], seed: int) -> None:
        self.queues, self.home, self.random = queues, queues[0], Random(seed)
        self.model: dict[str, str] = {}
        self.then = new_job("then", queue=self.home.name)
        self.first = [self.new_member() for _ in range(self.random.randint(1, 2))]
        self.plans: dict[str | None, tuple[Plan[Any], Any]] = {}
        self.reports: list[Call[Any]] = []
        self.seen: list[Members | None] = []

    def new_member(self) -> NewJob:
        job = new_job("work", queue=self.random.choice(self.queues).name)
        self.model[job.id] = "open"
        return replace(job, batch=self.then.id, batch_queue=self.home.name)

    def advance_plan(self) -> None:
        """Runs one call of a queue's forwarder, or of the producer. A plan that ends or crashes starts again."""
        queue = self.random.choice([None, *(queue.name for queue in self.queues)])
        fresh = forward_follow_ups(queue) if queue else create_batch(self.first, self.then)
        plan, reply = self.plans.pop(queue, (fresh, None))
        try:
            call = plan.send(reply)
        except StopIteration:
            return
        reply = self.home.run(call) if isinstance(call, Call) else None
        if isinstance(call, Call) and call.script.name == "receive_reports":
            self.reports.append(call)
        if self.random.random() > 0.05:
            self.plans[queue] = (plan, reply)

    def repeat_report(self) -> None:
        if self.reports:
            self.home.run(self.random.choice(self.reports))

    def work(self) -> None:
        queue = self.random.choice(self.queues)
        for claimed in queue.claim():
            if claimed.id == self.then.id:
                self.seen.append(claimed.members)
                queue.settle(claimed, Outcome.COMPLETE)
                continue
            outcome = self.random.choices(list(OUTCOMES), [7, 1, 1, 1])[0]
            added = (self.new_member(),) if outcome is Outcome.COMPLETE and len(self.model) < 6 else ()
            queue.settle(claimed, outcome, follow_ups=added, permanent="broken")
            self.model[claimed.id] = OUTCOMES[outcome]

    def run(self) -> None:
        for action in self.random.choices([self.advance_plan, self.work, self.repeat_report], [8, 2, 1], k=5000):
            action()
            if self.seen:
                return


@pytest.mark.parametrize("rounds", [15, pytest.param(500, marks=[pytest.mark.soak, pytest.mark.timeout(1800)])])
@pytest.mark.slow
def test_then_runs_once_after_all_members_with_their_counts(redis_url: str, rounds: int) -> None:
    with ExitStack() as stack:
        queues = [stack.enter_context(LiveQueue(redis_url, name)) for name in ("home", "mail", "print")]
        for seed in range(rounds):
            simulation = Simulation(queues, seed)

            simulation.run()
            simulation.repeat_report()

            assert "open" not in simulation.model.values(), f"seed {seed}"
            assert simulation.seen == [Members(**Counter(simulation.model.values()))], f"seed {seed}"
            assert not simulation.home.claim()
