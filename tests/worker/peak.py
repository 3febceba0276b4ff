"""Peak hour: a worker whose slots stay busy from a backlog that never ends, and the jobs that overtake an event."""

import asyncio
import contextlib
import time
from collections import Counter
from typing import NamedTuple

from leaseforge import AsyncClient, AsyncSteps, Continue, PermanentFailure, Retry, task
from tests.support.waiting import eventually
from tests.worker.workers import a_worker

SLOTS = 4
TASK_S = 0.01
MOST_OVERTAKERS = SLOTS * (1 + 5 + 12)
"""The jobs in slots, those claimed ahead for 50 ms, and the claims during a look's age plus 100 ms."""
FAN_OUT = 20
STARVED = 3000
"""A test stops waiting for a job after this many others."""


class Start(NamedTuple):
    at: float
    id: str
    queue: str
    is_backlog: bool
    worker: int


class Peak:
    """Each job of the backlog enqueues its own replacement. `starts` lists all attempts in order."""

    def __init__(self, client: AsyncClient, url: str) -> None:
        self.client, self.url = client, url
        self.starts: list[Start] = []
        self.gate = asyncio.Event()
        self.backlog, self.event = self._tasks(0)

    def _tasks(self, worker):
        def note(ctx, is_backlog):
            self.starts.append(Start(time.time(), ctx.job_id, ctx.job.queue, is_backlog, worker))

        @task(name="backlog")
        async def backlog(ctx, options: dict):
            note(ctx, True)
            await asyncio.sleep(TASK_S)
            ctx.enqueue(backlog, options, **options)

        @task(name="event", retry_delay=0.05)
        async def event(ctx, request: tuple[str, dict]):
            note(ctx, False)
            how, options = request
            errors = {"fail": OSError(), "snooze": Retry(after=0.05, counts=False), "die": PermanentFailure("no")}
            if how in errors and ctx.attempt == 1:
                raise errors[how]
            match how:
                case "continue" if ctx.attempt < options.get("parts", 2):
                    return Continue()
                case "gate":
                    await self.gate.wait()
                case "log":
                    ctx.log("done")
                case "follow up":
                    return ctx.enqueue(self.job(**options)).id
                case "fan out":
                    for _ in range(FAN_OUT):
                        ctx.enqueue(self.job(**options))
                case "sleep":
                    await AsyncSteps().sleep("nap", 0.05)
                case "signal":
                    await AsyncSteps().wait_for("go")
                case "child":
                    return await AsyncSteps().call("child", self.job(**options))
            return ctx.job_id

        return backlog, event

    def job(self, how="", argument=None, **options):
        return self.event.job((how, argument or {}), **options)

    async def enqueue(self, how="", argument=None, **options):
        return (await self.client.enqueue(self.job(how, argument, **options))).id

    async def fill(self, jobs=100, **options):
        await self.client.enqueue_many(self.backlog.job(options, **options) for _ in range(jobs))

    @contextlib.asynccontextmanager
    async def worker(self, queues, *, slots=SLOTS, number=0, url=None, **settings):
        tasks = self._tasks(number)
        async with a_worker(url or self.url, *tasks, queues=queues, concurrency=slots, lease_s=5.0, **settings):
            try:
                yield
            finally:
                self.gate.set()

    async def next_starts(self, count):
        """Waits for further starts and returns them."""
        first = len(self.starts)
        await eventually(lambda: len(self.starts) >= first + count, within_s=120)
        return self.starts[first : first + count]

    async def shares(self, count, by):
        """Returns the share of each queue or worker in further starts."""
        counts = Counter(getattr(start, by) for start in await self.next_starts(count))
        return Counter({name: number / count for name, number in counts.items()})

    async def reach(self, job_id, state):
        """Returns the job once it has this state. Fails if it starves."""
        first = len(self.starts)
        while (job := await self.client.job(job_id)).state != state:
            assert len(self.starts) - first < STARVED, f"still {job.state} after {STARVED} other jobs"
            await self.next_starts(20)
        return job

    async def overtakers(self, job_id):
        """Counts the jobs of the backlog that started while the job waited for its last attempt."""
        ready_at = (await self.reach(job_id, "completed")).ready_at.timestamp()
        started_at = max(start.at for start in self.starts if start.id == job_id)
        return sum(start.is_backlog and ready_at < start.at < started_at for start in self.starts)
