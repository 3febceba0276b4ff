"""Workers of different queues and releases die and lose replies. No job or token is lost. Order and limits hold."""

import asyncio
import json
import random
import signal
from collections import Counter, defaultdict
from contextlib import asynccontextmanager, contextmanager, nullcontext, suppress
from itertools import accumulate, pairwise

import pytest
from redis import WatchError

from leaseforge.core.transitions.actions.queues import configure_queue
from leaseforge.core.transitions.enqueue.calls import enqueue_call, register_queue
from leaseforge.model.keys import queue_key
from leaseforge.model.validation import new_job
from tests.faults.workers import Crew
from tests.releases.add import checkout
from tests.releases.dumps import LATEST
from tests.support.audit import audit_all
from tests.support.leaseforge_processes import await_worker
from tests.support.processes import ProcessGroup
from tests.support.proxy import never, proxied
from tests.support.raw_client import raw_client
from tests.support.waiting import eventually
from tests.worker.workers import counts, ended, enqueue, many, the_job

QUEUES = ("urgent", "mail", "reports")
SERVED = ("urgent,mail", "mail=1,reports=2", "reports,urgent")
LIMITS = {"few": {"max_running": 3}, "rated": {"rate": 10, "burst": 2}, "tenants": {"key_limit": 2, "key_rate": 8}}
KEY_BURST = 1 + 0.1 * LIMITS["tenants"]["key_rate"]
"""After a delay, a key can catch up by 0.1 seconds."""
ALL_QUEUES = (*QUEUES, *LIMITS, "follow-ups")
FLEET = (",".join(ALL_QUEUES), ",".join(f"{queue}=1" for queue in ALL_QUEUES), ",".join(reversed(ALL_QUEUES)))
DEFAULT_LEASE_S = 10


def random_job(chance):
    queue, key = chance.choices(QUEUES, [1, 6, 3])[0], chance.randrange(4)
    match chance.choice(["plain", "lock", "line"]):
        case "lock":
            return new_job("interrupted", "", queue=queue, key=f"lock {key}", key_limit=1)
        case "line":
            how = chance.choice(["fail", "snooze", "sleep", "continue", "", "", "", ""])
            return new_job("interrupted", how, queue=queue, key=f"line {key}", ordered=True, backoff_base_ms=10)
    return new_job("interrupted", "", queue=queue)


def random_fleet_job(chance):
    match chance.choices(["unlimited", "few", "rated", "tenants", "parent"], [4, 1, 1, 2, 2])[0]:
        case "few" | "rated" as queue:
            return new_job("work", {"ms": 50}, queue=queue)
        case "tenants":
            return new_job("work", {"ms": 200}, queue="tenants", key=f"tenant {chance.randrange(3)}")
        case "parent":
            key = f"parent {chance.randrange(8)}"
            return new_job("hands_over", key, queue="mail", key=key, ordered=True)
    return random_job(chance)


def kill_all(*workers):
    for worker in workers:
        worker.check_running()
        worker.signal(signal.SIGKILL)
    for worker in workers:
        worker.wait()


def enqueue_without_token(client, job):
    """Loses the token, as a worker does that dies with it. Redis serves no waiting worker during a transaction."""
    call = enqueue_call(job.queue, [job])
    with client.pipeline() as transaction:
        transaction.execute_command("EVAL", call.script.text, *call.command()).delete(queue_key(job.queue, "wake"))
        assert transaction.execute()[-1] == 1


def skips_sweeps(client):
    """Redis does so once a worker has noticed that the queue has more than eight."""
    return client.hexists(queue_key("default", "meta"), "next_sweep_at")


async def is_empty(store, queues):
    return all([(await counts(store, queue)).keys() <= {"completed", "dead"} for queue in queues])


def records(url, queues):
    with raw_client(url) as client:
        return {job_id: job for queue in queues for job_id, job in audit_all(client, queue).records.items()}


async def keys_out_of_order(store, jobs, lines):
    """Returns the keys whose notes do not follow the order of `jobs`."""
    numbers, by_key = {job.id: number for number, job in enumerate(jobs)}, defaultdict(list)
    for line in lines:
        job = jobs[numbers[line.job]]
        # After its second lost lease a job waits for a retry, so later jobs of a lock may pass it.
        if job.ordered or (job.key_limit == 1 and (await the_job(store, job.id)).recoveries < 2):
            by_key[job.queue, job.key].append(numbers[job.id])
    return [key for key, noted in by_key.items() if noted != sorted(noted)]


def most_at_once(lines, jobs):
    """Counts only the last attempt of each job. An earlier one may have run on without its lease."""
    last_fences = {line.job: line.fence for line in sorted(lines, key=lambda line: line.fence)}
    fences = {job.id: last_fences[job.id] for job in jobs}
    changes = ({"start": 1, "end": -1}.get(line.what, 0) for line in lines if fences.get(line.job) == line.fence)
    return max(accumulate(changes))


