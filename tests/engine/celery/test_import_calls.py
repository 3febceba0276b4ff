"""The calls that a child process repeats while it imports the modules of its worker."""

from contextlib import contextmanager
from contextvars import ContextVar
from itertools import count
from threading import Barrier
from uuid import uuid4

import pytest

from leaseforge import Worker
from leaseforge.celery import group, import_calls, signals
from leaseforge.tasks.current import is_child_importing
from tests.engine.celery.support import run_jobs
from tests.support import eventually_sync


@contextmanager
def importing():
    token = is_child_importing.set(True)
    try:
        yield
    finally:
        is_child_importing.reset(token)


@pytest.mark.parametrize(
    "read",
    [
        lambda app, result: result.get(timeout=30),
        lambda app, result: eventually_sync(result.ready) and result.result,
        lambda app, result: app.AsyncResult(result.id).get(timeout=30),
    ],
    ids=["get", "ready", "by id"],
)
def test_call_is_stored_once_when_its_result_is_read(app, client, invoice, read):
    with Worker([app]), importing():
        result = invoice.delay(7)
        assert list(client.jobs("")) == []

        assert read(app, result) == result.get(timeout=30) == "(7, None, ())"
    assert len(list(client.jobs(""))) == 1


def test_call_is_not_stored_if_it_is_ignored_revoked_or_forgotten(app, client, invoice):
    with importing():
        ignored = invoice.apply_async([1], ignore_result=True)
        assert (ignored.get(), ignored.state) == (None, "PENDING")
        invoice.delay(2).revoke()
        app.send_task("billing.charge").forget()

    assert list(client.jobs("")) == []


def test_result_that_is_read_later_has_the_arguments_and_the_variables_of_its_call(app, client):
    tenant, lines = ContextVar("tenant"), ["tea"]
    signals.before_task_publish.connect(lambda body, **_: body[1].update(tenant=tenant.get()))
    echo = app.task(name="echo")(lambda lines, tenant=None: [lines, tenant])
    tenant.set("acme")
    with importing():
        result = echo.delay(lines)
    lines.clear(), tenant.set("other")

    with Worker([app]):
        assert result.get(timeout=30) == [["tea"], "acme"]


@pytest.mark.parametrize("options", [{"idempotency_key": "rates"}, {"task_id": str(uuid4())}])
def test_call_that_names_its_job_reads_the_result_of_the_workers_call(app, client, invoice, options):
    invoice.apply_async([7], **options)
    run_jobs(app)

    with importing():
        assert invoice.apply_async([7], **options).get(timeout=30) == "(7, None, ())"
    assert len(list(client.jobs(""))) == 1


def test_jobs_of_a_group_run_in_parallel(app, client):
    both_run = Barrier(2, timeout=30)
    meet = app.task(name="meet")(lambda: both_run.wait())

    with Worker([app], concurrency=2), importing():
        assert sorted(group(meet.s(), meet.s()).delay().get(timeout=60)) == [0, 1]


@pytest.fixture
def become_child(monkeypatch):
    """Passes on the calls so far, as a worker does when it starts a child process."""
    monkeypatch.setattr(import_calls, "first_calls", [])
    return lambda: monkeypatch.setattr(import_calls, "worker_calls", list(import_calls.first_calls))


def test_repeated_calls_read_the_jobs_of_the_worker(app, client, become_child):
    counter = count()
    draw = app.task(name="draw")(lambda pot: [pot, next(counter)])
    made = [draw.delay("a"), draw.delay("a"), draw.delay("b"), app.send_task("other", queue="elsewhere")]
    run_jobs(app)
    become_child()

    with importing():
        third, first, second = draw.delay("b"), draw.delay("a"), draw.delay("a")
        assert [each.state for each in (first, second, third)] == ["SUCCESS"] * 3
        assert [each.get(timeout=30) for each in (first, second, third)] == [each.get() for each in made[:3]]
        assert not app.send_task("other", queue="elsewhere").ready()
    assert len(list(client.jobs(""))) == 4


def test_call_is_stored_again_if_the_job_of_the_worker_is_gone(app, client, invoice, become_child):
    made = invoice.delay(7)
    run_jobs(app)
    made.forget()
    become_child()

    with Worker([app]), importing():
        assert invoice.delay(7).get(timeout=30) == "(7, None, ())"


def test_call_works_if_an_argument_has_no_repr(app, client, become_child):
    class Price(dict):
        def __repr__(self):
            return f"Price({self['amount']})"

    echo = app.task(name="echo")(lambda price: price)
    made = echo.delay(Price(currency="EUR"))
    become_child()
    with importing():
        other = echo.delay(Price(currency="USD"))

    with Worker([app]):
        assert (made.get(timeout=30), other.get(timeout=30)) == ({"currency": "EUR"}, {"currency": "USD"})
