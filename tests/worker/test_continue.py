"""`Continue` ends one part of a long job."""

import asyncio
from contextlib import suppress
from datetime import date, timedelta

import pytest
from structlog.testing import capture_logs

from leaseforge import AsyncSteps, Client, Continue, EagerError, Middleware, Retry, Steps, Worker, current_context, task
from leaseforge.testing import EagerClient, run_task
from tests.support.live_queue import LiveQueue

pytestmark = pytest.mark.slow


@pytest.fixture
def client(redis_url):
    with Client(redis_url) as client:
        yield client


@pytest.fixture
def work(redis_url):
    return lambda *tasks, **options: Worker(tasks, redis_url=redis_url).run_until_idle(**options)


@pytest.fixture(params=["worker", "eager"])
def run(request, client, work):
    """Runs a job to its end and returns it."""

    def run(job, *other_tasks):
        if request.param == "eager":
            return EagerClient().job(EagerClient().enqueue(job))
        ref = client.enqueue(job)
        work(job.task, *other_tasks, skip_delays=True)
        return client.job(ref)

    return run


@task(isolate=True)
def page_with_retry(page: int = 1):
    current_context().enqueue("row", page, queue="rows")
    if page == 1:
        raise Retry(payload={"page": 2}, after=0, counts=False)


@pytest.mark.parametrize("queue", ["default", "rows"])
def test_each_page_has_its_own_attempts_and_stores_its_follow_ups_once(run, queue):
    stored = []

    @task(queue=queue)
    def store(row: int):
        stored.append(row)

    @task(max_attempts=2, retry_delay=0)
    def crawl(page: int = 1):
        current_context().enqueue(store.job(page))
        if not current_context().is_last_attempt:
            raise ConnectionError
        if page < 3:
            return Continue(payload={"page": page + 1})

    job = run(crawl.job(), store)

    assert (job.state, sorted(stored)) == ("completed", [1, 2, 3])
    outcomes = [(attempt.outcome, bool(attempt.error)) for attempt in job.history]
    assert outcomes == [("failed", True), ("continued", False)] * 2 + [("failed", True)]
    parts = [attempt.ended_at - attempt.started_at for attempt in job.history if attempt.outcome == "continued"]
    assert (job.parts, job.parts_seconds) == (2, sum(parts, timedelta()).total_seconds())


def test_steps_start_again_without_a_new_payload(run):
    rows = [1, 2, 3]

    @task
    def drain():
        if Steps().run("take", rows.pop) > 1:
            return Continue()

    assert (run(drain.job()).state, rows) == ("completed", [])


def test_batch_waits_for_the_members_of_every_page(client, work):
    @task
    def crawl(page: int):
        if page:
            current_context().add_to_batch(crawl.job(0))
            return Continue(payload={"page": page - 1})

    @task
    def report():
        return current_context().members.completed

    batch = client.batch([crawl.job(3)], then=report.job())
    work(crawl, report)

    assert client.result(batch) == 4


def test_job_between_two_pages_is_scheduled_with_its_unique_key_and_its_reason_in_the_log(client, work):
    @task(unique="crawl", search=["page"])
    def crawl(page: int):
        return Continue("page 1 is done", payload={"page": 2}, after=3600, priority=7)

    ref = client.enqueue(crawl.job(1))
    work(crawl)

    [job] = client.jobs("page:2")
    assert (job.state, job.priority, job.error, job.failures) == ("scheduled", 7, None, 0)
    assert client.enqueue(crawl.job(1)).id == ref.id
    assert [line.text for line in client.job_log(ref)] == ["page 1 is done"]
    [queue] = client.queues()
    assert not any(queue.totals.get(name) for name in ("failed", "retried", "snoozed"))


@pytest.mark.parametrize(("end", "expires"), [(Continue, None), (Continue, 300), (Retry, 300)])
def test_expiry_is_removed_or_counts_from_the_due_time(client, work, end, expires):
    @task(expires=600)
    def crawl():
        if end is Retry:
            raise Retry(after=3600, expires=expires)
        return Continue(after=3600, expires=expires)

    ref = client.enqueue(crawl.job())
    work(crawl)

    job = client.job(ref)
    assert job.due_at
    assert job.expires_at == (expires and job.due_at + timedelta(seconds=expires))


