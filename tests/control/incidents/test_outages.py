"""The incident of a job type whose attempts mostly fail: when it opens, how long it lasts, and when it ends."""

import random
from datetime import timedelta

import pytest

from leaseforge import Retry, Steps, task
from leaseforge.celery import Celery
from leaseforge.core.transitions.actions.mark_error_known import mark_error_known
from leaseforge.core.transitions.actions.queues import configure_queue, pause_queue
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.statistics.releases import Release, record_releases
from leaseforge.model.keys import queue_key
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from leaseforge_control.alerts.messages import find_due_messages
from leaseforge_control.alerts.model import AlertFilter, AlertRule
from leaseforge_control.incidents.monitor import IncidentMonitor
from leaseforge_control.incidents.store import list_open
from leaseforge_control.live.snapshot_cache import read_snapshot
from tests.api.support import evaluate_incidents
from tests.control.incidents.attempts import DOWN, age_last_errors, run_jobs, run_retries, start_retries
from tests.support import eventually
from tests.support.secure_redis import secure_url
from tests.worker.workers import a_worker

pytestmark = pytest.mark.slow

RULE = AlertRule("on-call", "Slack", b"", AlertFilter())
OLD_ERROR, NEW_ERROR = "ConnectionError: no route to the provider", "KeyError: account"


async def stored(store, after_s=0):
    """The open incident of the failing type after an evaluation, or None if there is none or its cause is gone."""
    await evaluate_incidents(store, after_s=after_s)
    records = [each for each in await store.run(list_open()) if each.incident.kind == "type_failing"]
    assert len(records) <= 1
    return next((record for record in records if not record.cleared_at), None)


def forget_statistics(raw):
    """Five minutes pass without an attempt."""
    raw.delete(*raw.keys("lf:*stats:10:*"))


def age_errors(raw):
    """The errors first occurred a month ago, and were usual since then."""
    for key in raw.keys(queue_key("pay", "error:[0-9a-f]*")):
        first = int(raw.hget(key, "first"))
        hours = {f"hour:{first // 3_600_000 - ago}": 1000 for ago in range(2, 26)}
        raw.hset(key, mapping={"first": first - 30 * 86_400_000, **hours})


@pytest.mark.parametrize(
    ("failed", "others", "outcome", "opens"),
    [
        (19, 0, Outcome.COMPLETE, False),
        (20, 0, Outcome.COMPLETE, True),
        (20, 19, Outcome.COMPLETE, True),
        (20, 20, Outcome.COMPLETE, False),
        (20, 20, Outcome.SNOOZE, False),
        (20, 20, Outcome.CONTINUE, False),
        (20, 20, Outcome.FAIL, False),
    ],
)
async def test_at_least_twenty_attempts_and_over_half_must_fail(store, failed, others, outcome, opens):
    await run_jobs(store, others, outcome, error_kind="Retry", is_polling=True, delay_ms=3_600_000)
    await run_jobs(store, 100, Outcome.COMPLETE, type="refund")
    await run_jobs(store, failed, **DOWN)

    assert bool(await stored(store)) is opens


async def test_incident_names_the_error_and_the_jobs_and_its_alert_leaves_out_the_error(store):
    await run_jobs(store, 10, Outcome.FAIL, error_kind="Retry", is_polling=True, delay_ms=3_600_000, type="poll")
    await run_jobs(store, 30, **DOWN)

    record = await stored(store)

    incident, [message] = record.incident, find_due_messages(RULE, [record], record.opened_at)
    assert (incident.title, incident.error) == ("charge is failing", "ConnectionError: no route to the provider")
    assert (incident.is_critical, incident.run_query) == (True, "queue:pay type:charge state:retrying")
    assert message.text == "30 of its 30 attempts failed in pay in the last 5 minutes. 30 jobs wait to retry."


async def test_incident_lasts_while_its_jobs_wait_and_ends_when_they_complete(store, redis_client):
    await run_jobs(store, 30, **DOWN)
    first = await stored(store)
    forget_statistics(redis_client)

    silent = await stored(store, after_s=2 * 3600)
    await run_jobs(store, 50, Outcome.COMPLETE)
    recovered = await stored(store)
    await run_retries(store, Outcome.COMPLETE)

    assert [each.incident.remedy for each in (first, silent, recovered)] == ["", "", "run_now"]
    assert (silent.id, silent.incident.count, silent.incident.error) == (first.id, 30, first.incident.error)
    assert recovered.id == first.id
    assert recovered.incident.cause == "Most of its attempts failed in pay. The latest ones completed."
    assert await stored(store) is None


async def test_incident_ends_at_once_although_most_recent_attempts_have_failed(store):
    await run_jobs(store, 30, **DOWN)
    await run_retries(store, **DOWN)
    assert await stored(store)

    await run_retries(store, Outcome.COMPLETE)

    assert await stored(store) is None


