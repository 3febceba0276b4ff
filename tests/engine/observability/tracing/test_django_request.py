"""A Django request starts a workflow. All its jobs have the request's values, and are in its traces."""

import json
import sys

import pytest

from leaseforge import Client
from leaseforge.core.transitions.actions.journal_setting import enable_journal
from leaseforge.features.journal.migrate import migrate
from leaseforge.features.journal.reconcile import reconcile
from tests.cluster.redis_cluster import running_cluster
from tests.engine.features.journal.conftest import execute
from tests.engine.features.journal.copies import copy_all
from tests.engine.observability.tracing.conftest import check_connected, one
from tests.support import eventually_sync
from tests.support.leaseforge_processes import LEASEFORGE
from tests.support.raw_client import raw_client
from tests.support.sentry import FILE_TRANSPORT, sentry_spans, use_sdk
from tests.support.servers import server_binary

pytestmark = pytest.mark.slow

SETTINGS = """
import structlog
from django.utils import translation
from opentelemetry import trace
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from sentry_sdk.integrations.django import DjangoIntegration
from structlog.contextvars import bind_contextvars, get_contextvars
from leaseforge import carry
from leaseforge.sentry import LeaseforgeIntegration

SECRET_KEY, ALLOWED_HOSTS, ROOT_URLCONF = "test", ["*"], "__main__"
INSTALLED_APPS = ["leaseforge.django", "shop"]
MIDDLEWARE = ["django.middleware.locale.LocaleMiddleware"]
TASKS = {"default": {"BACKEND": "leaseforge.django.Backend"}}

carry("language", get=translation.get_language, set=translation.activate)
carry("log", get=get_contextvars, set=lambda fields: bind_contextvars(**fields))

provider = TracerProvider()
provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter(os.environ["COLLECTOR"] + "/v1/traces")))
trace.set_tracer_provider(provider)
sentry_sdk.init(
    "http://key@127.0.0.1/1", transport=FileTransport, traces_sample_rate=1.0, auto_enabling_integrations=False,
    integrations=[DjangoIntegration(), LeaseforgeIntegration()],
)
"""
TASKS = """
import logging, threading
import django.tasks
from django.utils.translation import gettext
from structlog.contextvars import get_contextvars
from leaseforge import AsyncSteps, Client, Continue, Steps, current_context, task
from leaseforge.celery import Celery

celery = Celery("shop")

def note(place):
    request_id = get_contextvars().get("request_id")
    logging.getLogger("shop").info("%s %s %s %s", place, request_id, gettext("Yes"), threading.get_ident())

@task(retry_delay=0.001)
def order():
    ctx = current_context()
    steps = Steps(ctx)
    if ctx.attempt == 1:
        note("failure")
        raise ConnectionError
    steps.run("reserve", note, "retry")
    steps.call("pay", pay.job())
    note("resumed")
    ctx.enqueue(render.job("isolated"))
    with Client() as client:
        client.batch([pack.job("member")], then=pack.job("then"))
    mail.enqueue()
    celery.send_task("legacy")

@task(queue="payments")
async def pay():
    note("child")
    await AsyncSteps(current_context()).run("charge", note, "thread")

@task(isolate=True)
def render(place: str):
    note(place)
    current_context().enqueue(pack.job(f"after-{place}"))
    if place == "isolated":
        return Continue(payload={"place": "page"})

@task(queue="store")
def pack(place: str): note(place)

@django.tasks.task
async def mail(): note("django")

@celery.task(name="legacy", bind=True)
def legacy(self):
    if not self.request.retries:
        raise self.retry(exc=ConnectionError(), countdown=0)
    note("celery")
"""
REQUEST = """
from wsgiref.util import setup_testing_defaults
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path
from opentelemetry import trace
from structlog.contextvars import bind_contextvars

application = get_wsgi_application()
from shop.tasks import order

def checkout(request):
    bind_contextvars(request_id=request.headers["X-Request-ID"], language=request.LANGUAGE_CODE)
    with trace.get_tracer("shop").start_as_current_span("checkout") as span:
        order.enqueue()
    return HttpResponse(f"{span.get_span_context().trace_id:032x}")

urlpatterns = [path("", checkout)]
environ = {"HTTP_X_REQUEST_ID": "r-42", "HTTP_ACCEPT_LANGUAGE": "de"}
setup_testing_defaults(environ)
print(b"".join(application(environ, lambda *_: None)).decode())
"""
PLACES = ["failure", "retry", "child", "thread", "resumed", "member", "then", "django", "celery"]
PLACES += ["isolated", "after-isolated", "page", "after-page"]
ATTEMPTS = sorted(["order"] * 3 + ["pack"] * 4 + ["legacy", "render"] * 2 + ["pay", "shop.tasks.mail"])


