"""A `Retry` can change its job, and carries the error that led to it."""

import time
from datetime import UTC, datetime, timedelta

import pydantic
import pytest

from leaseforge import BadInput, Client, PayloadTooLarge, Retry, Steps, Worker, current_context, task
from leaseforge.testing import EagerClient
from leaseforge_worker.jobs.outcomes import failure_from
from tests.support import eventually_sync


@pytest.fixture
def client(redis_url):
    with Client(redis_url) as client:
        yield client


@pytest.fixture(params=["worker", "eager"])
def run(request, client, redis_url):
    """Runs a job to its end and returns it."""

    def run(job):
        if request.param == "eager":
            return EagerClient().job(EagerClient().enqueue(job))
        ref = client.enqueue(job)
        Worker([job.task], redis_url=redis_url).run_until_idle(skip_delays=True)
        return client.job(ref)

    return run


@task(isolate=True, search=["page"])
def read_pages(page: int) -> int:
    if page < 3:
        raise Retry(payload={"page": page + 1})
    return page


@task(isolate=True, timeout=0.1)
def wait_for_stop() -> str | None:
    while not current_context().cancelled:
        time.sleep(0.01)
    return current_context().stop_reason


def test_next_attempt_has_the_new_payload_and_options(run):
    @task(priority=5, max_attempts=1, timeout=60)
    def export(start: int):
        if not start:
            raise Retry(payload={"start": 100}, priority=0, max_attempts=2, timeout=90)
        return [start, current_context().is_last_attempt]

    job = run(export.using(keep_result=60).job(0))

    assert (job.result, job.payload, job.attempts, job.priority) == (b"[100,true]", b'{"start":100}', 2, 0)
    assert (job.options.max_attempts, job.options.timeout, job.options.keep_result) == (2, 90, 60)


def test_job_without_another_attempt_keeps_its_payload(run):
    @task
    def export(start: int):
        raise Retry(payload={"start": 100}, max_attempts=1)

    job = run(export.job(0))

    assert (job.state, job.payload) == ("dead", b'{"start":0}')


@pytest.mark.parametrize(("payload", "expected"), [({"page": 2}, [1, 2]), ({"page": 1, "$leaseforge": {"n": 1}}, [1])])
def test_steps_start_again_only_with_other_arguments(run, payload, expected):
    pages = []

    @task
    def export(page: int):
        Steps().run("write", pages.append, page)
        if current_context().attempt == 1:
            raise Retry(payload=payload)

    assert (run(export.job(1)).state, pages) == ("completed", expected)


class Patch(pydantic.BaseModel):
    name: str
    email: str | None = None


def test_steps_stay_if_the_same_arguments_are_written_in_another_way(run):
    seen = []

    @task
    def update(patch: Patch, ids: set[int], cursor: str | None = None):
        Steps().run("write", seen.append, "step")
        seen.append(patch.model_dump(exclude_unset=True))
        if current_context().attempt == 1:
            raise Retry(payload={"patch": patch, "ids": sorted(ids, reverse=True), "cursor": cursor})

    assert run(update.job(Patch(name="Ada"), {1, 2})).state == "completed"
    assert seen == ["step", {"name": "Ada"}, {"name": "Ada"}]


def test_payload_that_the_task_cannot_take_does_not_replace_the_good_one(run):
    @task
    def export(page: int):
        raise Retry(payload={"pages": page + 1})

    job = run(export.job(7))

    assert (job.state, job.reason, job.payload, job.attempts) == ("dead", "bad_payload", b'{"page":7}', 1)
    assert "unknown field `pages`" in job.error.message


@pytest.mark.slow
def test_search_finds_an_isolated_job_by_its_last_payload(client, redis_url):
    job = client.enqueue(read_pages.job(1))

    Worker([read_pages], redis_url=redis_url).run_until_idle(skip_delays=True)

    assert [[found.id for found in client.jobs(f"page:{page}")] for page in (1, 3)] == [[], [job.id]]


@pytest.mark.parametrize(("hours", "state"), [(None, "cancelled"), (3, "retrying"), (False, "retrying")])
def test_retry_can_extend_or_remove_the_expiry(client, redis_url, hours, state):
    expires = hours and datetime.now(UTC).replace(microsecond=0) + timedelta(hours=hours)

    @task(expires=60)
    def remind():
        raise Retry(after=3600, expires=expires)

    ref = client.enqueue(remind.job())
    Worker([remind], redis_url=redis_url).run_until_idle()

    job = client.job(ref)
    assert job.state == state
    assert state == "cancelled" or job.expires_at == (expires or None)


@pytest.mark.parametrize(
    ("changes", "error"),
    [
        ({"payload": object()}, BadInput),
        ({"payload": "x" * 2**21}, PayloadTooLarge),
        ({"priority": "high"}, BadInput),
        ({"max_attempts": -1}, BadInput),
        ({"timeout": 0}, BadInput),
        ({"expires": 0}, BadInput),
        ({"expires": "soon"}, TypeError),
    ],
)
def test_invalid_change_is_refused_in_the_task(changes, error):
    with pytest.raises(error):
        Retry(**changes)


def chained(error, **attributes):
    for name, value in attributes.items():
        setattr(error, name, value)
    return error


@pytest.mark.parametrize(
    ("error", "kind", "is_polling"),
    [
        (Retry(), "Retry", True),
        (Retry("not ready"), "Retry", True),
        (chained(Retry(), exc=OSError()), "OSError", False),
        (chained(Retry(), __cause__=OSError()), "OSError", False),
        (chained(Retry(), __context__=OSError()), "OSError", False),
        (chained(Retry("rate limited"), __context__=OSError()), "Retry", False),
        (chained(Retry(), __context__=OSError(), __cause__=None), "Retry", True),
        (chained(Retry(), __context__=Retry()), "Retry", True),
        (chained(Retry(), __context__=chained(Retry(), exc=OSError())), "OSError", False),
        (ExceptionGroup("both", [Retry(), OSError()]), "OSError", False),
        (OSError(), "OSError", False),
    ],
)
def test_retry_is_an_error_only_with_an_exception_which_names_it(error, kind, is_polling):
    failure = failure_from(error)

    assert (failure.kind, failure.is_polling, failure.permanent) == (kind, is_polling, "")


@pytest.mark.slow
def test_isolated_task_learns_why_it_must_stop(client, redis_url):
    job = client.enqueue(wait_for_stop.job())

    with Worker([wait_for_stop], redis_url=redis_url):
        assert eventually_sync(lambda: client.job(job).result) == b'"timeout"'
