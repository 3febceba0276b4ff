"""How a worker loads an application: pools, child processes, warnings and receivers."""

import sys
from datetime import timedelta
from itertools import cycle
from uuid import uuid4

import pytest

from leaseforge import TaskError, Worker
from leaseforge.celery import Celery, Task, shared_task, signals
from leaseforge.celery.exceptions import NotSupported
from leaseforge.client import url
from leaseforge.tasks.registry import Registry
from leaseforge_cli.exit_codes import ExitCode
from leaseforge_worker.isolation import pool
from tests.engine.celery.support import run_jobs
from tests.support import eventually_sync

APP = """
import os
from leaseforge.celery import Celery, Task
app = Celery("site", worker_pool=os.environ.get("POOL", "prefork"), worker_concurrency="2")

@app.task(name="pid")
def pid():
    return os.getpid()
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("flags", "env", "slots"),
    [([], {}, 2), (["--concurrency", "3"], {}, 3), ([], {"LEASEFORGE_WORKER_CONCURRENCY": "4"}, 4)],
)
def test_settings_of_the_worker_win_over_worker_concurrency(start, flags, env, slots):
    worker = start("-m", "leaseforge_cli", "worker", "site_app", *flags, env={"POOL": "threads", **env}, site_app=APP)

    assert f'"slots":{slots},' in worker.wait_for_output("worker_started").replace(" ", "")


@pytest.mark.slow
def test_isolated_class_runs_in_a_child_process_without_prefork(start, client):
    source = f"""{APP}
class Isolated(Task):
    name, task_options = "parent", {{"isolate": True}}
    def run(self):
        return os.getppid()

app.register_task(Isolated())
"""
    worker = start("-m", "leaseforge_cli", "worker", "site_app", env={"POOL": "threads"}, site_app=source)

    assert [client.result(client.enqueue(name, queue="celery"), timeout=60) for name in ("parent", "pid")] == [
        worker.pid
    ] * 2


@pytest.mark.slow
def test_included_module_may_import_its_tasks_lazily(start, client):
    modules = {
        "site_app": f"{APP}\napp.conf.include = ['site_tasks']",
        "site_tasks": "lazy from site_mail import send",
        "site_mail": "from site_app import app\nsend = app.task(name='send')(lambda: 'sent')",
    }
    start("-m", "leaseforge_cli", "worker", "site_app", **modules)

    assert client.result(client.enqueue("send", queue="celery"), timeout=60) == "sent"


@pytest.mark.slow
def test_task_that_a_child_process_lacks_stops_the_start(start):
    source = f"""{APP}
import sys
if "worker" in sys.argv:
    app.task(name="local")(lambda: None)
"""
    worker = start("-m", "leaseforge_cli", "worker", "site_app", site_app=source)

    assert worker.wait(within_s=60) == ExitCode.TASKS
    assert "task 'local' does not exist after importing site_app:app" in worker.output()
    assert "worker_started" not in worker.output()


def test_application_without_a_variable_in_a_module_is_refused_for_prefork(app, invoice, redis_url):
    app.conf.worker_pool = "prefork"

    with pytest.raises(TaskError, match="assign the Celery object to a variable at the top level of a module"):
        Worker([app], redis_url=redis_url)


@pytest.mark.slow
def test_worker_in_a_program_gives_its_children_django_and_the_tasks_that_it_imported(start):
    tasks = """
from django.apps import apps
from leaseforge.celery import shared_task
apps.check_apps_ready()

@shared_task(bind=True, soft_time_limit=60)
def describe(self):
    import os
    return [self.app.main, os.getppid()]
"""
    program = """
import os, django, leaseforge
from site_app import app
django.setup()
from site_tasks import describe
with leaseforge.Worker([app]):
    print("result", describe.delay().get(timeout=60) == ["site", os.getpid()])
