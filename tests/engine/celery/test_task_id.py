"""A second call with the same `task_id`."""

from uuid import UUID, uuid4

import pytest

from leaseforge.celery import signals
from leaseforge.celery.exceptions import NotSupported
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from tests.engine.celery.support import run_jobs
from tests.faults.audit import audit


@pytest.fixture
def task_id():
    return uuid4().hex


@pytest.fixture
def divide(app):
    return app.task(name="divide")(lambda by: 12 // by)


@pytest.mark.parametrize("queue", ["archive", "celery", "slow"])
@pytest.mark.parametrize("first", ["succeeded", "failed", "revoked", "forgotten"])
def test_call_runs_after_the_job_with_its_id_has_ended(app, client, redis_url, divide, task_id, first, queue):
    earlier = divide.apply_async([0 if first == "failed" else 1], task_id=task_id)
    if first == "revoked":
        earlier.revoke()
    run_jobs(app)
    if first == "forgotten":
        earlier.forget()

    result = divide.apply_async([4], task_id=task_id, queue=queue)
    assert app.AsyncResult(task_id).state == "PENDING"
    run_jobs(app, queues=queue)

    assert (result.id, result.get(), app.AsyncResult(task_id).get()) == (task_id, 3, 3)
    audit(redis_url)


def test_call_of_an_unknown_task_replaces_the_ended_job(app, client, task_id):
    app.send_task("billing.export", task_id=task_id).revoke()

    assert app.send_task("billing.export", task_id=task_id).state == "PENDING"


@pytest.mark.parametrize("order", [1, "x" * 1000])
def test_same_call_returns_its_ready_job(app, client, invoice, task_id, order):
    results = [invoice.apply_async([order], task_id=task_id) for _ in range(2)]

    assert ([result.id for result in results], len(list(client.jobs("")))) == ([task_id] * 2, 1)


@pytest.mark.parametrize(("by", "countdown"), [(2, None), (1, 60)])
def test_call_is_refused_while_another_job_has_its_id(client, divide, task_id, by, countdown):
    divide.apply_async([1], task_id=task_id, countdown=countdown)

    with pytest.raises(NotSupported, match="a second unfinished job with task_id"):
        divide.apply_async([by], task_id=task_id)

    assert client.job(UUID(task_id)).payload.startswith(b'{"by":1,')


def test_task_cannot_call_itself_with_its_own_id(app, client):
    poll = app.task(name="poll", bind=True)(lambda self: self.apply_async(task_id=self.request.id))

    result = poll.delay()
    run_jobs(app)

    assert isinstance(result.result, NotSupported)


@pytest.mark.parametrize("option", ["id", "idempotency_key"])
def test_options_against_duplicates_still_drop_a_repeat(app, client, divide, task_id, option):
    signals.before_task_publish.connect(lambda **_: None)
    options = {"id": uuid4()} if option == "id" else {"task_id": task_id, "idempotency_key": "once"}
    divide.apply_async([1], **options)
    run_jobs(app)

    assert divide.apply_async([1], **options).state == "SUCCESS"


def test_unique_task_keeps_the_ended_job_if_the_call_is_a_duplicate(app, client, task_id):
    sync = app.task(name="sync", unique="only")(lambda: "done")
    sync.apply_async(task_id=task_id)
    run_jobs(app)
    holder = sync.delay()

    assert sync.apply_async(task_id=task_id).id == holder.id
    assert app.AsyncResult(task_id).get() == "done"


def test_request_that_is_repeated_after_a_lost_reply_runs_once(app, client, divide):
    job = divide.s(1).job()
    job.reuse_token = "first"
    client.run(enqueue_job(job))
    run_jobs(app)

    assert client.run(enqueue_job(job)).answer == "duplicate"
    assert client.job(job.id).state == "completed"
