"""A job that is created by name gets the options of its task, wherever the caller sets none."""

import asyncio
import time
import uuid
from dataclasses import replace
from unittest.mock import Mock

import msgspec
import pytest

from leaseforge import AsyncClient, BadInput, Client, IdempotencyConflict, NewJob, Schedule, named_job, task
from leaseforge.core.catalog import task_catalog
from leaseforge.core.catalog.task_catalog import read_catalog
from leaseforge.model.task_options import TaskCatalog
from tests.support import eventually_sync
from tests.support.published_tasks import disable_catalog_caches, publish
from tests.support.raw_client import raw_client

TYPES = "lf:{sys}:types"


@pytest.fixture
def client(redis_url, monkeypatch):
    disable_catalog_caches(monkeypatch)
    with Client(redis_url) as connected:
        yield connected


def define(name="work", app="shop", **options):
    def run(account: str = "", units: int = 1) -> None: ...

    run.__module__ = f"{app}.tasks"
    return task(name=name, **options)(run)


def by_account(account):
    return account


def by_function(account):
    return account.lower()


ORDERED = {"key": by_account, "ordered": True}
DEBOUNCED = {"unique": by_account, "debounce": 30, "debounce_for": 60}


def stored(client, job):
    found = client.job(job)
    options = {name: getattr(found, name) for name in ("priority", "key", "key_limit", "ordered", "unique_key")}
    return {name: value for name, value in options.items() if value} | (
        {"debounced": True} if found.debounce_until else {}
    )


@pytest.mark.parametrize(
    ("declared", "given", "expected"),
    [
        ({"priority": 5}, {"priority": 0}, {}),
        ({"priority": 5}, {"priority": None}, {"priority": 5}),
        (ORDERED, {"key": "own"}, {"key": "own", "key_limit": 1, "ordered": True}),
        (ORDERED, {"ordered": False}, {"key": "Ada"}),
        (ORDERED, {"key": ""}, {}),
        (ORDERED, {"key": "own", "key_limit": 3}, {"key": "own", "key_limit": 3}),
        (ORDERED, {"unique": "u", "debounce": 5}, {"key": "Ada", "key_limit": 1, "unique_key": "u", "debounced": True}),
        ({"key": "all", "key_limit": 3}, {"key": "k", "ordered": True}, {"key": "k", "key_limit": 1, "ordered": True}),
        ({"key": by_function}, {}, {}),
        (DEBOUNCED, {"unique": False}, {}),
        (DEBOUNCED, {"unique": ""}, {}),
        (DEBOUNCED, {"delay": 5}, {"unique_key": "work:Ada"}),
        (DEBOUNCED, {"unique": "own", "debounce": 120}, {"unique_key": "own", "debounced": True}),
    ],
)
def test_value_of_the_caller_wins(client, declared, given, expected):
    client.run(publish(define(**declared)))

    assert stored(client, client.enqueue("work", {"account": "Ada"}, **given)) == expected


@pytest.mark.parametrize(
    ("declared", "field", "reason"),
    [
        ({"key": by_function, "key_limit": 2}, "key", "only its workers can run"),
        ({"unique": by_function}, "unique", "only its workers can run"),
        ({"cost": lambda account: len(account)}, "cost", "only its workers can run"),
        (ORDERED, "key", "`account`, which is missing or invalid"),
        ({"ordered": True}, "key", "other options"),
    ],
)
def test_value_that_cannot_be_computed_must_be_sent(client, declared, field, reason):
    client.run(publish(define(**declared)))

    with pytest.raises(BadInput, match=f"{field}.* is required.*{reason}"):
        client.enqueue_many([named_job("other"), named_job("work", {"account": None})])

    assert list(client.jobs("")) == []
    assert client.enqueue("work", {"account": None}, **{field: 3 if field == "cost" else "own"}).created