async def test_later_failures_and_polls_do_not_keep_the_incident_open(store, redis_client):
    await run_jobs(store, 30, **DOWN)
    await stored(store)
    await run_retries(store, Outcome.FAIL, error_kind="Retry", is_polling=True, delay_ms=3_600_000)
    forget_statistics(redis_client)

    await run_jobs(store, 100, Outcome.COMPLETE)
    await run_jobs(store, 2, **DOWN)

    assert await stored(store) is None


async def test_many_outages_all_last_and_end_although_few_are_searched_at_once(store, redis_client, monkeypatch):
    monkeypatch.setattr("leaseforge_control.incidents.outages.MAX_SEARCHES", 1)
    for job_type in "abc":
        await run_jobs(store, 20, **DOWN, type=job_type)

    async def count_open():
        await evaluate_incidents(store)
        return sum(bool(each.incident.outage and not each.cleared_at) for each in await store.run(list_open()))

    assert await count_open() == 3
    forget_statistics(redis_client)
    for job_type in "abc":
        await run_jobs(store, 1, Outcome.COMPLETE, type=job_type)
    assert await count_open() == 3
    await run_retries(store, Outcome.FAIL, error_kind="Retry", is_polling=True, delay_ms=3_600_000)

    async def have_ended():
        return await count_open() == 0

    await eventually(have_ended)


async def test_pausing_the_queue_does_not_resolve_the_incident(store, redis_client):
    await run_jobs(store, 30, **DOWN)
    first = await stored(store)

    await store.run(pause_queue("pay"))
    await start_retries(store)
    forget_statistics(redis_client)

    record = await stored(store, after_s=600)
    assert (record.id, record.incident.run_query) == (first.id, "")


@pytest.mark.parametrize("is_old", [False, True], ids=["new error", "old error"])
async def test_it_stays_one_incident_when_its_jobs_die(store, redis_client, is_old):
    await run_jobs(store, 30, **DOWN)
    if is_old:
        age_errors(redis_client)
    first = await stored(store)

    await run_retries(store, **DOWN, max_attempts=2)
    forget_statistics(redis_client)

    record = await stored(store, after_s=600)
    assert (record.id, record.incident.count, record.incident.unit) == (first.id, 30, "jobs failed")
    assert (bool(record.incident.retry_query), record.incident.run_query) == (True, "")


async def test_it_reports_the_dead_jobs_of_an_error_that_was_new_at_its_start(store, redis_client):
    await run_jobs(store, 30, **DOWN)
    first = await stored(store)
    age_errors(redis_client)

    await run_retries(store, **DOWN, max_attempts=2)

    record = await stored(store)
    assert (record.id, record.incident.count, record.incident.unit) == (first.id, 30, "jobs failed")


async def test_known_type_does_not_silence_a_later_rise_of_dead_jobs(store, redis_client, client, admin):
    await run_jobs(store, 30, **DOWN)
    await client.post(f"/api/incidents/{(await stored(store)).id}/mute", json={"known": True}, headers=admin)
    await run_retries(store, Outcome.COMPLETE)
    await stored(store)
    forget_statistics(redis_client)
    await stored(store, after_s=600)
    for key in redis_client.keys(queue_key("pay", "error:[0-9a-f]*")):
        redis_client.hincrby(key, "first", -30 * 86_400_000)

    await run_jobs(store, 150, Outcome.COMPLETE)
    await run_jobs(store, 100, **DOWN, max_attempts=1)

    record = await stored(store)
    assert (record.incident.title, record.is_muted) == ("charge fails more often than usual", False)


async def test_earlier_dead_jobs_of_an_old_error_are_not_counted_and_do_not_keep_it_open(store, redis_client):
    await run_jobs(store, 40, **DOWN, max_attempts=1)
    age_errors(redis_client)
    forget_statistics(redis_client)
    await run_jobs(store, 30, **DOWN)
    assert (await stored(store)).incident.unit == "jobs wait to retry"

    await run_retries(store, **DOWN, max_attempts=2)
    assert (await stored(store)).incident.count == 30
    forget_statistics(redis_client)
    await run_jobs(store, 5, Outcome.COMPLETE)

    assert await stored(store) is None


async def test_jobs_that_die_at_once_of_an_old_error_open_it_without_history(store, redis_client):
    await run_jobs(store, 1, **DOWN, max_attempts=1)
    age_errors(redis_client)
    forget_statistics(redis_client)

    await run_jobs(store, 30, **DOWN, max_attempts=1)

    assert (await stored(store)).incident.count == 30