def test_used_signal_is_forgotten_and_one_for_a_later_page_stays(client, work):
    seen = []

    @task
    def crawl(page: int):
        seen.append((Steps().wait_for(f"page {page}"), Steps().wait_for("go")))
        if page == 1:
            return Continue(payload={"page": 2})

    ref = client.enqueue(crawl.job(1))
    for name in ("page 1", "page 2", "go"):
        client.signal(ref, name, name)
    work(crawl)
    client.signal(ref, "go", "again")
    work(crawl)

    assert seen == [("page 1", "go"), ("page 2", "again")]


def test_each_page_renews_the_unique_key(redis_url, work):
    @task(queue="line")
    def crawl():
        return Continue(after=3600)

    with LiveQueue(redis_url) as queue:
        queue.add("crawl", unique_key="shop", unique_ttl_ms=600_000)
        work(crawl)

        assert queue.raw.ttl(queue.key("unique:shop")) > 3600


@pytest.mark.slow
def test_retry_with_another_payload_warns_of_the_follow_ups_that_it_drops(client, redis_url):
    ref = client.enqueue(page_with_retry.job())

    with capture_logs() as logs:
        Worker([page_with_retry], redis_url=redis_url, queues="default").run_until_idle()

    [line] = client.job_log(ref)
    assert "return Continue" in line.text
    assert [entry["jobs"] for entry in logs if entry["event"] == "follow_ups_dropped"] == [1]
    assert client.job(ref).follow_ups == 1


def raises():
    raise Continue(payload={"page": 2})


def swallows():
    with suppress(Exception):
        raises()


def returns_what_it_caught():
    try:
        raises()
    except Continue as error:
        return error


def replaces_it_with_an_error():
    try:
        raises()
    except Exception as error:
        raise OSError from error


def raises_in_a_group():
    raise ExceptionGroup("both", [OSError(), Continue(payload={"page": 2})])


def next_page():
    return Continue(payload={"page": 2})


def drops_it():
    next_page()


MISTAKES = [raises, swallows, returns_what_it_caught, replaces_it_with_an_error, raises_in_a_group, drops_it]


@pytest.mark.parametrize("body", MISTAKES)
def test_job_that_does_not_return_its_continue_is_dead_at_the_same_page(run, body):
    @task
    def crawl(page: int):
        current_context().enqueue("row")
        return body()

    job = run(crawl.job(1))

    assert (job.reason, job.attempts, job.payload, job.follow_ups) == ("bad_continue", 1, b'{"page":1}', 0)
    assert "`return Continue(...)`" in job.error.message


@pytest.mark.parametrize("body", [*MISTAKES, next_page, lambda: Continue])
def test_step_with_a_continue_is_not_stored(body):
    @task
    def crawl(page: int):
        with suppress(Exception):
            Steps().run("page", body)

    result = run_task(crawl.job(1))

    assert (result.reason, result.steps) == ("bad_step", ())
    assert "`return Continue(...)`" in result.error.message


@task(isolate=True)
def raises_in_a_child(page: int):
    swallows()


@pytest.mark.slow
def test_isolated_job_that_raises_continue_goes_on_after_the_fix(client, work):
    @task(name="raises_in_a_child")
    def fixed(page: int) -> int | Continue:
        return next_page() if page == 1 else page

    ref = client.enqueue(raises_in_a_child.job(1))
    work(raises_in_a_child)
    reason = client.job(ref).reason
    client.retry(ref)
    work(fixed)

    assert (reason, client.result(ref.id, fixed)) == ("bad_continue", 2)


@task
def counts(page: int) -> int | Continue:
    return next_page() if page == 1 else page


@task
async def counts_async(page: int) -> int | Continue:
    return counts(page)