"""
    env = {"DJANGO_SETTINGS_MODULE": "site_settings"}

    worker = start(
        "program.py", env=env, program=program, site_app=APP, site_tasks=tasks, site_settings="SECRET_KEY = 'x'"
    )

    worker.wait_for_output("result True", within_s=60)


@pytest.mark.slow
def test_last_child_process_stays_while_it_is_idle(app, client, tmp_path, monkeypatch):
    (tmp_path / "idle_app.py").write_text(APP)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(pool, "IDLE_S", 0)
    module = __import__("idle_app")
    monkeypatch.setitem(sys.modules, "idle_app", sys.modules.pop("idle_app"))

    with Worker([module.app]):
        first = module.pid.delay().get(timeout=60)
        assert module.pid.apply_async(countdown=0.2).get(timeout=60) == first


def test_shared_tasks_of_two_applications_are_loaded_once_with_the_workers_limits(app, client):
    other = Celery("library")
    app.conf.task_soft_time_limit = "60"

    @shared_task
    def common(): ...

    @other.task(bind=True)
    def borrowed(self):
        return self.request.timelimit

    @other.task(shared=False)
    def private(): ...

    assert sorted(name.rpartition(".")[2] for name in Registry([app]).names()) == ["borrowed", "common"]
    assert len(Registry([app, other])) == 3
    result = borrowed.delay()
    run_jobs(app)
    assert result.get() == [None, 60]


@pytest.mark.parametrize(
    ("is_given", "options", "warns"), [(False, {}, True), (True, {}, False), (False, {"queues": ["gpu"]}, False)]
)
def test_worker_warns_of_an_imported_queue_unless_it_was_chosen(app, client, caplog, is_given, options, warns):
    gpu = Celery("gpu")
    gpu.task(name="train", queue="gpu")(lambda: None), gpu.task(name="resize")(lambda: None)

    run_jobs(*([app, gpu] if is_given else [app]), **options)

    assert ("only imports: gpu." in caplog.text) == warns


def test_limits_of_a_child_may_be_text_and_have_their_old_names(app):
    app.config_from_object(
        {"worker_pool": "prefork", "CELERYD_MAX_TASKS_PER_CHILD": " 100 ", "worker_max_memory_per_child": 1.5e5}
    )

    assert Registry([app]).child_limits == (100, 150_000 * 1024)


@pytest.mark.parametrize(
    ("pool_name", "limit", "message"),
    [
        ("threads", 1000, 'set worker_pool="prefork"'),
        ("prefork", "150MB", "must be a number"),
        ("prefork", -1, "from 0"),
    ],
)
def test_limit_of_a_child_is_refused_if_it_cannot_work(app, pool_name, limit, message):
    app.conf.update(worker_pool=pool_name, worker_max_memory_per_child=limit)

    with pytest.raises(TaskError, match=f"worker_max_memory_per_child.*{message}"):
        Registry([app])


@pytest.mark.slow
def test_worker_warns_that_its_memory_limit_misses_child_processes(start):
    env = {"LEASEFORGE_WORKER_MAX_MEMORY_MB": "150"}

    worker = start("-m", "leaseforge_cli", "worker", "site_app", env=env, site_app=APP)

    assert "set worker_max_memory_per_child" in worker.wait_for_output("worker_started", within_s=60)


@pytest.mark.parametrize("name", ["invoice", "unknown"])
def test_memory_broker_stores_no_job_in_the_programs_redis(app, client, invoice, redis_url, monkeypatch, name):
    app.conf.broker_url = "memory://"
    monkeypatch.setattr(url, "test_url", None)
    monkeypatch.setattr(url, "configured_url", redis_url)

    with pytest.raises(NotSupported, match="use task_always_eager or the fixture"):
        app.send_task(name, kwargs={"order": 1})

    assert list(client.jobs("")) == []


@pytest.mark.parametrize("is_eager", [False, True])
def test_memory_broker_works_in_eager_mode_and_with_the_fixtures(app, client, invoice, is_eager):
    app.conf.update(broker_url="memory://", task_always_eager=is_eager)

    invoice.delay(1)

    assert len(list(client.jobs(""))) == (not is_eager)


@pytest.mark.parametrize(
    ("old", "value", "current"),
    [
        ("CELERY_ALWAYS_EAGER", True, "CELERY_TASK_ALWAYS_EAGER"),
        ("CELERY_DEFAULT_QUEUE", "jobs", "CELERY_TASK_DEFAULT_QUEUE"),
        ("CELERYD_POOL", "threads", "CELERY_WORKER_POOL"),
    ],
)
def test_setting_that_celery_ignores_in_a_namespace_is_refused(app, client, invoice, old, value, current):
    app.config_from_object({old: value}, namespace="CELERY")

    with pytest.raises(TaskError, match=f"{old} in a namespace: rename it to {current}, or remove it"):
        invoice.delay(1)


@pytest.mark.parametrize(
    "settings",
    [
        {"CELERY_ALWAYS_EAGER": False, "CELERY_ROUTES": {}, "CELERY_DEFAULT_QUEUE": "celery"},
        {"CELERY_ALWAYS_EAGER": True, "CELERY_TASK_ALWAYS_EAGER": False},
    ],
)
def test_old_name_in_a_namespace_is_accepted_if_it_changes_nothing(app, client, invoice, settings):
    app.config_from_object(settings, namespace="CELERY")

    assert client.job(invoice.delay(1).id).state == "ready"


@pytest.mark.parametrize("setting", ["task_queues", "task_routes", None])
def test_broadcast_is_refused(app, client, invoice, setting):
    from kombu.common import Broadcast

    queue = Broadcast("caches")
    values = {"task_queues": [queue], "task_routes": {"invoice": {"queue": queue}}}
    app.conf.update({setting: values[setting]} if setting else {})

    with pytest.raises(NotSupported, match="Broadcast, or the fanout exchange 'caches'"):
        invoice.apply_async([1], **({} if setting else {"queue": queue}))


@pytest.mark.parametrize("has_receiver", [False, True])
@pytest.mark.parametrize("queues", [None, "celery"])
def test_beat_entry_for_another_application_fires_and_its_job_waits(app, client, invoice, queues, has_receiver):
    if has_receiver:
        signals.before_task_publish.connect(lambda **_: None)
    app.conf.beat_schedule = {"bill": {"task": "billing.run", "schedule": 1, "options": {"queue": "billing"}}}

    with Worker([app], queues=queues):
        eventually_sync(lambda: list(client.jobs("type:billing.run")))

    assert {(job.type, job.attempts) for job in client.jobs("queue:billing")} == {("billing.run", 0)}


@pytest.mark.parametrize(("expires", "days"), [(None, 365), (0, 365), (timedelta(days=999), 365), (86_400, 1)])
def test_results_that_never_expire_are_kept_as_long_as_possible(app, invoice, expires, days):
    app.conf.update(result_backend="redis://", result_expires=expires)

    assert invoice.leaseforge_task.options.keep_result == days * 86_400


def test_beat_entry_is_announced_to_receivers_and_runs_in_its_queue(app, client, invoice):
    signals.before_task_publish.connect(lambda body, **_: body[1].update(due="added"))
    app.add_periodic_task(3600, invoice.s(1).set(queue="night"), name="nightly")

    with Worker([app]):
        eventually_sync(client.schedules)
        client.run_schedule("nightly")
        [job] = eventually_sync(lambda: list(client.jobs("type:invoice state:completed")))

    assert (job.queue, client.result(job.id)) == ("night", "(1, 'added', ())")


def test_call_of_an_unknown_task_is_announced_and_a_refused_call_is_not(app, client, invoice):
    sent = []
    signals.after_task_publish.connect(lambda sender, headers, **_: sent.append((sender, headers["id"])))

    result = app.send_task("billing.charge")
    with pytest.raises(TypeError):
        invoice.delay()

    assert sent == [("billing.charge", client.job(result.id).id)]


def test_receiver_is_connected_once_and_can_be_disconnected():
    signal, calls = signals.Signal(), []

    def receive(sender, **_):
        calls.append(sender)

    signal.connect(receiver=receive), signal.connect()(receive)
    signal.connect(lambda **_: calls.append("named"), sender="a", dispatch_uid="one")
    signal.connect(lambda **_: calls.append("twice"), sender="a", dispatch_uid="one")
    signal.send("a"), signal.send("b")

    assert calls == ["a", "named", "b"]
    assert [signal.disconnect(receive), signal.disconnect(receive), signal.has_listeners("b")] == [True, False, False]
    with pytest.raises(NotSupported, match="retry=True"):
        signal.connect(receive, retry=True)


def test_request_keeps_the_arguments_of_the_job_when_a_base_class_adds_some(app):
    class WithSession(Task):
        typing = False

        def __call__(self, *args, **kwargs):
            return super().__call__(object(), *args, **kwargs)

    @app.task(base=WithSession, bind=True)
    def save(self, session, order=None):
        if not self.request.retries:
            raise self.retry()
        return list(self.request.args)

    app.conf.task_always_eager = True

    assert save.delay(7).get() == [7]


def test_applications_that_a_worker_is_given_keep_their_own_settings(app, client):
    app.conf.update(task_ignore_result=True, task_time_limit=5)
    reports, library = Celery("reports"), Celery("library")
    total, resize = reports.task(name="total")(lambda: 42), library.task(name="resize")(lambda: None)
    job = client.enqueue("total", queue="celery")

    run_jobs(app, reports)

    assert reports.AsyncResult(job.id).get() == 42
    assert (total.time_limit, resize.time_limit) == (None, 5)


@pytest.mark.slow
def test_application_of_the_module_wins_over_that_of_a_task_which_it_imports_first(start, client):
    library = """