class Shop:
    def __init__(self, start, folder, collector):
        (folder / "shop").mkdir()
        files = {"settings": FILE_TRANSPORT + SETTINGS, "tasks": TASKS, "request": REQUEST, "__init__": ""}
        for name, source in files.items():
            (folder / "shop" / f"{name}.py").write_text(source)
        self._start, self._folder, self._collector = start, folder, collector
        self.env = {
            "DJANGO_SETTINGS_MODULE": "shop.settings",
            "COLLECTOR": collector.http_endpoint,
            "OTEL_TRACING_ENABLED": "true",
        }

    def send_request(self, redis_url):
        self.env["LEASEFORGE_REDIS_URL"] = redis_url
        web = self._start([sys.executable, "-m", "shop.request"], cwd=self._folder, env=self.env)
        assert web.wait(within_s=60) == 0, web.output()
        self._trace_id = web.output().split()[-1]

    def run_and_check(self):
        command = [*LEASEFORGE, "worker", "leaseforge.django.project", "--concurrency=1", "--metrics-addr=off"]
        with self._start(command, cwd=self._folder, env=self.env) as worker:
            for place in PLACES:
                worker.wait_for_output(f'"{place} ', within_s=60)
            with Client(self.env["LEASEFORGE_REDIS_URL"]) as client:
                client.enqueue("render", {"place": "next"})
            eventually_sync(lambda: any('"after-next ' in line for line in worker.lines()), within_s=30)
        self._check_values([json.loads(line) for line in worker.lines() if '"logger": "shop"' in line])
        self._check_opentelemetry(self._collector.trace(self._trace_id))
        self._check_sentry(sentry_spans(self._folder))

    def _check_values(self, lines):
        values, threads = {}, {}
        for line in lines:
            place, request_id, word, threads[place] = line["message"].split()
            values[place] = request_id, word, line.get("request_id"), line.get("language")
        assert values.pop("next") == values.pop("after-next") == ("None", "Yes", None, None)
        assert values == dict.fromkeys(PLACES, ("r-42", "Ja", "r-42", "de"))
        assert (threads["next"], threads["after-next"]) == (threads["isolated"], threads["member"])

    def _check_opentelemetry(self, spans):
        check_connected(spans, one(spans, "checkout").parent_id)
        assert sorted(span.attributes["leaseforge.task"] for span in spans if span.name == "task.execute") == ATTEMPTS
        steps = [span.attributes["leaseforge.step"] for span in spans if span.name == "task.step"]
        assert steps == ["reserve", "charge"]
        assert not any(span.error for span in spans if span.attributes.get("leaseforge.task") == "render")

    def _check_sentry(self, all_spans):
        [request] = [span for span in all_spans if span["op"] == "http.server"]
        spans = {span["span_id"]: span for span in all_spans if span["trace_id"] == request["trace_id"]}
        assert [span for span in spans.values() if span.get("parent_span_id") not in spans] == [request]
        attempts = [span for span in spans.values() if span["op"] == "queue.process"]
        assert sorted(span["name"] for span in attempts) == ATTEMPTS
        assert [span["name"] for span in attempts if span["status"] != "ok"] == ["order"]
        # From Django 6 on, Sentry's own integration puts a span around ours.
        ours = [span for span in spans.values() if span.get("data", {}).get("sentry.origin") != "auto.http.django"]
        published = sorted(span["name"] for span in ours if span["op"] == "queue.publish")
        assert published == ["legacy", "order", "pack", "pack", "shop.tasks.mail"]


@pytest.fixture
def shop(processes, tmp_path, collector):
    return Shop(processes, tmp_path, collector)


@pytest.mark.parametrize("sdk", [3, pytest.param(2, marks=pytest.mark.system)])
def test_jobs_keep_the_values_and_traces_of_their_request(shop, redis_url, tmp_path, sdk):
    use_sdk(sdk, tmp_path)
    shop.send_request(redis_url)

    shop.run_and_check()


def test_jobs_keep_them_on_a_cluster_and_with_an_endpoint(shop, tmp_path, collector):
    shop.env["OTEL_EXPORTER_OTLP_ENDPOINT"] = collector.http_endpoint
    with running_cluster(tmp_path / "cluster", binary=server_binary("embedded")) as cluster:
        shop.send_request(cluster.url)

        shop.run_and_check()


async def test_jobs_keep_them_after_a_restore_from_the_journal(shop, store, redis_url, postgres):
    await execute(postgres.dsn(), "CREATE DATABASE carried")
    await migrate(dsn := postgres.dsn("carried"))
    await store.run(enable_journal(max_entries=100_000, when_full="refuse"))
    shop.send_request(redis_url)
    await copy_all(store, dsn, "default")
    with raw_client(redis_url) as raw:
        raw.flushdb()

    assert (await reconcile(store, dsn)).restored == 1

    shop.run_and_check()
