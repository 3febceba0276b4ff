"""Workers of different queues die and lose replies. No job and no wake token is lost, and keys keep their order."""

import asyncio
import os
import random
import signal
from collections import Counter, defaultdict
from contextlib import nullcontext

import pytest

from leaseforge.model.keys import queue_key
from leaseforge.model.validation import new_job
from tests.faults.workers import Crew
from tests.releases.add import checkout
from tests.support.audit import audit_all
from tests.support.processes import ProcessGroup
from tests.support.proxy import proxied
from tests.support.raw_client import raw_client
from tests.support.waiting import eventually
from tests.worker.workers import counts, enqueue, the_job

QUEUES = ("urgent", "mail", "reports")
SERVED = ("urgent,mail", "mail=1,reports=2", "reports,urgent")


def random_job(chance):
    queue, key = chance.choices(QUEUES, [1, 6, 3])[0], chance.randrange(4)
    match chance.choice(["plain", "lock", "line"]):
        case "lock":
            return new_job("interrupted", "", queue=queue, key=f"lock {key}", key_limit=1)
        case "line":
            how = chance.choice(["fail", "snooze", "sleep", "continue", "", "", "", ""])
            return new_job("interrupted", how, queue=queue, key=f"line {key}", ordered=True, backoff_base_ms=10)
    return new_job("interrupted", "", queue=queue)


async def is_empty(store):
    return all([(await counts(store, queue)).keys() <= {"completed", "dead"} for queue in QUEUES])


async def watch_tokens(url, most_sweeps):
    """Counts the sweeps in a row during which a queue has ready jobs, but neither a token nor a claim."""
    sweeps, fences = defaultdict(set), {}
    with raw_client(url) as client:
        while True:
            for queue in QUEUES:
                reads = client.pipeline().exists(queue_key(queue, "ready")).exists(queue_key(queue, "wake"))
                has_jobs, has_token, (fence, swept_at) = reads.hmget(
                    queue_key(queue, "meta"), "fence", "full_sweep_at"
                ).execute()
                if has_token or not has_jobs or fence != fences.get(queue):
                    sweeps[queue].clear()
                sweeps[queue].add(swept_at)
                fences[queue], most_sweeps[queue] = fence, max(most_sweeps[queue], len(sweeps[queue]) - 1)
            await asyncio.sleep(0.01)


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("kills", "release"),
    [(3, None), *(pytest.param(12, release, marks=pytest.mark.soak) for release in (None, "2fe9c6e6"))],
)
async def test_jobs_run_in_order(store, redis_url, processes, ledger, tmp_path_factory, chance, kills, release):
    jobs, most_sweeps, losses = [], Counter(), random.Random(chance.random())
    with (
        checkout(release) if release else nullcontext((None, None)) as (_, old_env),
        ProcessGroup(tmp_path_factory.mktemp("release")) as start_old,  # forked processes would have today's code
        proxied(redis_url) as (proxy, url),
    ):

        def start(number):
            is_old = release and number == 2
            crew, env = (start_old, {"PYTHONPATH": old_env["PYTHONPATH"]}) if is_old else (processes, {})
            proxy.loses = lambda request: False
            worker = Crew(crew, url, ledger).worker(concurrency=3, LEASEFORGE_WORKER_QUEUES=SERVED[number], **env)
            proxy.loses = lambda request: losses.random() < 0.03
            return worker

        workers = [start(number) for number in range(3)]
        watcher = asyncio.create_task(watch_tokens(redis_url, most_sweeps))
        for kill in range(kills):
            for _ in range(10):
                jobs.extend(random_job(chance) for _ in range(25))
                await enqueue(store, *jobs[-25:])
                await eventually(lambda: len(ledger.noted("end")) > len(jobs) - 150, within_s=90)
            os.kill(workers[kill % 3].pid, signal.SIGKILL)
            workers[kill % 3].wait()
            workers[kill % 3] = await asyncio.to_thread(start, kill % 3)
        await eventually(lambda: is_empty(store), within_s=120)
        watcher.cancel()

    print(f"{len(jobs)} jobs, {proxy.lost} lost replies, sweeps without a token: {dict(most_sweeps)}")
    numbers, by_key = {job.id: number for number, job in enumerate(jobs)}, defaultdict(list)
    for line in ledger.lines():
        job = jobs[numbers[line.job]]
        # After its second lost lease a job waits for a retry, so later jobs of a lock may pass it.
        if job.ordered or (job.key and (await the_job(store, job.id)).recoveries < 2):
            by_key[job.queue, job.key].append(numbers[job.id])
    assert [key for key, noted in by_key.items() if noted != sorted(noted)] == []
    assert {line.job for line in ledger.noted("end")} == numbers.keys()
    assert proxy.lost > 0
    assert max(most_sweeps.values()) <= 2  # the token of a sweep can be lost again before it is seen
    with raw_client(redis_url) as client:
        states = Counter(job["state"] for queue in QUEUES for job in audit_all(client, queue).records.values())
    assert states == {"completed": len(jobs)}
