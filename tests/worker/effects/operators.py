"""An operator who acts on random members of families, and tells the ledger what may run again."""

import random
from collections import Counter
from contextlib import suppress

from leaseforge import AsyncClient, Job, JobNotFound, JobState, SignalTooLate, StepNotFound, UniqueKeyTaken
from leaseforge.core.queries.jobs import list_jobs
from leaseforge.model.keys import queue_key
from leaseforge.model.steps import StepState
from tests.worker.effects.effect_ledger import EffectLedger
from tests.worker.effects.programs import QUEUES, SIGNAL

OPEN = (JobState.READY, JobState.RUNNING, JobState.SCHEDULED, JobState.RETRYING)
FAILED = (JobState.DEAD, JobState.CANCELLED)
ENDED = (*FAILED, JobState.COMPLETED)
MAX_REPLAYS = 4
"""Or a job whose failure stands would get most retries."""
ACTIONS = {
    "retry": (4, FAILED),
    "retry_family": (3, (JobState.DEAD,)),
    "retry_from_step": (1, ENDED),
    "requeue": (1, (JobState.COMPLETED,)),
    "cancel": (2, OPEN),
    "delete": (2, (*OPEN, *ENDED)),
    "restore": (2, (JobState.DELETED,)),
    "trim": (1, ENDED),
    "run_now": (1, (JobState.SCHEDULED,)),
    "pay": (2, OPEN),
}
"""The weight of each method, and the states of the jobs that it takes."""


class Operator:
    """`done` counts the actions that changed a job."""

    def __init__(self, client: AsyncClient, redis_client, ledger: EffectLedger, draw: random.Random) -> None:
        self.done: Counter[str] = Counter()
        self._client = client
        self._redis = redis_client
        self._rewinds = ledger.rewinds
        self._draw = draw

    async def jobs(self, *states: JobState, limit: int = 100) -> list[Job]:
        """The first jobs of these states in each queue."""
        calls = [list_jobs(queue, state, limit=limit) for queue in QUEUES for state in states]
        return [job for call in calls for job in (await self._client.run(call)).items]

    async def act(self) -> None:
        [action] = self._draw.choices(list(ACTIONS), [weight for weight, _ in ACTIONS.values()])
        jobs = [job for job in await self.jobs(*ACTIONS[action][1], limit=10) if job.replays < MAX_REPLAYS]
        # The job may have changed since it was listed.
        with suppress(JobNotFound, StepNotFound, SignalTooLate, UniqueKeyTaken):
            if jobs and await getattr(self, action)(self._draw.choice(jobs)):
                self.done[action] += 1

    async def send_signals(self) -> None:
        """Ends the waits that have no short timeout."""
        for job in await self.jobs(JobState.SCHEDULED):
            if job.waits_for == "signal" and " day " not in job.step:
                with suppress(JobNotFound, SignalTooLate):
                    await self._client.signal(job.id, job.step, f"{job.id} {job.step}")

    async def retry(self, job: Job) -> bool:
        if job.state is JobState.DEAD:
            return await self._client.retry(job.id)
        is_requeued = await self._client.requeue(job.id)
        if is_requeued and (await self._client.job(job.id)).replays != job.replays + 1:
            self._rewinds[job.id].append(frozenset())  # its parent was faster, so it may have been completed
        return is_requeued

    async def retry_family(self, job: Job) -> bool:
        dead = [other for other in await self.jobs(JobState.DEAD) if (other.root or other.id) == (job.root or job.id)]
        self._draw.shuffle(dead)
        return sum([await self._client.retry(other.id) for other in dead]) > 1

    async def retry_from_step(self, job: Job) -> bool:
        steps = await self._client.steps(job.id)
        if not steps:
            return False
        first = self._draw.choice(steps).number
        kept = [step for step in steps if step.number < first]
        while kept and kept[-1].state is not StepState.DONE:  # with no step after it, a retry may remove a failure
            kept.pop()
        if is_requeued := await self._client.requeue(job.id, from_step=first):
            self._rewinds[job.id].append(frozenset(step.name for step in kept))
        return is_requeued

    async def requeue(self, job: Job) -> bool:
        self._rewinds[job.id].append(frozenset())
        return await self._client.requeue(job.id)

    async def cancel(self, job: Job) -> bool:
        return await self._client.cancel(job.id)

    async def delete(self, job: Job) -> bool:
        is_deleted = await self._client.delete(job.id, erase=self._draw.random() < 0.2)
        if is_deleted and job.parent:
            self._rewinds[job.id].append(frozenset())
        return is_deleted

    async def restore(self, job: Job) -> bool:
        is_restored = await self._client.restore(job.id)
        if is_restored and job.parent:
            self._rewinds[job.id].remove(frozenset())
        return is_restored

    async def trim(self, job: Job) -> bool:
        """Makes the job so old that the next sweep removes it."""
        if job.parent:
            self._rewinds[job.id].append(frozenset())
        await self._client.set_limits(job.queue, dead_keep_for=86_400)
        return bool(self._redis.zadd(queue_key(job.queue, job.state), {job.id: 1}, xx=True, ch=True))

    async def run_now(self, job: Job) -> bool:
        return await self._client.run_now(job.id)

    async def pay(self, job: Job) -> bool:
        await self._client.signal(job.id, SIGNAL, f"{job.id} {SIGNAL}")
        return True
