"""Incidents for work that neither ends nor fails, on data from Redis."""

from dataclasses import replace
from datetime import timedelta

import pytest

from leaseforge import Schedule
from leaseforge.core.queries.queues import list_queues
from leaseforge.core.transitions.actions.jobs import cancel_job, restart_job
from leaseforge.core.transitions.actions.queues import configure_queue, pause_queue
from leaseforge.core.transitions.claim.leases import renew_call
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.batches.producer import create_batch
from leaseforge.features.leases.running import list_running, read_running_jobs
from leaseforge.features.leases.stalls import find_stalls
from leaseforge.features.schedules.actions import get_schedule, pause_schedule, save_schedule
from leaseforge.features.schedules.calls import NewRun
from leaseforge.features.schedules.firing import record_run, run_id
from leaseforge.model.keys import queue_key
from leaseforge.model.steps import StepKind, Wait
from leaseforge.model.validation import new_job
from leaseforge.store.call import read_key_call
from leaseforge_control.incidents.stall_rules import check_stalls
from leaseforge_control.live.snapshot_cache import read_snapshot
from tests.api.support import claim_job, claim_next, evaluate_incidents, settle
from tests.support import eventually
from tests.support.live_queue import LiveQueue

DAY_S = 86_400


async def renew_leases(store, seconds):
    """Does what workers do while the clock advances."""
    for job in await store.run(read_running_jobs(await store.run(list_running(await store.run(list_queues()))))):
        token = await store.run(
            read_key_call("HGET", queue_key(job.queue, f"job:{job.id}"), "token", read=bytes.decode)
        )
        await store.run(renew_call(job.queue, lease_ms=(seconds + 60) * 1000, leases=[(job.id, token)]))


async def find(store, *, after_s=0, is_renewed=True):
    if is_renewed:
        await renew_leases(store, after_s)
    snapshot = await read_snapshot(store)
    queues = [replace(queue, oldest_ready_s=(queue.oldest_ready_s or 0) + after_s) for queue in snapshot.queues]
    now = snapshot.now + timedelta(seconds=after_s)
    return list(check_stalls(await store.run(find_stalls(queues, now)), now))


@pytest.mark.parametrize(
    ("run_class", "days_ago", "limit_s", "stuck_after_s", "cause"),
    [
        (None, 0, None, 600, "for over 10 min. This type has no recent runs in default."),
        (40, 0, None, 600, "95% end within 2 s."),
        (72, 0, None, 2600, "95% end within 5 min."),
        (72, 6, None, 2600, "95% end within 5 min."),
        (72, 0, 90, 90, "longer than the 90 s set for default."),
        (40, 0, 7200, 7200, "longer than the 2 h set for default."),
    ],
)
async def test_job_is_stuck_after_its_threshold(
    store, redis_client, run_class, days_ago, limit_s, stuck_after_s, cause
):
    oldest = await claim_job(store)
    await claim_job(store)
    redis_client.hincrby(queue_key("default", f"job:{oldest.id}"), "started_at", -1)
    await store.run(configure_queue("default", {"stuck_after_ms": limit_s and limit_s * 1000}))
    if run_class:
        day = redis_client.time()[0] // DAY_S - days_ago
        redis_client.hset(queue_key("default", f"stats:{DAY_S}:{day}"), f"run:{run_class}:echo", 100)

    assert await find(store, after_s=stuck_after_s - 60) == []
    [incident] = await find(store, after_s=stuck_after_s + 1)

    assert (incident.key, incident.count, incident.action.path) == ("job_stuck:default:echo", 2, f"/jobs/{oldest.id}")
    assert incident.cause.endswith(cause)


async def test_each_stuck_job_is_an_event(store):
    await claim_job(store)
    [first] = await find(store, after_s=601)
    await claim_job(store)

    [second] = await find(store, after_s=601)

    assert set() < set(first.events) < set(second.events)


async def test_job_with_an_expired_lease_is_not_stuck(store):
    await claim_job(store)

    assert await find(store, after_s=601, is_renewed=False) == []


async def test_metric_counts_stuck_jobs_until_they_are_restarted(store, client, admin):
    job = await claim_job(store)
    await renew_leases(store, 602)

    await evaluate_incidents(store, after_s=601)
    stuck = (await client.get("/metrics", headers=admin)).text
    await store.run(restart_job(job.id, action_id="one"))
    await evaluate_incidents(store, after_s=602)

    assert 'leaseforge_queue_stuck{queue="default"} 1.0' in stuck
    assert 'leaseforge_queue_stuck{queue="default"} 0.0' in (await client.get("/metrics", headers=admin)).text


