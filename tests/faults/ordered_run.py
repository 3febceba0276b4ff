"""Ordered jobs that fail, snooze and sleep, workers that are killed, and the check that no key ran out of order."""

import os
import random
import signal

from leaseforge.core.queries.queues import get_queue
from leaseforge.model.states import ENDED, JobState
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from tests.faults.workers import Crew
from tests.support.waiting import eventually
from tests.worker.workers import enqueue

KEYS = 20
JOBS = 300


class OrderedRun:
    def __init__(self, store: Store, crew: Crew, chance: random.Random) -> None:
        self.store, self.crew = store, crew
        self.jobs = [
            new_job(
                "interrupted",
                chance.choice(["fail", "snooze", "sleep", "continue", "", "", "", ""]),
                key=f"key {number % KEYS}",
                ordered=True,
                priority=chance.randrange(3),
                delay_ms=chance.choice([0, 0, 0, 200]),
                backoff_base_ms=10,
            )
            for number in range(JOBS)
        ]

    async def start(self, *, kills: int) -> None:
        """Enqueues the jobs, and kills workers in the middle of their work."""
        await enqueue(self.store, *self.jobs)
        for _ in range(kills):
            goal = len(self.crew.ledger.noted("start")) + 2 * KEYS
            worker = self.crew.worker()
            await eventually(lambda goal=goal: len(self.crew.ledger.noted("start")) >= goal)
            os.kill(worker.pid, signal.SIGKILL)
            worker.wait()

    async def check(self) -> None:
        """Waits for all jobs. No job may have written a note after a later job of its key."""
        await eventually(self._has_ended, within_s=90)
        numbers = {job.id: number for number, job in enumerate(self.jobs)}
        noted = [numbers[line.job] for line in self.crew.ledger.lines()]
        by_key = [[number for number in noted if number % KEYS == key] for key in range(KEYS)]
        assert [each for each in by_key if each != sorted(each)] == []
        assert {line.job for line in self.crew.ledger.noted("end")} == numbers.keys()

    async def _has_ended(self) -> bool:
        counts = (await self.store.run(get_queue("default"))).counts
        return not any(counts[state] for state in JobState if state not in ENDED)