def largest_burst(lines, jobs, rate):
    """Returns the most starts that any period had beyond the rate. A fence is the claim's time in microseconds."""
    ids = {job.id for job in jobs}
    times = sorted(line.fence / 1e6 for line in lines if line.what == "start" and line.job in ids)
    bursts = accumulate(pairwise(times), lambda burst, pair: max(0, burst - rate * (pair[1] - pair[0])) + 1, initial=1)
    return round(max(bursts), 1)  # limits count whole milliseconds


async def watch_sweeps(url, queue, missed):
    """Notes each sweep that leaves ready jobs without a wake token.

    Redis hands a new token to a waiting worker at once, so no read can see it. WATCH does.
    """
    wake, meta = queue_key(queue, "wake"), queue_key(queue, "meta")
    with raw_client(url) as client, client.pipeline() as reads:
        while True:
            reads.watch(wake)
            earlier_sweep = reads.hget(meta, "full_sweep_at")
            await asyncio.sleep(0.02)
            reads.multi()
            reads.exists(queue_key(queue, "ready")).exists(wake).hget(meta, "full_sweep_at")
            with suppress(WatchError):
                has_jobs, has_token, last_sweep = reads.execute()
                if has_jobs and not has_token and last_sweep != earlier_sweep:
                    missed.append((queue, last_sweep))


@asynccontextmanager
async def missed_tokens(url, queues):
    """Yields a list that collects the sweeps which did not replace a missing token."""
    missed = []
    async with asyncio.TaskGroup() as group:
        watchers = [group.create_task(watch_sweeps(url, queue, missed)) for queue in queues]
        yield missed
        for watcher in watchers:
            watcher.cancel()


@pytest.fixture
def proxy_and_url(redis_url):
    with proxied(redis_url) as proxy_and_url:
        yield proxy_and_url


@pytest.fixture
def start(release, proxy_and_url, processes, ledger, tmp_path_factory):
    """Starts a worker behind the proxy, with today's code or that of `release`."""
    _, url = proxy_and_url
    with (
        checkout(release) if release else nullcontext((None, None)) as (_, old_env),
        ProcessGroup(tmp_path_factory.mktemp("release")) as start_old,  # forked processes would have today's code
    ):

        def start(queues, *, is_old, **options):
            crew, env = (start_old, {"PYTHONPATH": old_env["PYTHONPATH"]}) if is_old else (processes, {})
            return Crew(crew, url, ledger).worker(concurrency=3, LEASEFORGE_WORKER_QUEUES=queues, **env, **options)

        yield start


@contextmanager
def no_losses(proxy):
    """A worker that loses a reply during its first checks does not start."""
    loses, proxy.loses = proxy.loses, never
    yield
    proxy.loses = loses


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("kills", "release"),
    [(3, None), *(pytest.param(12, release, marks=pytest.mark.soak) for release in (None, LATEST.commit))],
)
async def test_jobs_run_in_order(store, redis_url, proxy_and_url, start, ledger, chance, kills, release):
    jobs, losses, (proxy, _) = [], random.Random(chance.random()), proxy_and_url

    def start_number(number):
        with no_losses(proxy):
            return start(SERVED[number], is_old=release and number == 2)

    proxy.loses = lambda request: losses.random() < 0.03
    workers = [start_number(number) for number in range(3)]
    async with missed_tokens(redis_url, QUEUES) as missed:
        for kill in range(kills):
            for _ in range(10):
                jobs.extend(random_job(chance) for _ in range(25))
                await enqueue(store, *jobs[-25:])
                await eventually(lambda: len(ledger.noted("end")) > len(jobs) - 150, within_s=90)
            kill_all(workers[kill % 3])
            workers[kill % 3] = await asyncio.to_thread(start_number, kill % 3)
        await eventually(lambda: is_empty(store, QUEUES), within_s=120)
    kill_all(*workers)

    print(f"{len(jobs)} jobs, {proxy.lost} lost replies")
    assert await keys_out_of_order(store, jobs, ledger.lines()) == []
    assert {line.job for line in ledger.noted("end")} == {job.id for job in jobs}
    assert proxy.lost > 0
    assert missed == []
    assert Counter(job["state"] for job in records(redis_url, QUEUES).values()) == {"completed": len(jobs)}


@pytest.mark.one_server
@pytest.mark.parametrize("count", [1, pytest.param(12, marks=pytest.mark.soak)])
async def test_lost_wake_token_returns_with_the_next_sweep(store, redis_url, crew, count):
    await store.run(register_queue("default"))
    crew.workers(count)
    with raw_client(redis_url) as client:
        await eventually(lambda: count == 1 or skips_sweeps(client))
        async with missed_tokens(redis_url, ["default"]) as missed:
            for _ in range(3):
                job = new_job("interrupted", "")
                await eventually(lambda: client.info("clients")["blocked_clients"] >= count)
                enqueue_without_token(client, job)
                await ended(store, job.id)

    assert missed == []