@pytest.mark.parametrize(
    ("workers", "given", "expected"),
    [
        ([], None, ("default", 0)),
        ([("shop", "mail", ["mail"])], None, ("mail", 5)),
        ([("shop", "mail", ["mail", "bulk"])], "bulk", ("bulk", 5)),
        ([("shop", "mail", ["*"])], "bulk", ("bulk", 5)),
        ([("shop", "mail", ["mail"])], "default", ("default", 0)),
        ([("shop", "mail", ["default"])], None, ("default", 5)),
        ([("shop", "mail", ["default"]), ("shop", "mail", ["mail"])], None, ("mail", 5)),
        ([("shop", "mail", ["other"])], None, ("mail", 5)),
        ([("shop", "default", ["default"]), ("crm", "mail", ["mail"])], None, ("default", 5)),
        ([("shop", "sms", ["sms"]), ("crm", "mail", ["mail"])], "sms", ("sms", 5)),
    ],
)
def test_queue_follows_the_workers(client, workers, given, expected):
    for number, (app, queue, served) in enumerate(workers):
        client.run(publish(define(app=app, queue=queue, priority=5), queues=served, worker=f"w{number}"))

    job = client.job(client.enqueue("work", queue=given))

    assert (job.queue, job.priority) == expected


def test_request_must_name_the_queue_if_two_applications_have_the_task(client):
    client.run(publish(define(app="shop", queue="sms")))
    client.run(publish(define(app="crm", queue="mail"), ttl_ms=0))

    with pytest.raises(BadInput, match=r"queue.* is required"):
        client.enqueue("work")


def test_default_keeps_its_jobs_while_a_worker_declares_it(client):
    """Two services can have the same package name, such as `app`."""
    first, second = define(), define(queue="mail")
    client.run(publish(first, age_ms=60_000))
    client.run(publish(second, worker="w2"))

    while_running = client.enqueue("work")
    client.run(publish(first, ttl_ms=0))

    assert (while_running.queue, client.enqueue("work").queue) == ("default", "mail")


@pytest.mark.parametrize("starts_first", [True, False])
def test_stopped_service_keeps_its_jobs_and_options(client, starts_first):
    shared = define("ping", app="library")
    stop = publish(define(priority=1), define("invoice"), shared, ttl_ms=0)
    other = publish(define(queue="mail", **DEBOUNCED), shared, queues=["mail"], worker="w2")
    for call in (other, stop) if starts_first else (stop, other):
        client.run(call)

    job = client.enqueue("work", {"account": "a"})

    assert (job.queue, stored(client, job)) == ("default", {"priority": 1})


@pytest.mark.parametrize("app", ["shop", "crm"])
def test_task_leaves_default_when_its_workers_are_replaced(client, app):
    client.run(publish(define(), define("removed"), ttl_ms=0))
    client.run(publish(define("invoice"), worker="w2"))
    client.run(publish(define(app=app, queue="mail"), worker="w3"))

    assert client.enqueue("work").queue == "mail"


def test_task_does_not_return_to_default_when_a_later_deploy_removes_another(client):
    work = define(queue="mail")
    client.run(publish(define(), define("removed"), ttl_ms=0))
    next_ms = time.time() + 0.001  # the order of two stops in one millisecond is open
    eventually_sync(lambda: time.time() > next_ms, every_s=0.001)
    client.run(publish(work, define("removed", queue="mail"), worker="w2", ttl_ms=0))
    client.run(publish(work, worker="w3"))

    assert client.enqueue("work").queue == "mail"


def test_rollback_moves_a_task_out_of_default_although_it_removes_another(client):
    send = define("send", queue="mail")
    client.run(publish(define(), define("added"), send, ttl_ms=0))
    client.run(publish(define(queue="mail"), send, worker="w2"))

    assert client.enqueue("work").queue == "mail"


def test_deploy_keeps_the_options_for_a_queue_whose_workers_have_stopped(client):
    work = define(priority=5)
    client.run(publish(work, queues=["default", "bulk"], ttl_ms=0))
    client.run(publish(work, define("new"), worker="w2"))

    assert client.job(client.enqueue("work", queue="bulk")).priority == 5


