"""Celery's retries together with steps, batches, operators and the job's own options."""

import time
from datetime import UTC, datetime, timedelta

import pytest

import leaseforge
from leaseforge import Steps
from leaseforge.celery import signals
from leaseforge.celery.exceptions import MaxRetriesExceededError, SoftTimeLimitExceeded
from leaseforge.celery.unsupported import NotSupported
from leaseforge.core.transitions.actions.jobs import promote_job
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
    run_jobs(app, report, concurrency=2)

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


@pytest.mark.slow
@pytest.mark.parametrize("is_removed", [False, True], ids=["task sees the stamp", "task_prerun removes it"])
@pytest.mark.parametrize(
    ("retry", "charges"),
    [
        (lambda task: task.retry(), [[1]]),
        (lambda task: task.retry(kwargs=task.request.kwargs), [[1]]),
        (lambda task: task.retry(args=[7], kwargs={"items": [1]}), [[1]]),
        (lambda task: {}["automatic"], [[1]]),
        (lambda task: task.retry(args=[8]), [[1], [1]]),
        (lambda task: task.retry(kwargs=task.request.kwargs | {"items": [2]}), [[1], [2]]),
        (lambda task: task.request.kwargs["items"].append(2) or task.retry(kwargs=task.request.kwargs), [[1], [1, 2]]),
        (lambda task: task.request.kwargs.update(items=[2]) or task.retry(), [[1], [2]]),
    ],
    ids=["plain", "same", "equal", "automatic", "other args", "other kwargs", "in place", "in the request"],
)
def test_steps_start_again_for_the_changes_of_the_task_and_not_of_a_receiver(app, client, is_removed, retry, charges):
    charged, stamps = [], []

    @signals.before_task_publish.connect
    def stamp(body, headers, **_):
        body[1].update(sent=headers["retries"], items=list(body[1]["items"]))

    @signals.task_prerun.connect
    def read_stamp(kwargs, **_):
        stamps.append(kwargs.pop("sent") if is_removed else kwargs["sent"])

    @app.task(bind=True, autoretry_for=[KeyError])
    def pay(self, order, items, **kwargs):
        Steps().run("charge", charged.append, list(items))
        if len(stamps) == 1:
            retry(self)

    result = pay.delay(7, items=[1])
    run_jobs(app)

    assert (result.state, charged, stamps) == ("SUCCESS", charges, [0, 1])


def test_receiver_may_replace_a_positional_argument_of_a_plain_retry(app, client):
    charges = []

    @app.task(bind=True)
    def pay(self, token):
        Steps().run("charge", charges.append, token)
        if not self.request.retries:
            raise self.retry()
        return token

    result = pay.delay("expired")
    signals.before_task_publish.connect(lambda body, **_: body[0].__setitem__(0, "fresh"))
    run_jobs(app)

    assert (result.get(), charges) == ("fresh", ["expired"])


@pytest.mark.parametrize("option", ["key", "unique"])
def test_change_inside_an_argument_keeps_the_job_and_its_keys(app, client, option):
    seen = []

    @app.task(bind=True, default_retry_delay=0, **{option: lambda ids: ids[0]})
    def send(self, ids):
        seen.append(list(ids))
        if ids:
            ids.pop(0)
            raise self.retry()

    result = send.delay(["a", "b"])
    run_jobs(app)

    assert (result.state, client.job(result.id).attempts, seen) == ("SUCCESS", 3, [["a", "b"], ["b"], []])


@pytest.mark.parametrize("value", [object(), "\udc80", "x" * 2**20], ids=["object", "surrogate", "too large"])
def test_retry_keeps_the_stored_arguments_if_a_change_inside_them_cannot_be_stored(app, client, value):
    @app.task(bind=True)
    def load(self, context):
        if self.request.retries:
            return context
        context["session"] = value
        raise self.retry()

    result = load.delay({"order": 7})
    run_jobs(app)

    assert result.get() == {"order": 7}


