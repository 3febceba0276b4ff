"""Arguments keep their places, and repeated calls keep the payloads of 1.0.0."""

from functools import wraps
from typing import Annotated

import pytest

from leaseforge import Continue, Retry
from leaseforge.celery import Celery
from leaseforge.testing import run_task
from leaseforge_control.masking import masked_json
from tests.engine.celery.support import run_jobs


@pytest.mark.parametrize(
    ("bind", "payload"), [(False, b'{"order":7}'), (True, b'{"order":7,"$leaseforge":{"args":0}}')]
)
def test_idempotent_calls_and_children_store_the_same_payload_in_every_release(app, client, bind, payload):
    ship = app.task(name="ship", bind=bind)((lambda self, order: None) if bind else (lambda order: None))

    result = ship.apply_async(kwargs={"order": 7}, idempotency_key="ship-7")

    assert client.job(result.id).payload == ship.s(order=7).job().payload == payload


def test_annotations_may_be_any_expression(app, client):
    limit = 5

    @app.task(name="ship")
    def ship(count: Annotated[int, f"at most {limit:,}"]): ...

    assert client.job(ship.delay(3).id).payload == b'{"count":3}'


def test_annotations_may_name_types_that_only_type_checkers_import(app, client):
    @app.task(name="ship")
    def ship(order: Order) -> Parcel: ...  # noqa: F821

    assert client.job(ship.delay(7).id).payload == b'{"order":7}'


def test_beat_entry_keeps_its_keywords(app, invoice):
    app.add_periodic_task(60, invoice.s(order=7), name="nightly")

    job, _ = app.load_schedules()["nightly"]

    assert job.payload == b'{"order":7,"$leaseforge":{"by_position":0}}'


def test_unbound_task_stores_its_positions_in_a_field_that_old_workers_ignore(client, invoice):
    assert client.job(invoice.delay(order=7).id).payload == b'{"order":7,"$leaseforge":{"by_position":0}}'


@pytest.mark.slow
@pytest.mark.parametrize("has_positions", [False, True])
@pytest.mark.parametrize(
    ("retry", "expected"),
    [
        ({"kwargs": {"page": 2, "size": 5}}, [2, 5]),
        ({"args": [2, 6]}, [2, 6]),
        ({"args": [2]}, [2, 5]),
        ({"kwargs": {"size": 6}}, [1, 6]),
    ],
)
def test_retry_merges_arguments_by_name_if_they_do_not_fit_together(app, client, has_positions, retry, expected):
    @app.task(name="crawl")
    def crawl(page, size=10):
        if not crawl.request.retries:
            raise crawl.retry(**retry)
        return [page, size]

    call = {"page": 1, "size": 5}
    job = crawl.delay(**call) if has_positions else client.enqueue("crawl", call, queue="celery")
    run_jobs(app)

    assert app.AsyncResult(job.id).get() == expected


@pytest.mark.parametrize(
    ("settings", "call", "expected"),
    [
        ({}, {"kwargs": {"image": 1}}, ("gpu", 5)),
        ({}, {"kwargs": {"invoice": 1}, "queue": "billing"}, ("billing", 0)),
        ({"task_default_queue": "billing"}, {"kwargs": {"image": 1}}, ("billing", 5)),
        ({"task_default_queue": "billing"}, {"kwargs": {"invoice": 1}}, ("billing", 0)),
        ({"task_default_queue": "billing"}, {"args": [1]}, ("billing", 5)),
        ({"task_routes": {"process": "gpu"}}, {"kwargs": {"image": 1}}, ("gpu", 5)),
    ],
)
def test_send_task_uses_another_applications_task_only_if_the_call_fits_it(app, client, settings, call, expected):
    app.conf.update(settings)
    Celery("images").task(name="process", queue="gpu", priority=5)(lambda image: None)

    job = client.job(app.send_task("process", **call).id)

    assert (job.queue, job.priority) == expected


def test_send_task_runs_the_eager_task_of_another_application(app, client):
    app.conf.task_default_queue = "billing"
    Celery("images", task_always_eager=True).task(name="process", queue="gpu")(lambda image: image)

    assert app.send_task("process", kwargs={"image": 7}).result == 7


def with_session(function):
    return wraps(function)(lambda *args, session="new", **kwargs: function(session, *args, **kwargs))


def in_tenant(function):
    return wraps(function)(lambda tenant, *args: function(*args))


@pytest.mark.parametrize(
    ("decorator", "args", "kwargs", "shown"),
    [
        (with_session, ["acme", "t0p"], {}, {"$args": "[masked]"}),
        (with_session, ["acme"], {"token": "t0p"}, {"$args": "[masked]", "token": "[masked]"}),
        (with_session, ["acme"], {"session": "s", "x": 1}, {"$args": "[masked]", "session": "s", "x": 1}),
        (with_session, [], {"shop": "acme", "token": "t0p"}, {"shop": "acme", "token": "[masked]"}),
        (in_tenant, ["eu", "s", "acme", "t0p"], {}, {"$args": "[masked]"}),
        (
            lambda f: wraps(f)(lambda *a: f(*a)),
            ["s", "a", "t0p"],
            {},
            {"session": "s", "shop": "a", "token": "[masked]"},
        ),
    ],
)
def test_decorated_task_stores_a_name_only_if_it_is_certain(app, decorator, args, kwargs, shown):
    @app.task(name="sync")
    @decorator
    def sync(session, shop, token): ...

    job = sync.s(*args, **kwargs).job()

    assert {name: value for name, value in masked_json(job.payload).items() if name != "$leaseforge"} == shown
    assert sync.caller.parameters.read_call(job.payload)[:2] == (args, kwargs)


@pytest.mark.parametrize("option", ["key", "unique"])
def test_key_refuses_a_call_whose_names_are_not_certain(app, option):
    sync = app.task(name="sync", **{option: lambda shop: shop})(with_session(lambda session, shop, token: token))

    with pytest.raises(TypeError, match=f"{option} needs `shop`.*by keyword"):
        sync.delay("acme", "t0p")
    job = sync.s(shop="acme", token="t0p").job()

    assert ((job.key or job.unique_key).removeprefix("sync:"), run_task(job).result) == ("acme", "t0p")


def test_stored_job_with_names_and_further_arguments_still_runs(app):
    crawl = app.task(name="crawl")(in_tenant(lambda page: page))

    assert run_task(crawl.leaseforge_task, {"page": "eu", "$args": [2], "$leaseforge": {"args": 2}}).result == 2


@pytest.mark.parametrize(
    ("end", "reason"),
    [
        (lambda task: Continue(payload={"page": 2}), "bad_payload"),
        (lambda task: Continue(payload={"page": 2, "dry_run": False}), None),
        (lambda task: throw(Retry(payload={"page": 2})), "bad_payload"),
        (lambda task: task.retry(kwargs={"page": 2}), None),
    ],
)
def test_only_celerys_own_retry_resets_an_omitted_argument(app, end, reason):
    purge = app.task(name="purge", bind=True)(lambda self, page=1, dry_run=False: end(self))

    result = run_task(purge.s(dry_run=True).job())

    assert (result.reason, result.next_payload is None) == (reason, reason is not None)


def throw(error):
    raise error
