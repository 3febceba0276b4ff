"""Runs the claiming parts of real workers on the virtual clock, and records what they do."""

import asyncio
import random
import uuid
from collections import Counter
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple

from leaseforge import task
from leaseforge.core.transitions.actions.queues import configure_queue, pause_queue
from leaseforge.core.transitions.enqueue.calls import enqueue_call
from leaseforge.model.validation import new_job
from leaseforge.tasks.registry import Registry
from leaseforge_worker.claiming.loop import LANES
from leaseforge_worker.job_runner import JobRunner
from leaseforge_worker.loops.follow_up_forwarder import FollowUpForwarder
from leaseforge_worker.loops.sweeper import QueueSweeper
from leaseforge_worker.monitoring.monitor import Monitor
from leaseforge_worker.queue_order import parse_queues
from leaseforge_worker.settings import WorkerSettings
from tests.simulation.virtual import DistantStore, VirtualLoop, VirtualRedis, queue_of

LEASE_S = 600
"""Outlasts a run, because no thread renews leases here."""


@dataclass
class Job:
    queue: str
    seconds: float
    key: str | None
    enqueued_at: float
    claims: list["Exchange"] = field(default_factory=list)
    started_at: float | None = None
    attempt: int = 0


class Exchange(NamedTuple):
    worker: int
    queue: str
    sent_at: float
    at: float
    is_claim: bool
    """It asks for jobs, or has nothing to settle."""
    jobs: int


@dataclass
class Record:
    """What happened in a run. The time from `start` to `end` counts, the time before it warms the workers up."""

    start: float = 0.0
    end: float = 0.0
    jobs: dict[str, Job] = field(default_factory=dict)
    exchanges: list[Exchange] = field(default_factory=list)
    calls: Counter = field(default_factory=Counter)
    forwarded: int = 0
    """The follow-ups that were sent to their queue, with all copies."""
    forwarded_at: dict[str, float] = field(default_factory=dict)
    """When the first follow-up left the outbox of each queue."""

    def enqueued(self, queue):
        return [job for job in self.jobs.values() if job.queue == queue]

    def started(self, queue):
        """Returns the jobs of a queue that have started, in that order."""
        jobs = (job for job in self.enqueued(queue) if job.started_at is not None)
        return sorted(jobs, key=lambda job: job.started_at)


class Fleet:
    """Workers that serve the same queues."""

    def __init__(self, url, *, queues, workers, slots, round_trip_s, seed):
        self.chance = random.Random(seed)
        self.record = Record()
        self.unclaimed = Counter()
        self.claimed = asyncio.Event()
        self.follow_ups = 0
        """Each job creates this many, in a queue that no worker serves."""
        self._url, self._workers, self._round_trip_s, self._seed = url, workers, round_trip_s, seed
        self._settings = WorkerSettings(queues=parse_queues(queues), concurrency=slots, lease_s=LEASE_S)
        self._runners = []

    def run(self, main):
        """Runs a coroutine function in a task group, which gets the workers too. Returns the record."""
        state = random.getstate()
        random.seed(self._seed)  # the workers draw from it
        self._redis = VirtualRedis(self._url)
        try:
            with asyncio.Runner(loop_factory=VirtualLoop) as runner:
                runner.run(self._run(main))
        finally:
            self._redis.close()
            random.setstate(state)
        return self.record

    @property
    def now(self):
        return asyncio.get_running_loop().time()

    def start(self, coroutine):
        self._tasks.append(self._group.create_task(coroutine))

    def start_workers(self):
        for number in range(self._workers):
            self._start_worker(number)

    def set_limits(self, queue, **limits):
        self._redis.run(configure_queue(queue, limits))

    def pause(self, queue):
        self.set_limits(queue, rate=None)  # creates the queue
        self._redis.run(pause_queue(queue))

    def enqueue(self, queue, lengths_s, options=dict):
        """Enqueues a job for each length. `options` returns those of the next job."""
        jobs = []
        for seconds in lengths_s:
            job = new_job("run", id=uuid.UUID(int=len(self.record.jobs) + 1), queue=queue, **options())
            self.record.jobs[job.id] = Job(queue, seconds, job.key, self.now)
            jobs.append(job)
        self.unclaimed[queue] += len(jobs)
        for first in range(0, len(jobs), 1000):
            self._redis.run(enqueue_call(queue, jobs[first : first + 1000]))

    async def _run(self, main):
        self._tasks = []
        async with asyncio.TaskGroup() as self._group:
            await main(self)
            self.record.end = self.now
            for runner in self._runners:
                runner.slots.pause()
                runner.slots.give_back_waiting()
                runner.close()
            for started in self._tasks:
                started.cancel()

    def _start_worker(self, number):
        @task(name="run")
        async def run(ctx):
            job = self.record.jobs[ctx.job_id]
            job.started_at, job.attempt = self.now, ctx.attempt
            await asyncio.sleep(job.seconds)
            for _ in range(self.follow_ups):
                ctx.enqueue("next", queue="next")

        monitor = Monitor(asyncio.get_running_loop().time)
        store = DistantStore(
            self._redis,
            round_trip_s=self._round_trip_s,
            chance=random.Random(f"{self._seed} {number}"),
            observe=partial(self._observe, number),
        )
        forwarder = FollowUpForwarder(store=store, monitor=monitor)
        jobs = JobRunner(
            self._settings,
            Registry([run]),
            state=None,
            run_id=f"worker-{number}",
            store=store,
            forwarder=forwarder,
            renew_soon=lambda: None,
            slots_exhausted=lambda: None,
            recycle=lambda _reason: None,
            monitor=monitor,
        )
        self._runners.append(jobs)
        queues = self._settings.queues.names
        for claim_loop in map(jobs.add_queue, queues):
            for lane in LANES:
                self.start(claim_loop.run(lane))
        sweeper = QueueSweeper(
            self._settings,
            store=store,
            queues=lambda: queues,
            consumers=lambda: dict.fromkeys(queues, self._workers),
            forward=forwarder.forward_later,
            monitor=monitor,
            after_beat=lambda: None,
        )
        for loop in (sweeper, jobs.create_waiter(), forwarder):
            self.start(loop.run())

    def _observe(self, worker, call, reply, sent_at):
        self.record.calls[call.script.name] += 1
        if call.script.name == "enqueue_forwarded":
            self.record.forwarded += len(reply.jobs)
        if call.script.name == "remove_forwarded" and call.rest:
            self.record.forwarded_at.setdefault(queue_of(call), self.now)
        if call.script.name != "exchange":
            return
        is_claim = dict(call.args)["want"] > 0 or not call.rest
        exchange = Exchange(worker, queue_of(call), sent_at, self.now, is_claim, len(reply.claimed))
        self.record.exchanges.append(exchange)
        for claim in reply.claimed:
            job = self.record.jobs[claim.id]
            self.unclaimed[job.queue] -= not job.claims
            job.claims.append(exchange)
        if reply.claimed:
            self.claimed.set()
