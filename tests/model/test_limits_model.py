"""Random actions against a plain model of expiry, debounce, paused keys and the rate of a key."""

import random
from dataclasses import dataclass

import pytest

from leaseforge import named_job
from leaseforge.core.transitions.actions import jobs as job_actions
from leaseforge.core.transitions.actions import queues as queue_actions
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.core.transitions.settle.settlements import Outcome
from tests.support.audit import audit_all
from tests.support.live_queue import LiveQueue, replies_lost

INTERVAL_MS = 1_000_000
HOUR_S = 3600


@dataclass
class ModelJob:
    """`state` is delayed, due (ready or held), running, completed, cancelled or expired."""

    payload: bytes
    key: str | None
    state: str
    unique: str | None
    expires: bool
    is_late: bool = False
    was_due: bool = False


class Scenario:
    def __init__(self, live_queue, seed):
        self.live_queue, self.random = live_queue, random.Random(seed)
        self.jobs, self.holders, self.running, self.requests = {}, {}, [], []
        self.paused, self.started_keys, self.has_rate = set(), set(), False
        self.change_rate()

    def pick(self, *states):
        ids = [job_id for job_id, job in self.jobs.items() if job.state in states]
        return self.random.choice(ids) if ids else None

    def run(self, plan):
        return self.live_queue.run(replies_lost(plan) if self.random.random() < 0.3 else plan)

    def enqueue(self):
        choose = self.random.choice
        key, unique, expires = choose(["a", "b", None]), choose(["x", "y", None]), choose([HOUR_S, None])
        payload = b"%d" % len(self.requests) * choose([1, 70])
        options = {"key": key, "unique": unique, "debounce": unique and HOUR_S, "expires": expires}
        request = named_job("work", payload, queue=self.live_queue.name, **options)
        holder = self.jobs.get(self.holders.get(unique))
        expected = self.holders[unique] if holder and holder.state == "delayed" and not holder.was_due else request.id
        self.jobs[expected] = ModelJob(payload, key, "delayed" if unique else "due", unique, bool(expires))
        if unique:
            self.holders[unique] = expected
        self.requests.append((request, expected))
        assert self.run(enqueue_job(request)).id == expected

    def repeat_request(self):
        request, expected = self.random.choice(self.requests[-5:])
        assert self.live_queue.run(enqueue_job(request)).id == expected

    def reach_due_time(self):
        if job_id := self.pick("delayed"):
            self.live_queue.make_due(job_id)
            self.live_queue.sweep()
            self.jobs[job_id].state, self.jobs[job_id].was_due = "due", True

    def reach_expiry(self):
        job_id = self.pick("due", "running")
        if job_id and self.jobs[job_id].expires:
            self.live_queue.raw.hset(self.live_queue.record_key(job_id), "expires_at", 1)
            self.jobs[job_id].is_late = True
            self.live_queue.make_due(job_id)  # a held job is due when it expires

    def pass_interval(self):
        self.live_queue.age_key_rates(INTERVAL_MS)
        self.started_keys.clear()

    def change_rate(self):
        self.has_rate = self.random.random() < 0.5
        rate = 1000 / INTERVAL_MS if self.has_rate else None
        self.run(queue_actions.configure_queue(self.live_queue.name, {"key_rate": rate}))

    def pause_or_resume(self):
        key = self.random.choice("ab")
        action = queue_actions.resume_queue if key in self.paused else queue_actions.pause_queue
        self.run(action(self.live_queue.name, key=key))
        self.paused ^= {key}

    def may_start(self, job):
        is_limited = job.key in self.paused or (self.has_rate and job.key in self.started_keys)
        return job.state == "due" and not job.is_late and not is_limited

    def claim(self):
        """Claims until the queue says that it has nothing more: then no job that may start is left."""
        while True:
            answer = self.live_queue.exchange(self.random.randint(1, 3))
            for claim in answer.claimed:
                job = self.jobs[claim.id]
                assert self.may_start(job)
                assert claim.payload == job.payload
                job.state = "running"
                self.running.append(claim)
                if self.has_rate and job.key:
                    self.started_keys.add(job.key)
            if not answer.more and answer.wait_ms != 1:
                break
        assert [job for job in self.jobs.values() if self.may_start(job)] == []
        for job in self.jobs.values():
            if job.state == "due" and job.is_late:
                job.state = "expired"

    def settle(self):
        if self.running:
            claim = self.running.pop(self.random.randrange(len(self.running)))
            outcome, job = self.random.choice([Outcome.COMPLETE, Outcome.FAIL, Outcome.RELEASE]), self.jobs[claim.id]
            self.live_queue.settle(claim, outcome, delay_ms=600_000)
            after_failure = "expired" if job.is_late else "delayed"
            job.state = {Outcome.COMPLETE: "completed", Outcome.FAIL: after_failure, Outcome.RELEASE: "due"}[outcome]

    def cancel(self):
        if job_id := self.pick("delayed", "due"):
            self.run(job_actions.cancel_job(job_id, action_id="cancel"))
            self.jobs[job_id].state = "cancelled"

    def compare(self):
        seen = audit_all(self.live_queue.raw, self.live_queue.name)
        assert {job_id: state_of(record) for job_id, record in seen.records.items()} == {
            job_id: job.state for job_id, job in self.jobs.items()
        }
        assert seen.counts.get("expired", 0) == sum(job.state == "expired" for job in self.jobs.values())


def state_of(record):
    if record["state"] == "ready" or record.get("waits") == "key":
        return "due"
    return record.get("reason") or {"scheduled": "delayed", "retrying": "delayed"}.get(record["state"], record["state"])


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 60))])
@pytest.mark.slow
def test_engine_follows_the_model(redis_url, seed):
    with LiveQueue(redis_url) as live_queue:
        scenario = Scenario(live_queue, seed)
        frequent = [scenario.enqueue, scenario.claim, scenario.settle, scenario.reach_due_time, scenario.reach_expiry]
        rare = [scenario.repeat_request, scenario.pass_interval, scenario.change_rate, scenario.pause_or_resume]
        steps = scenario.random.choices([*3 * frequent, *rare, scenario.cancel], k=300)
        for number, step in enumerate([scenario.enqueue, *steps]):
            step()
            for marker in live_queue.raw.keys(live_queue.key("idem:request:*")):
                live_queue.raw.persist(marker)  # a slow machine must not let a request be forgotten
            if number % 30 == 0:
                scenario.compare()