async def test_retry_of_dead_jobs_does_not_come_first_while_others_still_fail(store):
    await run_jobs(store, 30, **DOWN, max_attempts=1)
    assert (await stored(store)).incident.remedy == "retry"

    await run_jobs(store, 10, **DOWN)

    incident = (await stored(store)).incident
    assert (incident.remedy, bool(incident.retry_query)) == ("", True)


@pytest.mark.parametrize(
    ("completed", "before", "after", "errors"),
    [
        (0, {}, {}, (NEW_ERROR, "")),
        (0, {"max_attempts": 1}, {"max_attempts": 1}, (OLD_ERROR, NEW_ERROR)),
        (0, {"max_attempts": 1}, {}, (OLD_ERROR, NEW_ERROR)),
        (60, {}, {}, (OLD_ERROR, NEW_ERROR)),
    ],
    ids=["jobs wait", "jobs die", "dead and waiting", "rise of failures"],
)
async def test_another_error_after_a_deploy_shows_at_once(store, redis_client, completed, before, after, errors):
    await run_jobs(store, completed, Outcome.COMPLETE)
    await run_jobs(store, 30, **DOWN, **before)
    [key] = redis_client.keys(queue_key("pay", "error:[0-9a-f]*"))
    redis_client.hincrby(key, "first", -3 * 86_400_000)
    assert (await stored(store)).incident.error == OLD_ERROR
    age_last_errors(redis_client)

    await run_jobs(store, 2, **DOWN | {"error_kind": "KeyError", "error_message": "account"}, **after)

    incident = (await stored(store)).incident
    assert (incident.error, incident.latest_error) == errors


async def test_a_rise_of_failures_is_a_warning_if_its_jobs_then_complete(store, redis_client):
    await run_jobs(store, 60, Outcome.COMPLETE)
    await run_jobs(store, 30, **DOWN)
    [key] = redis_client.keys(queue_key("pay", "error:[0-9a-f]*"))
    redis_client.hincrby(key, "first", -30 * 86_400_000)
    waiting = (await stored(store)).incident

    await run_retries(store, Outcome.COMPLETE)

    assert (waiting.title, waiting.action.label) == ("charge fails more often than usual", "See jobs")
    assert (waiting.is_critical, (await stored(store)).incident.is_critical) == (True, False)


@pytest.mark.parametrize(("trouble", "is_critical"), [("silence", False), ("death", True), ("outage", True)])
async def test_a_warning_turns_critical_when_retries_no_longer_succeed(store, redis_client, trouble, is_critical):
    await run_jobs(store, 60, **DOWN)
    await run_retries(store, Outcome.COMPLETE)
    await run_jobs(store, 10, **DOWN)
    age_errors(redis_client)
    assert not (await stored(store)).incident.is_critical

    if trouble == "silence":
        forget_statistics(redis_client)
    elif trouble == "death":
        await run_jobs(store, 1, **DOWN, max_attempts=1)
    else:
        await run_retries(store, **DOWN)

    assert (await stored(store)).incident.is_critical is is_critical


@pytest.mark.parametrize("is_old_error", [False, True])
async def test_dead_jobs_are_counted_for_each_snapshot(store, redis_client, is_old_error):
    await run_jobs(store, 30, **DOWN, max_attempts=1)
    if is_old_error:
        age_errors(redis_client)
    monitor = IncidentMonitor(store, ttl_s=3600, journal_error=str, failovers=None)
    await monitor.check(await read_snapshot(store))
    await run_jobs(store, 5, **DOWN, max_attempts=1)

    snapshot = await monitor.check(await read_snapshot(store))

    assert [each.count for each in snapshot.incidents if each.kind == "type_failing"] == [35]


async def test_a_few_dead_jobs_do_not_hide_the_many_that_wait(store):
    await run_jobs(store, 30, **DOWN)
    await run_jobs(store, 1, **DOWN, max_attempts=1)

    incident = (await stored(store)).incident

    assert (incident.count, incident.cause.endswith("1 job is dead.")) == (30, True)


async def test_marking_the_error_of_dead_jobs_as_known_still_ends_the_incident(store):
    await run_jobs(store, 30, **DOWN, max_attempts=1)
    [group] = (await stored(store)).incident.groups

    await store.run(mark_error_known("pay", group, known=True))

    assert await stored(store) is None


@pytest.mark.parametrize("is_old", [False, True], ids=["new error", "old error"])
async def test_known_type_is_silent_until_its_jobs_die(store, redis_client, client, admin, is_old):
    await run_jobs(store, 30, **DOWN)
    if is_old:
        age_errors(redis_client)
    await client.post(f"/api/incidents/{(await stored(store)).id}/mute", json={"known": True}, headers=admin)
    known = await stored(store)

    await run_retries(store, **DOWN, max_attempts=2)
    dying = await stored(store)

    assert (known.is_muted, find_due_messages(RULE, [known], known.opened_at)) == (True, [])
    assert [message.event for message in find_due_messages(RULE, [dying], dying.opened_at)] == ["opened"]


