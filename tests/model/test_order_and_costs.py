"""Random actions on ordered jobs with costs: only the first of a line starts, each start pays, and no line stalls.

The model reads only the states of the jobs. It keeps the lines and the debts itself.
"""

import random
from contextlib import suppress

import pytest

from leaseforge.core.transitions.actions import jobs as job_actions
from leaseforge.core.transitions.actions import queues as queue_actions
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.bulk.model import BulkChange
from leaseforge.model.errors import InvalidTransition, JobNotFound
from tests.support.audit import TERMINAL, audit_all
from tests.support.bulk_rounds import Runner
from tests.support.live_queue import LiveQueue, replies_lost

UNIT_MS = 400_000
"""The time for one unit. It is far longer than a run, so only `pass_time` counts."""
BURST = 6
KEYS = "abc"


class Scenario:
    def __init__(self, queue, seed):
        self.queue = queue
        self.runner = Runner(queue)
        self.random = random.Random(seed)
        self.jobs = {}
        self.states = {}
        self.running = {}
        self.started = set()
        self.paused = set()
        self.tokens = None
        self.key_waits = None

    def observe(self):
        pipeline = self.queue.raw.pipeline(transaction=False)
        for job in self.jobs:
            pipeline.hmget(self.queue.record_key(job), "state", "waits")
        self.states = {
            job: "held" if waits == b"key" else state.decode()
            for job, (state, waits) in zip(self.jobs, pipeline.execute(), strict=True)
            if state and state.decode() not in TERMINAL
        }
        self.started &= self.states.keys()
        self.running = {job: claim for job, claim in self.running.items() if self.states.get(job) == "running"}

    def may_start(self, job):
        key = self.jobs[job]["key"]
        line = [each for each in self.states if self.jobs[each]["key"] == key and self.jobs[each]["ordered"]]
        return (
            (job not in line or job == min(line, key=lambda each: each not in self.started))
            and all(self.jobs[each]["key"] != key for each in self.running)
            and not self.paused & {None, key}
            and (self.tokens is None or self.tokens >= 1)
            and (self.key_waits is None or self.key_waits[key] <= 0)
        )

    def enqueue(self):
        choice = self.random.choice
        for _ in range(3):
            fields = {"key": choice(KEYS), "ordered": self.random.random() < 0.8, "cost": choice([1, 1, 2, 5, 20])}
            job = self.queue.add(**fields, key_limit=1, priority=choice([0, 1]), delay_ms=choice([0, 0, 0, UNIT_MS]))
            self.jobs[job] = fields

    def claim(self):
        want = self.random.randint(1, 4)
        # A claim that holds a job leaves it to the next one to return another.
        claimed = self.queue.claim(want) or self.queue.claim(want) or self.queue.claim(want)
        for claim in claimed:
            assert self.may_start(claim.id)
            self.running[claim.id] = claim
            self.started.add(claim.id)
            job = self.jobs[claim.id]
            if self.tokens is not None:
                self.tokens -= job["cost"]
            if self.key_waits is not None:
                self.key_waits[job["key"]] = job["cost"]
        if not claimed:
            assert not [job for job, state in self.states.items() if state in ("ready", "held") and self.may_start(job)]

    def settle(self):
        if self.running:
            claim = self.random.choice(list(self.running.values()))
            outcome = self.random.choice([*Outcome, Outcome.COMPLETE, Outcome.FAIL])
            self.queue.settle(claim, outcome, max_attempts=self.random.randrange(2))

    def lose_lease(self):
        self.queue.expire(*list(self.running)[:1])
        self.queue.sweep()

    def pass_time(self):
        units = self.random.randint(1, 9)
        self.queue.make_due(*self.random.sample(list(self.jobs), 3))
        self.queue.age_key_rates(units * UNIT_MS)
        if self.tokens is not None:
            self.queue.raw.hincrby(self.queue.key("meta"), "tokens_at", -units * UNIT_MS)
            self.tokens = min(self.tokens + units, BURST)
        if self.key_waits is not None:
            self.key_waits = {key: wait - units for key, wait in self.key_waits.items()}

    def change_limits(self):
        rate, key_rate = (self.random.choice([None, 1000 / UNIT_MS]) for _ in range(2))
        limits = {"rate": rate, "burst": rate and BURST, "key_rate": key_rate, "key_limit": self.random.randint(1, 3)}
        if self.key_waits is None:
            self.queue.age_key_rates(UNIT_MS)  # a key still waits for one unit of an earlier rate
        self.queue.run(queue_actions.configure_queue(self.queue.name, limits))
        self.tokens = rate and (BURST if self.tokens is None else self.tokens)
        self.key_waits = key_rate and (self.key_waits or dict.fromkeys(KEYS, 0))

    def pause_or_resume(self):
        if self.paused:
            self.queue.run(queue_actions.resume_queue(self.queue.name, key=self.paused.pop()))
        else:
            key = self.random.choice([None, *KEYS])
            self.queue.run(queue_actions.pause_queue(self.queue.name, key=key))
            self.paused.add(key)

    def move_away_and_back(self):
        key = self.random.choice(KEYS)
        self.runner.do("move", queue=self.queue.name, key=key)
        self.observe()
        self.runner.do("move", queue="other", change=BulkChange(self.queue.name))

    def operate(self):
        name, action_id = self.queue.name, str(self.random.random())
        job = self.random.choice(list(self.random.choice([self.jobs, self.states, self.running]) or self.jobs))
        plans = [
            job_actions.cancel_job(job, action_id=action_id),
            job_actions.promote_job(job, action_id=action_id),
            job_actions.retry_job(job, action_id=action_id),
            job_actions.requeue_job(job, action_id=action_id),
            job_actions.restore_job(job, action_id=action_id),
            job_actions.restart_job(job, action_id=action_id),
            job_actions.reprioritise_job(job, self.random.randrange(3), action_id=action_id),
            job_actions.reschedule_job(job, delay=600, action_id=action_id),
            job_actions.delete_job(job),
            job_actions.delete_job(job, options=job_actions.DeleteOptions(erase=True)),
            queue_actions.purge_queue(name, sequence=len(self.jobs) // 3, as_of_ms=self.queue.now_ms()),
            queue_actions.purge_dead_jobs(name, before_ms=self.queue.now_ms()),
        ]
        for plan in self.random.sample(plans, 3):
            with suppress(InvalidTransition, JobNotFound):
                self.queue.run(replies_lost(plan))
                return

    def complete_running(self):
        for claim in self.running.values():
            self.queue.settle(claim, Outcome.COMPLETE)

    def run(self, steps):
        for step in steps:
            step()
            self.observe()


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 60))])
@pytest.mark.slow
def test_jobs_start_in_order_within_their_rates_and_all_end(redis_url, seed):
    with LiveQueue(redis_url) as queue:
        scenario = Scenario(queue, seed)
        weights = {
            scenario.claim: 10,
            scenario.settle: 8,
            scenario.operate: 8,
            scenario.pass_time: 4,
            scenario.enqueue: 2,
            scenario.lose_lease: 1,
            scenario.change_limits: 1,
            scenario.pause_or_resume: 1,
        }
        for _ in range(3):
            steps = scenario.random.choices(list(weights), list(weights.values()), k=100)
            scenario.run([scenario.enqueue, *steps, scenario.move_away_and_back])
            audit_all(queue.raw, queue.name)

        if scenario.paused:
            scenario.pause_or_resume()
        queue.make_due(*(job for job, state in scenario.states.items() if state != "held"))
        while scenario.states:  # `claim` fails if a line stalls
            scenario.run([scenario.complete_running, scenario.pass_time, scenario.claim])

        assert not [name for name in audit_all(queue.raw, queue.name).others if name.startswith(("slots:", "held"))]