def test_newest_running_version_wins_and_the_last_one_stays(client):
    stable, canary = define(queue="old"), define(queue="new")
    steps = [
        (publish(stable, age_ms=60_000), "old"),
        (publish(canary, worker="c1", age_ms=0), "old"),  # other servers may not know of it yet
        (publish(canary, worker="c1", ttl_ms=0), "old"),
        (publish(canary, worker="c1"), "new"),
        (publish(stable, worker="w2"), "new"),
        (publish(canary, worker="c2"), "new"),
        (publish(canary, worker="c1", ttl_ms=0), "new"),
        (publish(canary, worker="c2", ttl_ms=0), "old"),
        (publish(stable, worker="w1", ttl_ms=0), "old"),
        (publish(stable, worker="w2", ttl_ms=0), "old"),
    ]

    for number, (call, queue) in enumerate(steps):
        client.run(call)
        assert client.enqueue("work").queue == queue, number
        next_ms = time.time() + 0.001  # the order of two stops in one millisecond is open
        eventually_sync(lambda until=next_ms: time.time() > until, every_s=0.001)


def test_stable_version_applies_again_after_a_canary_has_crashed(client):
    stable = publish(define(queue="old"), age_ms=60_000)
    client.run(stable)
    client.run(publish(define(queue="new"), worker="canary", ttl_ms=1))

    eventually_sync(lambda: client.run(stable) and client.enqueue("work").queue == "old")


def test_old_versions_are_removed_but_their_served_queues_stay(client, redis_url):
    gpu = define(queue="gpu")
    client.run(publish(gpu, ttl_ms=0))
    for number in range(110):
        client.run(publish(gpu, define(name="changing", priority=number), queues=["default"], ttl_ms=0))

    with raw_client(redis_url) as raw:
        assert raw.hlen(TYPES) == 101 + 2
    assert len(client.run(read_catalog()).versions["work"]) == 1
    assert client.enqueue("work").queue == "gpu"


def test_each_worker_publishes_its_queues_again_after_a_loss_of_data(client):
    work = define(queue="gpu")
    client.run(publish(work, queues=["default"]))

    assert client.run(publish(work, worker="w2", with_content=False)) == ""


@pytest.mark.parametrize("damage", [("SET", TYPES, "text"), ("HSET", TYPES, "revision", "1", "versions", "[")])
def test_damaged_options_stop_no_job(client, redis_url, damage):
    with raw_client(redis_url) as raw:
        raw.execute_command(*damage)

    assert client.enqueue("work").queue == "default"


def drop_pins(redis_url):
    with raw_client(redis_url) as raw:
        for key in raw.scan_iter("lf:{sys}:idem:*"):
            raw.delete(key)


def deploy(client, old, new):
    if old is not None:
        client.run(publish(old, ttl_ms=0))
    client.run(publish(new, worker="w2"))


@pytest.mark.parametrize("first_queue", [None, "default", "old"])
@pytest.mark.parametrize("identity", [{"idempotency_key": "order#7"}, {"id": uuid.UUID(int=7)}])
def test_repeat_finds_its_job_after_the_task_has_moved(client, redis_url, first_queue, identity):
    old = first_queue and define(queue=first_queue, priority=1)
    if old:
        client.run(publish(old))
    first = client.enqueue("work", {"account": "a", "units": 1}, **identity)
    deploy(client, old, define(queue="new", priority=2, **ORDERED))
    drop_pins(redis_url)

    repeat = client.enqueue("work", {"units": 1, "account": "a"}, **identity)

    assert (repeat.id, repeat.queue, repeat.created) == (first.id, first_queue or "default", False)
    assert client.enqueue("work", {"account": "a"}, idempotency_key="other").queue == "new"


def test_repeat_follows_a_request_that_is_still_on_its_way(client, redis_url):
    old = define(queue="old")
    client.run(publish(old))
    client.enqueue("work", idempotency_key="k")
    with raw_client(redis_url) as raw:
        for key in raw.scan_iter("lf:{old}:*"):
            raw.delete(key)
    deploy(client, old, define(queue="new"))

    assert client.enqueue("work", idempotency_key="k").queue == "old"


def test_caller_who_does_not_know_a_new_task_yet_finds_its_job(client, monkeypatch):
    client.run(publish(define(queue="new")))
    first = client.enqueue("work", idempotency_key="k")
    monkeypatch.setattr(task_catalog, "_catalogs", Mock(get=lambda _revision: TaskCatalog()))

    repeat = client.enqueue("work", idempotency_key="k")

    assert (repeat.id, repeat.queue, repeat.created) == (first.id, "new", False)


