"""Celery's retries together with steps, batches, operators and the job's own options."""

import time
from datetime import UTC, datetime, timedelta

import pytest

import leaseforge
from leaseforge import Steps
from leaseforge.celery import signals
from leaseforge.celery.exceptions import MaxRetriesExceededError, SoftTimeLimitExceeded
from leaseforge.testing import run_task
from leaseforge_worker.jobs.outcomes import failure_from
from tests.engine.celery.support import run_jobs


@pytest.fixture
def charge(app):
    @app.task(bind=True, search=["provider"])
    def charge(self, provider, queue=None):
        if provider == "first":
            raise self.retry(args=["second"], kwargs={}, queue=queue)
        return provider

    return charge


@pytest.mark.parametrize("queue", [None, "elsewhere"])
def test_child_that_retries_with_other_arguments_stays_the_same_job(app, client, charge, queue, caplog):
    @app.task
    def checkout():
        return Steps().call("charge", charge.s("first", queue).job())

    result = checkout.delay()
    run_jobs(app)

    [child] = client.jobs("provider:second")
    assert (result.get(), child.attempts, list(client.jobs("provider:first"))) == ("second", 2, [])
    assert ("cannot change: queue" in caplog.text) == bool(queue)


def test_member_of_a_batch_stays_in_its_queue(app, client, charge):
    @leaseforge.task(queue="celery")
    def report():
        return [job.state for job in client.jobs("provider:second")]

    batch = client.batch([charge.s("first", "elsewhere").job()], then=report.job())
    run_jobs(app, report)

    assert client.result(batch) == ["completed"]


def test_retry_in_another_queue_keeps_key_tags_expiry_and_the_retries_that_are_left(app, client, charge):
    expires = datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)

    result = charge.apply_async(["first", "elsewhere"], key="acme", tags=["rush"], expires=expires)
    run_jobs(app)

    [job] = client.jobs("queue:elsewhere")
    assert (job.key, job.tags, job.expires_at, job.options.max_attempts) == ("acme", ("rush",), expires, 3)
    assert result.state == "RETRY"
    run_jobs(app, queues="elsewhere")
    assert result.get() == "second"


def test_steps_do_not_lift_the_limit_and_an_operators_retry_gives_all_retries_again(app, client):
    pages = []

    @app.task(bind=True, max_retries=2)
    def export(self, page):
        Steps().run("write", pages.append, page)
        raise self.retry(args=[page + 1])

    result = export.delay(1)
    run_jobs(app)
    assert (type(result.result), pages) == (MaxRetriesExceededError, [1, 2, 3])
    client.retry(result.id)
    run_jobs(app)

    assert pages == [1, 2, 3, 4, 5]


def test_retry_that_changes_only_options_or_headers_keeps_the_steps(app, client):
    charges = []
    signals.before_task_publish.connect(lambda headers, **_: headers.update(sent=headers["retries"]))

    @app.task(bind=True)
    def pay(self):
        Steps().run("charge", charges.append, "charged")
        if not self.request.retries:
            raise self.retry(priority=1, time_limit=60, max_retries=9, serializer="json", queue="celery")
        return self.request.sent

    result = pay.delay()
    run_jobs(app)

    assert (result.get(), charges, client.job(result.id).options.timeout) == (1, ["charged"], 60)


@pytest.mark.parametrize(
    ("options", "given", "declared", "stored"),
    [
        ({}, None, 4, None),
        ({}, 9, 4, 10),
        ({}, float("inf"), 4, 0),
        ({"max_retries": 0}, 1, 1, 2),
        ({"max_retries": None}, None, 0, None),
        ({"autoretry_for": [OSError], "retry_kwargs": {"max_retries": 7}}, 7, 8, None),
    ],
)
def test_job_has_the_real_limit_of_attempts(app, client, options, given, declared, stored):
    @app.task(bind=True, **options)
    def poll(self):
        raise self.retry(max_retries=given)

    result = poll.delay()
    leaseforge.Worker([app]).run_until_idle()

    job = client.job(result.id)
    assert (job.state, poll.leaseforge_task.options.max_attempts, job.options.max_attempts) == (
        "retrying",
        declared,
        stored,
    )


