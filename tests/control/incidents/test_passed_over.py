"""The incident for a job that misses its turn in a shrinking queue, on data from Redis."""

import random
from dataclasses import replace

import pytest

from leaseforge.core.transitions.actions.jobs import cancel_job
from leaseforge.core.transitions.actions.queues import configure_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.statistics.history import Rate
from leaseforge.store.call import Pipeline
from leaseforge_control.incidents.monitor import IncidentMonitor
from leaseforge_control.incidents.store import sync_incidents
from leaseforge_control.live.snapshot import Snapshot
from leaseforge_control.live.snapshot_cache import read_snapshot
from tests.console import sample
from tests.support import eventually
from tests.support.live_queue import LiveQueue

pytestmark = pytest.mark.slow


@pytest.fixture
def mail(redis_url, monkeypatch):
    """A queue that seems to shrink."""

    def get_rates(queues):
        yield from Pipeline([])
        return [Rate(0, 5)] * len(queues)

    monkeypatch.setattr("leaseforge_control.incidents.monitor.get_rates", get_rates)
    with LiveQueue(redis_url, "mail") as queue:
        yield queue


def start_server(store):
    """Returns a function that applies the rules as one server does."""
    monitor = IncidentMonitor(store, ttl_s=0, journal_error=str, failovers=None)

    async def find():
        stored = await read_snapshot(store)
        snapshot = Snapshot.of(stored.queues, [sample.worker(types=("work",))])
        checked = await monitor.check(replace(snapshot, incident_records=stored.incident_records))
        return [incident for incident in checked.incidents if incident.kind == "queue_behind"]

    return find


def age(mail, job_ids, seconds=600):
    for job_id in job_ids:
        mail.raw.hincrby(mail.record_key(job_id), "ready_at", -seconds * 1000)


def add_late_job(mail, wait_s=600, **fields):
    """Adds a job whose place is behind those of later jobs, as workers of 1.2.0 cause with held jobs."""
    mail.add(key="flood")
    job_id = mail.add(**fields)
    mail.raw.zrem(mail.key("ready"), f"{int(mail.field(job_id, 'seq')):016}{job_id}")
    mail.raw.zadd(mail.key("ready"), {f"{10**6:016}{job_id}": 0})
    mail.raw.hset(mail.record_key(job_id), "seq", 10**6)
    age(mail, [job_id], wait_s)
    return job_id


async def run_flood(mail, find, jobs=4, **fields):
    """Runs new jobs one by one, and applies the rules while each is running. Returns the last result."""
    found = await find()
    for _ in range(jobs):
        read_at = mail.now_ms()
        await eventually(lambda read_at=read_at: mail.now_ms() > read_at)
        mail.add(**{"key": "flood"} | fields)
        running = mail.claim_one()
        found = await find()
        mail.settle(running, Outcome.COMPLETE)
    return found


@pytest.mark.parametrize("key", ["new customer", None])
async def test_job_that_is_passed_over_has_an_incident_until_it_leaves(store, mail, key):
    age(mail, [mail.add(priority=-1)], 900)
    job_id, find = add_late_job(mail, key=key), start_server(store)

    assert await run_flood(mail, find, jobs=2) == []
    [incident] = await run_flood(mail, find, jobs=1)

    assert (incident.key, incident.title) == ("queue_behind:mail", "A job is passed over in mail")
    assert incident.cause == f"Jobs of another key keep starting before work {job_id[:8]}, at the same priority."
    assert incident.since == mail.job(job_id).ready_at
    await store.run(sync_incidents([incident], incident.since))
    assert await start_server(store)() == [incident]
    await store.run(cancel_job(job_id, action_id="op"))
    assert await find() == []


async def test_wait_of_the_job_itself_must_reach_the_threshold(store, mail):
    age(mail, [mail.add(priority=-1)], 900)
    add_late_job(mail, wait_s=200, key="new customer")

    assert await run_flood(mail, start_server(store)) == []


async def test_higher_priority_may_pass_a_job(store, mail):
    add_late_job(mail, key="new customer")

    assert await run_flood(mail, start_server(store), priority=1) == []


@pytest.mark.parametrize("blocker", ["running", "retrying", "held"])
async def test_job_that_waits_for_its_own_key_is_not_passed_over(store, mail, blocker):
    mail.add_many(2 if blocker == "held" else 1, key="acme", ordered=True)
    [first] = mail.claim(2)
    if blocker != "running":
        mail.settle(first, Outcome.FAIL, delay_ms=600_000)
    add_late_job(mail, key="acme", key_limit=1, ordered=blocker == "retrying")

    assert await run_flood(mail, start_server(store)) == []


async def test_interrupted_jobs_may_return_before_a_job(store, mail):
    mail.add_many(4, key="flood")
    interrupted = mail.claim(4)
    age(mail, [mail.add(key="new customer")])
    find = start_server(store)
    await find()

    for job in interrupted:
        mail.settle(job, Outcome.RELEASE)
    mail.claim(4)

    assert await find() == []


@pytest.mark.parametrize(
    ("options", "limits"),
    [
        ({}, {}),
        ({"key_limit": 1}, {}),
        ({"ordered": True}, {}),
        ({}, {"key_limit": 2, "max_running": 3}),
        ({}, {"key_rate": 0.01}),
    ],
    ids=["turns", "lock", "ordered", "limits", "rate"],
)
async def test_flood_that_waits_for_its_turns_opens_no_incident(store, mail, options, limits):
    chance, find, running = random.Random(1), start_server(store), []
    await store.run(configure_queue("mail", {"keep": 1000} | limits))
    age(mail, mail.add_many(120, key="flood", **options))
    age(mail, mail.add_many(120, key="second flood"))

    for _ in range(25):
        mail.add_many(
            chance.randint(1, 3), key=chance.choice(["acme", "bolt", None]), priority=chance.choice([0, 0, 1])
        )
        if len(running) > 2:
            mail.settle(running.pop(chance.randrange(3)), Outcome.COMPLETE)
        mail.age_key_rates(50_000)
        running += mail.claim(4 - len(running))
        assert await find() == []