async def test_direct_call_raises_outside_a_job():
    assert (counts(2), await counts_async(2)) == (2, 2)
    with pytest.raises(Continue, match="direct call runs only one part"):
        counts(1)
    with pytest.raises(Continue, match="direct call runs only one part"):
        await task(name="pages")(async_next_page)()


async def async_next_page():
    return next_page()


def test_task_may_return_the_continue_of_a_task_that_it_calls(run):
    assert run(counts_async.job(1)).result == b"2"


def test_bare_class_continues_and_middleware_gets_it_as_the_result():
    class Record(Middleware):
        def after(self, ctx, result):
            results.append(result)

    results = []

    assert run_task(task(name="bare")(lambda: Continue).job()).state == "scheduled"
    assert run_task(counts.job(1), middleware=[Record()]).next_payload == b'{"page":2}'
    assert [type(result) for result in results] == [Continue]


def test_page_whose_step_was_left_out_is_not_finished():
    @task(timeout=0.01)
    async def crawl(page: int):
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            await asyncio.gather(AsyncSteps().run("write", list), return_exceptions=True)
        return Continue(payload={"page": 2})

    result = run_task(crawl.job(1))

    assert (result.error.kind, result.next_payload) == ("timeout", None)


def test_payload_that_the_task_cannot_take_stores_nothing(run):
    @task
    def crawl(page: int):
        current_context().enqueue("row")
        return Continue(payload={"pages": 2})

    job = run(crawl.job(1))

    assert (job.reason, job.payload, job.follow_ups) == ("bad_payload", b'{"page":1}', 0)


@pytest.mark.parametrize("request_class", [Continue, Retry])
def test_payload_that_would_reset_an_argument_makes_the_job_dead(run, request_class):
    calls = []

    @task
    def purge(page: int = 1, customer: str = "all", dry_run: bool = False):
        calls.append((page, customer, dry_run))
        if page == 1 and request_class is Retry:
            raise Retry(payload={"page": 2})
        return Continue(payload={"page": 2}) if page == 1 else None

    job = run(purge.job(customer="acme", dry_run=True))

    assert (job.reason, job.payload, calls) == (
        "bad_payload",
        b'{"customer":"acme","dry_run":true}',
        [(1, "acme", True)],
    )
    assert f"{request_class.__name__}: it omits `customer`, `dry_run`" in job.error.message


@pytest.mark.parametrize(
    ("stored", "payload", "omitted"),
    [
        ({"cursor": "a"}, {"cursor": None}, None),
        ({"cursor": None, "since": "2030-01-02", "shops": [], "rest": [], "note": None}, {}, None),
        ({"since": "2030-01-03"}, {}, "since"),
        ({"cursor": "a"}, None, "cursor"),
        ({"rest": [1]}, {}, "rest"),
        ({"note": "a"}, {}, "note"),
    ],
)
def test_payload_may_omit_only_an_argument_that_has_its_default(stored, payload, omitted):
    @task
    def crawl(cursor: str | None = None, since: date = date(2030, 1, 2), shops=(), *rest: int, **more):
        return Continue(payload=payload)

    result = run_task(crawl, stored)

    assert (result.state, result.next_payload is None) == ("dead" if omitted else "scheduled", bool(omitted))
    assert omitted is None or f"omits `{omitted}`," in result.error.message


@pytest.mark.parametrize(("name", "stored"), [("cursor", b"{}"), ("page", None)])
def test_argument_with_a_sentinel_as_its_default_is_reset_by_passing_that(name, stored):
    missing = sentinel("missing")

    @task
    def crawl(cursor: str = missing, page: int = 1):
        return Continue(payload={"cursor": missing, name: missing})

    result = run_task(crawl.job("a"))

    assert (result.next_payload, result.reason) == (stored, None if stored else "bad_payload")


def test_payload_in_place_of_the_reason_is_refused():
    with pytest.raises(TypeError, match=r"Continue\(payload="):
        Continue({"page": 2})


def test_eager_mode_refuses_a_job_that_never_ends():
    @task
    def crawl():
        return Continue()

    with pytest.raises(EagerError, match="100 attempts"):
        EagerClient().enqueue(crawl.job())