def test_cached_catalog_serves_known_tasks_and_hides_no_new_one(client, monkeypatch):
    monkeypatch.setattr(task_catalog, "REUSE_S", 60)
    client.run(publish(define(queue="mail", key=by_account, priority=5)))
    client.enqueue("work", {"account": "ada"})
    client.run(publish(define("other", app="reports", queue="reports"), worker="w2"))
    job = named_job("work", {"account": "bob"})

    known, new = client.job(client.enqueue(job)), client.enqueue("other")

    assert (known.queue, known.key, known.priority) == ("mail", "bob", 5)
    assert (job.queue, job.key, job.priority) == ("default", None, 0)
    assert new.queue == "reports"


def test_one_key_serves_tasks_of_different_queues(client):
    client.run(publish(define(), define("mail", queue="mail")))

    jobs = [client.enqueue(name, idempotency_key="order:7") for name in ("work", "mail")]

    assert [(job.queue, job.created) for job in jobs] == [("default", True), ("mail", True)]
    with pytest.raises(IdempotencyConflict):
        client.enqueue("mail", {"units": 2}, idempotency_key="order:7")


def test_task_that_has_always_been_in_default_needs_no_pin(client, redis_url):
    client.run(publish(define()))

    client.enqueue("work", idempotency_key="k")

    with raw_client(redis_url) as raw:
        assert list(raw.scan_iter("lf:{sys}:idem:*")) == []


def test_interrupted_batch_continues_in_its_first_queues(client):
    old = define(queue="old")
    client.run(publish(old))

    def members(*, fails):
        yield from (named_job("work", {"units": number}) for number in range(1000))
        if fails:
            raise OSError
        yield named_job("work")

    with pytest.raises(OSError):  # noqa: PT011
        client.batch(members(fails=True), then=named_job("work", idempotency_key="k"))
    deploy(client, old, define(queue="new"))
    then = client.batch(members(fails=False), then=named_job("work", idempotency_key="k"))

    assert (then.queue, then.created, client.job(then).members.open) == ("old", False, 1001)
    assert not client.batch(members(fails=False), then=named_job("work", idempotency_key="k")).created


def test_then_and_a_schedule_run_one_at_a_time_and_are_not_unique(client):
    client.run(publish(define(queue="mail", **ORDERED), define("sync", queue="mail", **DEBOUNCED)))

    ordered, debounced = (
        client.batch([named_job("x")], then=named_job(name, {"account": "a"})) for name in ("work", "sync")
    )
    job = client.schedule("nightly", named_job("work", {"account": "a"}), Schedule(every=60)).job
    queued = client.schedule("hourly", named_job("work", {"account": "a"}), Schedule(every=60, overlap="queue")).job

    assert (stored(client, ordered), stored(client, debounced)) == ({"key": "a", "key_limit": 1}, {})
    assert (job.queue, job.key, job.key_limit, job.ordered, queued.key) == ("mail", "a", 1, False, None)


def test_stored_schedule_stays_in_its_queue(client):
    client.schedule("nightly", named_job("work"), Schedule(every=60))
    client.run(publish(define(queue="mail")))

    assert client.schedule("nightly", named_job("work"), Schedule(every=30)).queue == "default"


def test_job_inherits_after_an_outbox_and_keeps_what_a_program_has_changed(client):
    client.run(publish(define(queue="mail", priority=5)))
    job = msgspec.json.decode(msgspec.json.encode(named_job("work")), type=NewJob)

    relayed, changed = client.enqueue_many([job, replace(named_job("work"), queue="own", priority=1)])

    assert (relayed.queue, stored(client, relayed)) == ("mail", {"priority": 5})
    assert (changed.queue, stored(client, changed)) == ("own", {"priority": 1})


async def test_concurrent_jobs_keep_their_order_and_fail_alone(client, redis_url):
    work = define(queue="events", **ORDERED)
    client.run(publish(work))

    async with AsyncClient(redis_url) as concurrent:
        calls = [
            concurrent.enqueue(work.job("a", number))
            if number % 3 == 2
            else concurrent.enqueue("work", {"account": "a"}, idempotency_key=f"{number}" if number % 3 else None)
            for number in range(60)
        ]
        *jobs, refused = await asyncio.gather(*calls, concurrent.enqueue("work"), return_exceptions=True)

    places = [client.job(job).order for job in jobs]
    assert places == sorted(places)
    assert isinstance(refused, BadInput)