@pytest.mark.parametrize("remedy", ["finish", "pause", "wait", "pause_key"])
async def test_schedule_is_blocked_from_the_third_skipped_run(store, redis_client, remedy):
    await store.run(save_schedule("sync", new_job("echo", key="acme"), Schedule(every=1)))
    now_ms = redis_client.time()[0] * 1000
    found = []
    for run in range(4):
        info = await store.run(get_schedule("sync"))
        await store.run(record_run(info, NewRun(run_id(info, str(run)), now_ms + run, now_ms + 60_000)))
        found.append(await find(store))
    job = await claim_next(store, "default")

    *before, [incident] = found
    assert before == [[], [], []]
    assert (incident.key, incident.count, incident.job_type) == ("schedule_blocked:default:sync", 3, "")
    assert incident.action.path == f"/jobs/{job.id}"
    if remedy == "wait":
        await settle(store, job, Outcome.SUSPEND, wait=Wait(StepKind.APPROVAL, "check", 60_000))
    elif remedy == "pause_key":
        await settle(store, job, Outcome.RELEASE)
        await store.run(pause_queue("default", key="acme"))
    else:
        await (settle(store, job, Outcome.COMPLETE) if remedy == "finish" else store.run(pause_schedule("sync")))
    assert await find(store) == []


@pytest.mark.parametrize("remedy", ["cancel", "pause_key"])
async def test_schedule_is_blocked_from_the_third_run_that_waits(store, redis_client, remedy):
    await store.run(save_schedule("sync", new_job("echo"), Schedule(every=1, overlap="queue")))
    now_ms = redis_client.time()[0] * 1000
    found = []
    for run in range(4):
        info = await store.run(get_schedule("sync"))
        await store.run(record_run(info, NewRun(run_id(info, str(run)), now_ms + run, now_ms + 60_000)))
        if run == 0:
            job = await claim_next(store, "default")
            await settle(store, job, Outcome.SUSPEND, wait=Wait(StepKind.APPROVAL, "check", 60_000))
        found.append(await find(store))

    *before, [incident] = found
    assert before == [[], [], []]
    assert (incident.key, incident.count, incident.unit) == ("schedule_blocked:default:sync", 3, "runs waiting")
    assert incident.cause == f"Its current job, echo {job.id[:8]}, waits to continue."
    await store.run(
        cancel_job(job.id, action_id="one") if remedy == "cancel" else pause_queue("default", key="schedule:sync")
    )
    assert await find(store) == []


@pytest.mark.parametrize("between_runs", ["nothing", "start", "cancel"])
async def test_schedule_is_blocked_from_the_third_run_that_is_replaced_before_it_starts(store, events, between_runs):
    await store.run(save_schedule("sync", new_job("work", queue="events"), Schedule(every=1, overlap="replace")))
    now_ms, found = events.now_ms(), []
    for run in range(4):
        if run and between_runs == "start":
            events.settle(events.claim_one(), Outcome.FAIL, delay_ms=60_000)
        elif run and between_runs == "cancel":
            await store.run(cancel_job(events.ready()[0], action_id="op"))
            cancelled_at = events.now_ms()
            await eventually(lambda at=cancelled_at: events.now_ms() > at)
        info = await store.run(get_schedule("sync"))
        await store.run(record_run(info, NewRun(run_id(info, str(run)), now_ms + run, now_ms + 60_000)))
        found.append([(each.key, each.count, each.unit, each.cause) for each in await find(store)])
    job = events.claim_one()

    blocked = (
        "schedule_blocked:events:sync",
        3,
        "runs replaced",
        f"Its newest job, work {job.id[:8]}, waits to start.",
    )
    assert found == [[], [], [], [blocked] if between_runs == "nothing" else []]
    assert await find(store) == []


@pytest.mark.parametrize(("is_running", "doing"), [(True, "is still running"), (False, "waits to start")])
async def test_batch_stalls_an_hour_after_its_last_change(store, redis_client, is_running, doing):
    member, then = new_job("echo", queue="mail"), new_job("report")
    await store.run(create_batch([member], then))
    await store.run(configure_queue("mail", {"stuck_after_ms": DAY_S * 1000}))
    if is_running:
        await claim_next(store, "mail")

    assert await find(store, after_s=3500) == []
    [incident] = await find(store, after_s=3601)
    assert (incident.key, incident.action.path) == (f"batch_stalled:default:{then.id}", f"/jobs/{then.id}")
    assert incident.cause.endswith(f", job {member.id[:8]}, {doing} in mail.")  # no type of another queue

    redis_client.hincrby(queue_key("default", f"batch:default/{then.id}"), "rev", 600 * 10**6)
    assert await find(store, after_s=3601) == []
    await store.run(cancel_job(then.id, action_id="one"))
    assert await find(store, after_s=7200) == []


async def test_batch_whose_members_are_not_due_is_not_stalled(store):
    await store.run(create_batch([new_job("echo", delay_ms=DAY_S * 1000)], new_job("report")))

    assert await find(store, after_s=7200) == []