def test_plain_retry_with_a_stamp_is_like_one_without(app, client):
    """It keeps its job and its stored items, and each new step gives it all its retries again."""
    seen = []
    signals.before_task_publish.connect(lambda body, **_: body[1].update(sent=len(seen)))

    @app.task(bind=True, max_retries=2, key=lambda sent: str(sent))
    def pay(self, items, sent=0):
        seen.append(list(items))
        items.append("changed in place")
        for number in range(len(seen)):
            Steps().run(f"step {number}", list)
        if len(seen) < 5:
            raise self.retry()

    result = pay.delay(items=[1])
    run_jobs(app)

    assert (result.state, client.job(result.id).attempts, seen) == ("SUCCESS", 5, [[1]] * 5)


@pytest.mark.slow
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
    @app.task(bind=True, unique=lambda page: page)
    def crawl(self, page):
        if page == "a":
            raise self.retry(args=["b"], countdown=3600)

    first = crawl.delay("a")
    leaseforge.Worker([app]).run_until_idle()

    assert first.state == "RETRY"
    [follow_up] = client.jobs("state:scheduled")
    assert crawl.delay("b").id == follow_up.id
    assert crawl.delay("a").id not in (first.id, follow_up.id)


@pytest.mark.parametrize("queue", [None, "elsewhere"])
def test_retry_runs_although_another_job_holds_its_new_unique_key(app, client, queue):
    pages = []

    @app.task(bind=True, unique=lambda page: page)
    def crawl(self, page):
        pages.append(page)
        if page == "a":
            raise self.retry(args=["b"], countdown=0, queue=queue)

    holder, first = crawl.apply_async(["b"], countdown=3600, queue=queue), crawl.delay("a")
    leaseforge.Worker([app], queues="celery,elsewhere").run_until_idle()

    assert (pages, holder.state, first.state) == (["a", "b"], "PENDING", "SUCCESS")
    assert crawl.apply_async(["b"], queue=queue).id == holder.id


def test_retry_does_not_replace_the_arguments_of_a_debounced_job(app, client):
    pages = []

    @app.task(bind=True, unique=lambda site, page: site, debounce=3600)
    def crawl(self, site, page):
        pages.append(page)
        if site == "a":
            raise self.retry(args=["b", "retried"], countdown=0)

    first = crawl.delay("a", "first")
    client.run(promote_job(first.id, action_id="now"))
    holder = crawl.delay("b", "waiting")
    leaseforge.Worker([app]).run_until_idle()

    assert (pages, first.state) == (["first", "retried"], "SUCCESS")
    assert b"waiting" in client.job(holder.id).payload


@pytest.mark.parametrize("queue", [None, "elsewhere"])
@pytest.mark.parametrize(
    "caller", ["on_failure", "after_return", "on_success", "task_failure", "task_success", "task_postrun"]
)
def test_retry_in_a_hook_or_a_receiver_runs_until_max_retries(app, client, caplog, caller, queue):
    retries, fails = [], "success" not in caller

    @app.task(bind=True, max_retries=2)
    def charge(self):
        retries.append(self.request.retries)
        if fails:
            raise ConnectionError
        return len(retries)

    def retry(*_, **__):
        charge.retry(countdown=0, queue=queue)

    if caller.startswith("task_"):
        getattr(signals, caller).connect(retry)
    else:
        setattr(charge, caller, retry)
    result = charge.delay()
    run_jobs(app, queues="celery,elsewhere")

    assert (retries, result.state) == ([0, 1, 2], "FAILURE" if fails else "SUCCESS")
    assert isinstance(result.result, ConnectionError) if fails else result.result == 3
    assert [
        record.exc_info[0] for record in caplog.records if record.name == "leaseforge.celery" and record.exc_info
    ] == [MaxRetriesExceededError]


@pytest.mark.parametrize("is_revoked_first", [True, False])
def test_revoked_task_does_not_retry_in_another_queue(app, client, is_revoked_first):
    @app.task(bind=True)
    def send(self):
        actions = [lambda: app.control.revoke(self.request.id), lambda: self.retry(queue="slow", throw=False)]
        for action in actions if is_revoked_first else reversed(actions):
            action()

    result = send.delay()
    run_jobs(app, queues="celery,slow")

    assert (result.state, len(list(client.jobs("")))) == ("REVOKED", 1)


@pytest.mark.parametrize("value", ["x" * 2**23, object()], ids=["large", "not JSON"])
def test_result_that_a_parent_cannot_get_fails_the_child(app, client, value):
    export = app.task(name="export")(lambda: value)
    parent = app.task(name="parent")(lambda: Steps().call("export", export.s().job()))

    alone, result = export.delay(), parent.delay()
    run_jobs(app)

    assert (alone.state, result.state) == ("SUCCESS", "FAILURE")
    assert [job.type for job in client.jobs("state:dead type:export")] == ["export"]