@pytest.mark.soak
@pytest.mark.timeout(900)
@pytest.mark.parametrize("release", [LATEST.commit])
async def test_twelve_workers_at_a_distance_keep_limits_and_order(
    store, redis_url, proxy_and_url, start, ledger, chance
):
    jobs, losses, (proxy, _) = [], random.Random(chance.random()), proxy_and_url
    proxy.latency_s = 0.0025
    for queue, limits in LIMITS.items():
        await store.run(configure_queue(queue, limits))

    def start_number(number, *, ready=True):
        return start(FLEET[number % len(FLEET)], is_old=number < 2, lease_s=5, ready=ready)

    workers = [start_number(number, ready=False) for number in range(12)]
    for worker in workers:
        await_worker(worker)
    proxy.loses = lambda request: losses.random() < 0.03
    async with missed_tokens(redis_url, QUEUES) as missed:
        for victim in [chance.randrange(2), *chance.sample(range(2, 12), 5)]:
            for _ in range(5):
                jobs.extend(random_fleet_job(chance) for _ in range(50))
                await enqueue(store, *jobs[-50:])
                await eventually(lambda: len(ledger.noted("end")) > len(jobs) - 250, within_s=90, every_s=0.2)
            kill_all(workers[victim])
            with no_losses(proxy):
                workers[victim] = await asyncio.to_thread(start_number, victim)
        await eventually(lambda: is_empty(store, ALL_QUEUES), within_s=180, every_s=0.2)
    kill_all(*workers)

    stored, lines = records(redis_url, ALL_QUEUES), ledger.lines()
    parents = [job.id for job in jobs if job.type == "hands_over"]
    follow_ups = [await the_job(store, job_id) for job_id, job in stored.items() if job["type"] == "takes_over"]
    follow_ups.sort(key=lambda job: parents.index(json.loads(job.payload)))
    recoveries = sum(int(job.get("recoveries", 0)) for job in stored.values())
    print(f"{len(jobs)} jobs, {len(follow_ups)} follow-ups, {proxy.lost} lost replies, {recoveries} recoveries")
    assert proxy.lost > 0
    assert {worker.pid for worker in workers[:2]} & {line.pid for line in lines}
    assert [json.loads(job.payload) for job in follow_ups] == parents
    assert {line.job for line in lines if line.what == "end"} == {job.id for job in [*jobs, *follow_ups]}
    assert Counter(job["state"] for job in stored.values()) == {"completed": len(jobs) + len(parents)}
    assert await keys_out_of_order(store, [*jobs, *follow_ups], sorted(lines, key=lambda line: line.fence)) == []
    assert missed == []
    assert most_at_once(lines, [job for job in jobs if job.queue == "few"]) <= LIMITS["few"]["max_running"]
    for key in {job.key for job in jobs if job.queue == "tenants"}:
        tenant = [job for job in jobs if job.queue == "tenants" and job.key == key]
        assert most_at_once(lines, tenant) <= LIMITS["tenants"]["key_limit"]
        assert largest_burst(lines, tenant, LIMITS["tenants"]["key_rate"]) <= KEY_BURST
    rated = [job for job in jobs if job.queue == "rated"]
    assert largest_burst(lines, rated, LIMITS["rated"]["rate"]) <= LIMITS["rated"]["burst"]


@pytest.mark.soak
@pytest.mark.timeout(900)
async def test_last_of_forty_workers_takes_over_all_jobs(store, redis_url, crew, ledger):
    doomed = crew.workers(39, lease_s=DEFAULT_LEASE_S, concurrency=1)
    ids = await enqueue(store, *many("work", 39, {"ms": 900_000}))
    await eventually(lambda: len(ledger.noted("start")) == 39, within_s=90)
    survivor = crew.worker(lease_s=DEFAULT_LEASE_S, concurrency=39, drain_s=0)
    with raw_client(redis_url) as client:
        await eventually(lambda: skips_sweeps(client))
        kill_all(*doomed)
        seconds, microseconds = client.time()

        await eventually(lambda: len(ledger.noted("start")) == 2 * 39, within_s=90, every_s=0.2)

    restarts = ledger.noted("start")[39:]
    took_s = max(line.fence for line in restarts) / 1e6 - (seconds + microseconds / 1e6)
    print(f"the last job was claimed again after {took_s:.1f} s")
    assert {(line.job, line.pid) for line in restarts} == {(job_id, survivor.pid) for job_id in ids}
    assert took_s <= 14  # docs/reference/guarantees.md
