"""A unique task that enqueues its own next run gets an error, because the running job holds the key."""

import pytest

from leaseforge import BadInput, Client, Steps, Worker, current_context, default_client, task
from leaseforge.client.default import redirect_to
from leaseforge.testing import EagerClient

pytestmark = pytest.mark.slow


@task(unique=lambda export: export)
def poll(export: str, how: str, page: int = 1) -> bool | None:
    if page > 1:
        return None
    calls = {
        "delay": lambda: poll.using(delay=60).enqueue(export, how),
        "arguments": lambda: poll.enqueue(export, how, 2),
        "many": lambda: default_client().enqueue_many([poll.job(export, how, 2)])[0],
        "same call": lambda: poll.enqueue(export, how, page),
        "other key": lambda: poll.enqueue("other", how, 2),
        "follow-up": lambda: current_context().enqueue(poll.job(export, how, 2)),
    }
    return calls[how]().created


@task(unique="feed")
async def poll_async() -> None:
    await poll_async.using(delay=60).aenqueue()


@task(unique="feed", isolate=True)
def poll_isolated() -> None:
    poll_isolated.using(delay=60).enqueue()


@task(unique="feed")
def poll_in_step() -> None:
    Steps().run("next", lambda: poll_in_step.using(delay=60).enqueue())


@pytest.fixture
def client(redis_url):
    with redirect_to(redis_url), Client() as client:
        yield client


def test_next_run_that_would_be_dropped_ends_the_job_at_once(client):
    others = [poll_async, poll_isolated, poll_in_step]
    jobs = [poll.job(how, how) for how in ("delay", "arguments", "many")] + [each.job() for each in others]
    client.enqueue_many(jobs)

    Worker([poll, *others]).run_until_idle()

    for job in (client.job(each.id) for each in jobs):
        assert (job.state, job.attempts) == ("dead", 1)
        assert "holds this key, so the new job would be dropped" in job.error.message


@pytest.mark.parametrize(("how", "is_created"), [("same call", False), ("other key", True), ("follow-up", True)])
def test_other_calls_work_as_usual(client, how, is_created):
    job = client.enqueue("poll", {"how": how, "export": "acme"}, unique=poll.job("acme", how).unique_key)

    Worker([poll]).run_until_idle()

    assert client.result(job, timeout=0) is is_created
    assert len(list(client.jobs("type:poll state:completed"))) == 1 + is_created


def run_eagerly(create_next, **options):
    eager, pages = EagerClient(raises=True), []

    @task(unique="feed", max_attempts=1, **options)
    def read(page: int) -> None:
        pages.append(page)
        if len(pages) == 1:
            create_next(eager, read)

    eager.enqueue(read.job(1))
    return pages


@pytest.mark.parametrize(
    "create_next",
    [lambda eager, read: eager.enqueue(read.job(2)), lambda eager, read: eager.enqueue(read.using(delay=60).job(1))],
    ids=["arguments", "delay"],
)
def test_eager_mode_raises_the_same_error(create_next):
    with pytest.raises(BadInput, match="holds this key"):
        run_eagerly(create_next)


@pytest.mark.parametrize(
    ("create_next", "options"),
    [
        (lambda eager, read: current_context().enqueue(read.job(2)), {}),
        (lambda eager, read: eager.enqueue(read.using(unique=False).job(2)), {}),
        (lambda eager, read: eager.enqueue(read.using(queue="other").job(2)), {}),
        (lambda eager, read: eager.enqueue(read.job(2)), {"debounce": 5}),
    ],
    ids=["follow-up", "no key", "other queue", "debounce"],
)
def test_eager_mode_runs_the_jobs_that_redis_would_store(create_next, options):
    assert run_eagerly(create_next, **options) == [1, 2]