def site_of(page):
    return page["site"]


@pytest.fixture(
    params=[
        {"key": site_of},
        {"unique": site_of},
        {"unique": site_of, "debounce": 5, "debounce_for": 20},
        {"key": site_of, "unique": "only"},
    ],
    ids=" and ".join,
)
def crawl(app, request):
    @app.task(bind=True, **request.param)
    def crawl(self, page, changes, options):
        if not self.request.retries:
            page.update(changes)  # so the first arguments are gone
            raise self.retry(args=[page, {}, {}], countdown=3600, **options)
        return page

    return crawl


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changes", "options", "jobs"),
    [({"number": 2}, {}, 1), ({"site": "b"}, {}, 2), ({}, {"tags": ["again"]}, 2), ({}, {"queue": "slow"}, 2)],
)
def test_retry_of_a_task_with_a_computed_key_gives_its_result(app, client, crawl, changes, options, jobs):
    page = {"site": "a", "seen": datetime(2026, 1, 1, tzinfo=UTC)}

    result = crawl.delay(page, changes, options)
    run_jobs(app, queues=["celery", "slow"])

    assert result.get(timeout=10) == page | changes
    assert len(list(client.jobs("state:completed"))) == jobs


@pytest.mark.parametrize("changes", [{"number": 2}, {"site": "b"}])
def test_eager_retry_of_a_task_with_a_computed_key_gives_its_result(crawl, changes):
    assert crawl.apply([{"site": "a"}, changes, {}]).get() == {"site": "a"} | changes


def test_retry_keeps_the_key_that_the_call_gave(app, client):
    @app.task(bind=True, key=lambda page: page)
    def crawl(self, page):
        if page == "a":
            raise self.retry(args=["b"])

    crawl.apply_async(["a"], key="chosen")
    run_jobs(app)

    assert [(job.key, job.attempts) for job in client.jobs("state:completed")] == [("chosen", 2)]


def test_follow_up_of_a_debounced_task_waits_for_its_countdown(app, client, sync_store):
    @app.task(bind=True, unique=lambda page: page, debounce=5)
    def crawl(self, page):
        raise self.retry(args=["b"], countdown=3600)

    sync_store.run(promote_job(crawl.delay("a").id, action_id="run now"))
    leaseforge.Worker([app]).run_until_idle()

    [follow_up] = client.jobs("state:scheduled")
    assert follow_up.due_at - follow_up.created_at == timedelta(hours=1)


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


@pytest.mark.parametrize("mode", ["worker", "eager", "apply"])
def test_each_page_of_continue_has_its_types_headers_limits_and_retries(app, client, mode):
    seen, hooks, first = [], [], datetime(2030, 1, 1, tzinfo=UTC)
    app.conf.task_always_eager = mode == "eager"

    @app.task(bind=True, max_retries=1, autoretry_for=(Exception,), on_retry=lambda *_: hooks.append(None))
    def crawl(self, day):
        request = self.request
        seen.append((day.day, request.retries, request.headers, request.timelimit[1]))
        if not request.retries:
            raise self.retry(args=[day], countdown=0)
        if day.day < 3:
            return leaseforge.Continue(payload={"day": day + timedelta(days=1)})

    result = (crawl.apply if mode == "apply" else crawl.apply_async)([first], headers={"a": 1}, soft_time_limit=60)
    run_jobs(app)

    assert seen == [(day, retries, {"a": 1}, 60) for day in (1, 2, 3) for retries in (0, 1)]
    assert (result.state, len(hooks)) == ("SUCCESS", 5)


def test_raised_continue_is_not_retried_and_a_direct_call_raises(app, client):
    @app.task(autoretry_for=(Exception,))
    def crawl(is_raised):
        if is_raised:
            raise leaseforge.Continue
        return leaseforge.Continue()

    result = crawl.delay(True)
    run_jobs(app)

    assert (client.job(result.id).reason, client.job(result.id).attempts) == ("bad_continue", 1)
    with pytest.raises(leaseforge.Continue):
        crawl(False)