def test_retry_can_lift_the_time_limit_of_its_call(app, client):
    @app.task(bind=True)
    def export(self):
        if not self.request.retries:
            raise self.retry(time_limit=None)
        return self.request.timelimit

    result = export.apply_async(time_limit=60)
    run_jobs(app)

    assert (result.get(), client.job(result.id).options.timeout) == ([None, None], 7 * 86_400)


def test_limit_of_another_producer_stays(app, client):
    @app.task(bind=True, name="poll")
    def poll(self):
        raise self.retry(max_retries=9)

    job = client.enqueue("poll", queue="celery", max_attempts=2)
    run_jobs(app)

    assert client.job(job).attempts == 2


@pytest.mark.parametrize(
    ("how", "error", "is_polling"),
    [
        ("poll", ("Retry", "Retry in 180s"), True),
        ("ours", ("Retry", "not ready"), True),
        ("exc", ("OSError", "refused"), False),
        ("except", ("KeyError", "'tea'"), False),
        ("auto", ("KeyError", "'tea'"), False),
    ],
)
def test_job_shows_the_error_inside_a_retry_and_polling_is_none(app, how, error, is_polling):
    @app.task(bind=True, autoretry_for=[KeyError])
    def call(self):
        if how == "ours":
            raise leaseforge.Retry("not ready")
        try:
            {"poll": None, "exc": None}["tea" if how in ("except", "auto") else how]
        except KeyError:
            if how == "except":
                self.retry()
            raise
        self.retry(exc=OSError("refused") if how == "exc" else None)

    run = run_task(call.s().job())

    assert ((run.error.kind, run.error.message), failure_from(run.exception).is_polling) == (error, is_polling)
    assert (run.state, run.retry_in) == ("retrying", 180)


def test_soft_limit_inside_a_step_is_not_the_steps_failure(app):
    def write():
        while True:
            time.sleep(0.01)

    @app.task(bind=True, isolate=True, soft_time_limit=0.5, time_limit=30)
    def export(self):
        try:
            Steps().run("write", write)
        except SoftTimeLimitExceeded as error:
            raise self.retry(exc=error) from error

    run = run_task(export.s().job())

    assert (run.state, run.error.kind, run.steps) == ("retrying", "SoftTimeLimitExceeded", ())


@pytest.mark.parametrize(("limits", "state"), [({"time_limit": 0.05}, "dead"), ({"soft_time_limit": 0.05}, "retrying")])
@pytest.mark.slow
def test_thread_is_retried_automatically_only_after_a_soft_limit(app, limits, state):
    @app.task(autoretry_for=[Exception], **limits)
    def hang():
        while True:
            time.sleep(0.01)

    assert run_task(hang.s().job()).state == state


def test_retry_with_other_arguments_frees_the_unique_key_of_the_first_ones(app, client):
    pages = []

    @app.task(bind=True, unique=lambda page: page)
    def crawl(self, page):
        pages.append(page)
        if len(pages) == 1:
            raise self.retry(args=["b"], countdown=3600)

    crawl.delay("a")
    leaseforge.Worker([app]).run_until_idle()
    crawl.delay("a")
    crawl.delay("b")
    run_jobs(app)

    assert pages == ["a", "a", "b"]


def test_child_with_an_expiry_keeps_its_steps_when_its_parent_is_retried(app, client):
    charges, errors = [], [ConnectionError()]

    @app.task(expires=3600)
    def pay(order):
        Steps().run("charge", charges.append, order)
        if errors:
            raise errors.pop()

    @app.task
    def checkout():
        Steps().call("pay", pay.s(7).job())

    result = checkout.delay()
    run_jobs(app)
    client.retry(result.id)
    run_jobs(app)

    assert (result.state, charges) == ("SUCCESS", [7])