async def test_hung_job_has_one_incident_that_names_what_it_blocks(store, redis_client):
    await store.run(save_schedule("sync", new_job("echo"), Schedule(every=1)))
    now_ms = redis_client.time()[0] * 1000
    for run in range(4):
        info = await store.run(get_schedule("sync"))
        await store.run(record_run(info, NewRun(run_id(info, str(run)), now_ms + run, now_ms + 60_000)))
    await claim_next(store, "default")
    await store.run(create_batch([new_job("echo", queue="mail")], new_job("report", queue="mail")))
    await claim_next(store, "mail")

    found = {incident.key: incident.cause for incident in await find(store, after_s=3601)}

    assert found.keys() == {"job_stuck:default:echo", "job_stuck:mail:echo"}
    assert found["job_stuck:default:echo"].endswith(" Schedule sync skips its runs.")
    assert found["job_stuck:mail:echo"].endswith(" The batch of report does not advance.")


async def test_batch_keeps_its_incident_if_the_stuck_member_is_in_another_queue(store):
    then = new_job("report", queue="billing")
    await store.run(create_batch([new_job("echo", queue="mail")], then))
    await claim_next(store, "mail")

    found = {incident.key: incident.cause for incident in await find(store, after_s=3601)}

    assert found.keys() == {"job_stuck:mail:echo", f"batch_stalled:billing:{then.id}"}
    assert "report" not in found["job_stuck:mail:echo"]


@pytest.fixture
def events(redis_url):
    with LiveQueue(redis_url, "events") as queue:
        yield queue


def block_key(events, key):
    """The first of three ordered jobs waits for a retry, and has blocked the others for an hour. Returns its id."""
    events.add_many(3, key=key, ordered=True)
    [first] = events.claim(5)
    events.settle(first, Outcome.FAIL, delay_ms=60_000)
    events.raw.zadd(events.key("slots:\nblocked"), {key: -3_600_000}, xx=True, incr=True)
    return first.id


async def test_blocked_lines_share_an_incident_that_names_the_job_and_outlasts_its_retries(store, events):
    first, _ = block_key(events, "acme"), block_key(events, "bolt")
    events.make_due(first)
    events.settle(events.claim_one(), Outcome.FAIL, delay_ms=60_000)

    [incident] = await find(store)

    assert (incident.title, incident.count) == ("2 ordered keys are blocked in events", 4)
    assert incident.cause.endswith(f"work {first[:8]}, waits for a retry.")
    assert incident.action.path == f"/jobs/{first}"
    assert "acme" not in str(incident)


@pytest.mark.parametrize(
    "action",
    [
        lambda first: cancel_job(first, action_id="op"),
        lambda _: pause_queue("events"),
        lambda _: pause_queue("events", key="acme"),
        lambda _: configure_queue("events", {"stuck_after_ms": 7_200_000}),
    ],
    ids=["advances", "paused", "key paused", "longer limit"],
)
async def test_line_is_no_longer_blocked(store, events, action):
    await store.run(action(block_key(events, "acme")))
    events.claim(5)

    assert await find(store) == []


async def test_delayed_first_job_blocks_its_line_but_a_backlog_does_not(store, events):
    delayed = events.add(key="acme", ordered=True, delay_ms=DAY_S * 1000)
    events.add_many(2, key="acme", ordered=True)
    events.claim(5)
    events.sweep()

    assert await find(store, after_s=500) == []
    events.raw.hset(events.record_key(delayed), "expires_at", 1)  # it blocks until the next check of its line
    [incident] = await find(store, after_s=601)
    assert incident.cause == f"Its first job, work {delayed[:8]}, has not started."
    await store.run(cancel_job(delayed, action_id="op"))
    events.sweep()
    assert await find(store, after_s=601) == []


async def test_long_first_attempt_blocks_its_line_only_when_it_is_stuck(store, events):
    events.add_many(2, key="acme", ordered=True)
    events.claim(5)
    events.sweep()
    events.raw.hset(events.key(f"stats:{DAY_S}:{events.raw.time()[0] // DAY_S}"), "run:72:work", 100)

    assert await find(store, after_s=700) == []
    [incident] = await find(store, after_s=3000)
    assert incident.cause.endswith("95% end within 5 min. An ordered key is blocked in events.")


@pytest.mark.parametrize(("ordered", "other_lines"), [(1, 0), (3, 0), (1, 1)])
async def test_unordered_jobs_that_keep_a_line_from_starting_are_named(store, events, ordered, other_lines):
    for _ in range(other_lines):
        block_key(events, "bolt")
    events.add("report", key="acme")
    running = events.claim_one()
    events.add_many(ordered, key="acme", ordered=True)
    for _ in range(2):  # the next report starts before the last one ends
        events.add("report", key="acme")
        running, ended = events.claim(5)[0], running
        events.settle(ended, Outcome.COMPLETE)
    events.sweep()
    await store.run(configure_queue("events", {"stuck_after_ms": 60_000}))

    [incident] = [each for each in await find(store, after_s=61) if each.kind == "line_blocked"]

    subject = "In 1 of these keys, the first job" if other_lines else "has not started. It"
    assert f"{subject} cannot start while unordered jobs with the same key run." in incident.cause
