"""Random actions on jobs with keys: no claim exceeds a limit, no slot stays idle, and every job ends."""

import random
from collections import Counter
from contextlib import suppress

import pytest

from leaseforge.core.transitions.actions import jobs as job_actions
from leaseforge.core.transitions.actions import queues as queue_actions
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.claim import Claim
from leaseforge.model.errors import InvalidTransition, JobNotFound
from leaseforge.model.states import JobState
from tests.support.audit import audit_all
from tests.support.live_queue import LiveQueue, replies_lost

OWN_LIMITS = {"a": 1, "b": 2, "c": None}


class Scenario:
    def __init__(self, live_queue: LiveQueue, seed: int) -> None:
        self.line = live_queue
        self.random = random.Random(seed)
        self.keys: dict[str, str] = {}
        self.running: list[Claim] = []
        self.queue_limit: int | None = None

    def limit(self, key: str) -> int:
        return 1 if OWN_LIMITS[key] == 1 else self.queue_limit or OWN_LIMITS[key] or 1000

    def enqueue(self) -> None:
        key = self.random.choice("abc")
        ids = self.line.add_many(3, key=key, key_limit=OWN_LIMITS[key], priority=self.random.randrange(2))
        self.keys |= dict.fromkeys(ids, key)

    def claim(self) -> None:
        want = self.random.randint(1, 6)
        claimed: list[Claim] = []
        for _ in range(3):  # like a worker, it claims again while it has room and more jobs are ready
            answer = self.line.exchange(want - len(claimed))
            claimed += answer.claimed
            if len(claimed) == want or not answer.more:
                break
        self.running += claimed
        used = Counter(self.keys[job.id] for job in self.running)
        assert all(used[key] <= self.limit(key) for key in (self.keys[job.id] for job in claimed))
        if len(claimed) < want:
            held = {str(job.key) for job in self.line.jobs(JobState.SCHEDULED) if job.waits_for}
            assert all(used[key] >= self.limit(key) for key in held)

    def settle(self) -> None:
        if self.running:
            job = self.running.pop(self.random.randrange(len(self.running)))
            self.line.settle(job, self.random.choice(list(Outcome)))

    def lose_lease(self) -> None:
        if self.running:
            self.line.expire(self.running.pop().id)
            self.line.sweep()

    def reach_due_time(self) -> None:
        self.line.make_due(self.random.choice(list(self.keys)))

    def change_limit(self) -> None:
        self.queue_limit = self.random.choice([None, 1, 3])
        self.line.run(queue_actions.configure_queue(self.line.name, {"key_limit": self.queue_limit}))

    def operate(self) -> None:
        job, action_id = self.random.choice(list(self.keys)[-12:]), str(self.random.random())
        plans = [
            job_actions.cancel_job(job, action_id=action_id),
            job_actions.promote_job(job, action_id=action_id),
            job_actions.requeue_job(job, action_id=action_id),
            job_actions.restore_job(job, action_id=action_id),
            job_actions.reprioritise_job(job, self.random.randrange(2), action_id=action_id),
            job_actions.reschedule_job(job, delay=60, action_id=action_id),
            job_actions.delete_job(job),
            queue_actions.purge_queue(self.line.name, sequence=len(self.keys) // 2, as_of_ms=self.line.now_ms()),
        ]
        with suppress(InvalidTransition, JobNotFound):
            self.line.run(replies_lost(self.random.choice(plans)))


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 60))])
@pytest.mark.slow
def test_limits_hold_and_every_job_ends(redis_url: str, seed: int) -> None:
    with LiveQueue(redis_url) as line:
        scenario = Scenario(line, seed)
        frequent = [scenario.claim, scenario.settle, scenario.operate]
        rare = [scenario.enqueue, scenario.lose_lease, scenario.reach_due_time, scenario.change_limit]
        for step in [scenario.enqueue, *scenario.random.choices(3 * frequent + rare, k=200)]:
            step()
        seen = audit_all(line.raw, line.name)

        line.make_due(*(job for job, record in seen.records.items() if "waits" not in record))
        scenario.claim()
        while scenario.running:
            line.settle(scenario.running.pop(), Outcome.COMPLETE)
            scenario.claim()

        assert line.size(JobState.READY, JobState.SCHEDULED, JobState.RETRYING) == 0
        audit_all(line.raw, line.name)