import os
from leaseforge.celery import Celery, current_app

@Celery("library").task(name="where")
def where():
    return [current_app.main, os.getppid()]
"""
    site = f"from library import where{APP}"
    worker = start("-m", "leaseforge_cli", "worker", "site_app", site_app=site, library=library)

    assert client.result(client.enqueue("where", queue="celery"), timeout=60) == ["site", worker.pid]


def test_senders_route_applies_to_the_task_of_another_application(app, client):
    app.conf.task_routes = {"library.*": {"queue": "images", "priority": 3}}
    app.conf.beat_schedule = {"resize": {"task": "library.resize", "schedule": 60}}
    library = Celery("library")
    library.task(name="library.resize", expires=30)(lambda: None)
    library.task(name="library.crop", queue="own")(lambda: None)

    jobs = [client.job(app.send_task(f"library.{name}").id) for name in ("resize", "crop")]

    assert [(job.queue, job.priority) for job in jobs] == [("images", 3), ("images", 3)]
    scheduled, _ = app.load_schedules()["resize"]
    assert (scheduled.queue, scheduled.expires_ms, scheduled.expires_at) == ("images", 30_000, None)


def test_task_of_another_application_keeps_its_options_in_the_senders_queue(app, client):
    app.conf.task_default_queue = "web"
    Celery("billing").task(name="bill", queue="billing", unique="once", key="acme")(lambda account: None)

    [job_id] = {app.send_task("bill", kwargs={"account": 7}).id for _ in range(2)}

    assert (client.job(job_id).queue, client.job(job_id).key) == ("web", "acme")


def test_senders_router_is_asked_once_for_the_task_of_another_application(app, client):
    routes = cycle([{"queue": "first", "priority": 1}, {"queue": "second", "priority": 2}])
    app.conf.task_routes = lambda *call, **more: next(routes)
    Celery("library").task(name="library.resize")(lambda: None)

    jobs = [client.job(app.send_task("library.resize").id) for _ in range(2)]

    assert [(job.queue, job.priority) for job in jobs] == [("first", 1), ("second", 2)]


def test_options_take_the_types_that_an_earlier_release_took(app):
    task = app.task(name="lookup", throws=KeyError, isolate=True, soft_time_limit=timedelta(minutes=1))(lambda: None)

    assert (task.leaseforge_task.adapter.expected_errors, task.caller.limits.soft) == ((KeyError,), 60)


def test_receiver_does_not_replace_the_id_of_a_call(app, client, invoice):
    signals.before_task_publish.connect(lambda **_: None)
    job_id = str(uuid4())

    assert [invoice.apply_async([1], id=job_id).id for _ in range(2)] == [job_id] * 2


def test_header_fills_a_field_of_the_request_that_has_no_value(app, client):
    read = app.task(name="read", bind=True)(lambda self: [self.request.group, self.request.retries])

    result = read.apply_async(headers={"group": "admins", "retries": 9})
    run_jobs(app)

    assert result.get() == ["admins", 0]