@pytest.mark.parametrize(("minutes_ago", "is_named"), [(2, True), (45, False)])
async def test_a_release_shortly_before_the_failures_is_named(store, minutes_ago, is_named):
    await run_jobs(store, 30, **DOWN)
    now = (await read_snapshot(store)).now
    await store.run(record_releases([Release(now - timedelta(days=1), "v1")]))
    await store.run(record_releases([Release(now - timedelta(minutes=minutes_ago), "v2")]))

    assert ("It began after release v2." in (await stored(store)).incident.cause) is is_named


async def test_a_rise_of_polls_is_no_rise_of_failures(store, redis_client):
    await run_jobs(store, 30, Outcome.FAIL, error_kind="NotReady", is_polling=True, delay_ms=3_600_000)
    [key] = redis_client.keys(queue_key("pay", "error:[0-9a-f]*"))
    redis_client.hincrby(key, "first", -30 * 86_400_000)

    assert await stored(store) is None


@pytest.mark.parametrize("key", ["type_counts", "retrying"])
async def test_a_damaged_key_does_not_hide_other_incidents(store, redis_client, key):
    await run_jobs(store, 30, **DOWN)
    await run_jobs(store, 30, **DOWN, queue="mail")
    redis_client.set(queue_key("pay", key), "damaged")

    await evaluate_incidents(store)

    assert "type_failing:mail:charge" in [record.incident.key for record in await store.run(list_open())]


celery = Celery("shop")
chance = random.Random(1)


@task(name="poll", retry_delay=3600)
async def poll() -> None:
    raise Retry("not ready yet")


@celery.task(name="celery_poll", bind=True)
def celery_poll(self):
    raise self.retry(countdown=3600)


@task(name="snooze")
async def snooze() -> None:
    try:
        raise ConnectionError("429 Too Many Requests")
    except ConnectionError as error:
        raise Retry(after=3600, counts=False) from error


@task(name="flaky", retry_delay=3600)
async def flaky() -> None:
    if chance.random() < 0.02:
        raise ConnectionError("reset by peer")


@task(name="flaky_workflow", retry_delay=3600)
def flaky_workflow() -> None:
    if chance.random() < 0.3:
        raise ConnectionError("reset by peer")
    Steps().sleep("cool down", 3600)


@task(name="limited")
async def limited() -> None: ...


@celery.task(name="celery_down", autoretry_for=(ConnectionError,), default_retry_delay=3600)
def celery_down():
    raise ConnectionError("no route to the provider")


@task(name="down")
async def down() -> None:
    try:
        raise ConnectionError("no route to the provider")
    except ConnectionError:
        raise Retry(after=3600)  # noqa: B904 (users write it so)


@pytest.mark.parametrize(
    ("load", "jobs", "opens"),
    [
        (poll, 30, False),
        (celery_poll, 30, False),
        (snooze, 30, False),
        (flaky, 1500, False),
        (flaky_workflow, 100, False),
        (limited, 30, False),
        (down, 30, True),
        (celery_down, 30, True),
    ],
    ids=lambda value: getattr(value, "name", None),
)
async def test_only_errors_of_a_real_worker_open_an_incident(store, redis_url, load, jobs, opens):
    if load is limited:
        await store.run(configure_queue("default", {"rate": 0.1, "burst": 5}))
    for _ in range(0, jobs, 10):
        await store.run(enqueue_jobs([new_job(load.name, {}) for _ in range(10)]))

    async def has_reported():
        snapshot = await read_snapshot(store)
        [queue] = snapshot.queues
        left = queue.counts[JobState.READY] + queue.counts[JobState.RUNNING] + queue.claimed_ahead
        reported = [(each.attempts.completed, each.attempts.failed) for each in snapshot.workers]
        errors = 0 if load in (poll, celery_poll) else queue.totals.get("failed", 0)
        return left == (25 if load is limited else 0) and reported == [(queue.totals.get("completed", 0), errors)]

    async with a_worker(
        secure_url(redis_url, "worker"), celery, poll, snooze, flaky, flaky_workflow, limited, down, lease_s=4.5
    ):
        await eventually(has_reported, within_s=30)
        monitor = IncidentMonitor(store, ttl_s=0, journal_error=str, failovers=None)
        incidents = (await monitor.check(await read_snapshot(store))).incidents

    found = [(each.title, "no route to the provider" in each.error) for each in incidents if each.queue]
    assert found == ([(f"{load.name} is failing", True)] if opens else [])