def test_continue_is_no_exception_to_propagate(app):
    @app.task
    def crawl(page):
        if page < 3:
            return leaseforge.Continue(payload={"page": page + 1})
        return page

    assert crawl.apply([1], throw=True).get() == 3


def test_continue_replaces_the_arguments_of_apply_after_a_retry_in_another_queue(app):
    pages = []

    @app.task(bind=True)
    def crawl(self, page):
        pages.append(page)
        if len(pages) == 1:
            raise self.retry(queue="slow", countdown=0)
        if len(pages) == 2:
            return leaseforge.Continue(payload={"page": 2})

    crawl.apply([1])

    assert pages == [1, 1, 2]


def test_task_can_retry_if_its_base_class_takes_the_keyword_of_a_receiver(app, client):
    tenants = []

    class InTenant(app.Task):
        def __call__(self, *args, tenant, **kwargs):
            tenants.append(tenant)
            return self.run(*args, **kwargs)

    @app.task(bind=True, base=InTenant)
    def bill(self, order):
        if not self.request.retries:
            raise self.retry(countdown=0)

    signals.before_task_publish.connect(lambda body, **_: body[1].update(tenant="acme"))
    result = bill.delay(7)
    run_jobs(app)

    assert (result.state, tenants) == ("SUCCESS", ["acme", "acme"])


def test_retries_go_on_counting_after_one_with_other_arguments_and_a_step(app, client):
    seen = []

    @app.task(bind=True, max_retries=3)
    def charge(self, provider):
        seen.append(self.request.retries)
        Steps().run("reserve", list)
        raise self.retry(args=["second"] if provider == "first" else None, countdown=0)

    charge.delay("first")
    run_jobs(app)

    assert seen == [0, 1, 2, 3]


@pytest.mark.parametrize(
    ("of_task", "of_call", "of_retry", "cost"),
    [
        ({"cost": lambda text: len(text) * 2}, {}, {}, 10),
        ({"task_options": {"cost": 7}}, {}, {"queue": "elsewhere"}, 7),
        ({}, {"cost": 8}, {"queue": "elsewhere"}, 8),
        ({}, {"cost": 8}, {"cost": 9}, 9),
    ],
)
def test_retry_keeps_or_replaces_the_cost(app, client, of_task, of_call, of_retry, cost):
    @app.task(bind=True, **of_task)
    def summarise(self, text):
        if not self.request.retries:
            raise self.retry(countdown=0, **of_retry)

    summarise.apply_async(["hello"], **of_call)
    run_jobs(app)

    assert [job.cost for job in client.jobs(f"queue:{of_retry.get('queue', 'celery')}")] == [cost]


@pytest.mark.parametrize("attribute", [{"cost": 3000}, {"cost": "high"}, {"cost": lambda self: 5}])
def test_own_attributes_with_the_names_of_options_stay_attributes(app, client, attribute, caplog):
    @app.task(bind=True, **attribute)
    def bill(self): ...

    job = client.job(bill.delay().id)

    assert (job.cost, job.ordered) == (1, False)
    assert "is only an attribute" in caplog.text


@pytest.mark.parametrize(
    "options",
    [{"ordered": True}, {"ordered": True, "key": "acme"}, {"task_options": {"ordered": True}, "key": "acme"}],
)
def test_ordered_task_is_refused_at_its_call_and_at_the_start_of_a_worker(app, client, options):
    @app.task(shared=False, **options)
    def apply_event(): ...

    with pytest.raises(NotSupported, match=r"ordered=True in task .*apply_event': use leaseforge\.task"):
        apply_event.delay()
    with pytest.raises(leaseforge.TaskError, match="ordered=True"):
        run_jobs(app)


@pytest.mark.parametrize("value", [False, "by date"])
def test_other_values_of_ordered_stay_attributes(app, client, value):
    @app.task(ordered=value)
    def report(): ...

    assert (report.ordered, client.job(report.delay().id).ordered) == (value, False)


def test_order_is_refused_because_a_retry_can_be_a_new_job(app, charge):
    with pytest.raises(NotSupported, match="some retries"):
        charge.apply_async(["first"], key="acme", ordered=True)
    base = type("Ordered", (app.Task,), {"task_options": {"key": "acme", "ordered": True}})
    with pytest.raises(NotSupported, match="some retries"):
        app.task(name="event", base=base, shared=False)(lambda: None).delay()
