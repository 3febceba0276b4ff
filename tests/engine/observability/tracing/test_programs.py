"""A job stays in its trace, however the program sets up OpenTelemetry."""

import sys

import pytest

from tests.engine.observability.tracing.conftest import a_caller, chain
from tests.support.sentry import FILE_TRANSPORT, LOOPBACK_ONLY, sentry_events, sentry_spans

pytestmark = pytest.mark.slow

TASKS = """
import contextlib, os
from opentelemetry import trace
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from leaseforge import App, Steps, current_context, task
from leaseforge.tasks import current

def set_provider(place):
    if os.environ.get("PROVIDER") == place:
        provider = TracerProvider()
        provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter(os.environ["COLLECTOR"] + "/v1/traces")))
        trace.set_tracer_provider(provider)

set_provider("import")
if current.is_worker_process:
    set_provider("child")

@contextlib.asynccontextmanager
async def lifespan():
    set_provider("lifespan")
    yield

app = App(lifespan=lifespan)

@task
def mail(): pass

@task(isolate=True)
def render():
    trace.get_tracer("shop").start_span("draw").end()

@task
def order():
    Steps(current_context()).run("send", lambda: mail.enqueue().id)
    current_context().enqueue(render.job())
"""
WORKER = """
import sys
from opentelemetry import trace
from leaseforge import Worker
from shop import app, mail, order, render

job = order.using(traceparent=sys.argv[1]).enqueue()
Worker([mail, order, render], app=app).run_until_idle(timeout=90)
job.result(timeout=5)
print("global:", type(trace.get_tracer_provider()).__name__)
"""
WITH_SENTRY = """
from sentry_sdk.integrations.otlp import OTLPIntegration
from leaseforge import Worker, task
from leaseforge.sentry import LeaseforgeIntegration
import shop

sentry_sdk.init(
    "http://key@127.0.0.1/1", transport=FileTransport, traces_sample_rate=1.0, auto_enabling_integrations=False,
    integrations=[LeaseforgeIntegration(), OTLPIntegration(setup_otlp_traces_exporter=False)],
)

@task(max_attempts=1)
def fail(): raise ValueError

assert fail.job().context is None
fail.using(traceparent=sys.argv[1]).enqueue()
Worker([fail]).run_until_idle()
"""
EAGER = """
import sys
from opentelemetry import context, propagate
from shop import order

context.attach(propagate.extract({"traceparent": sys.argv[1]}))
order.enqueue()
"""


@pytest.fixture
def run(processes, tmp_path, redis_url, collector):
    """Runs a program. Returns its output, and the spans in the trace of its caller."""

    def run_program(source, **variables):
        (tmp_path / "shop.py").write_text(LOOPBACK_ONLY + TASKS)
        (tmp_path / "program.py").write_text(source)
        caller = a_caller()
        env = {"LEASEFORGE_REDIS_URL": redis_url, "COLLECTOR": collector.http_endpoint, "OTEL_TRACING_ENABLED": "true"}
        program = processes([sys.executable, "-m", "program", caller.traceparent], cwd=tmp_path, env=env | variables)
        assert program.wait(within_s=100) == 0, program.output()
        return program.output(), collector.trace(caller.trace_id)

    return run_program


def check_workflow(spans):
    attempts = {span.attributes["leaseforge.task"]: span for span in spans if span.name == "task.execute"}
    assert attempts.keys() == {"order", "mail", "render"}
    assert chain(spans, attempts["mail"])[-5:-2] == ["task.execute", "task.step", "task.enqueue"]
    assert [span.parent_id for span in spans if span.name == "draw"] == [attempts["render"].span_id]


@pytest.mark.parametrize("place", ["import", "lifespan"])
def test_worker_uses_the_provider_of_its_program(run, place):
    output, spans = run(WORKER, PROVIDER=place)

    check_workflow(spans)
    assert "tracing_off" not in output


def test_worker_sends_to_the_endpoint_and_leaves_the_global_provider_unset(run, collector):
    output, spans = run(WORKER, OTEL_EXPORTER_OTLP_ENDPOINT=collector.http_endpoint)

    check_workflow(spans)
    assert "global: ProxyTracerProvider" in output


def test_provider_that_only_child_processes_have_continues_the_trace(run):
    output, spans = run(WORKER, PROVIDER="child")

    assert [span.name for span in spans] == ["draw"]
    assert output.count("set a tracer provider before the worker starts") == 1


@pytest.mark.parametrize("switch", [None, "perhaps"])
def test_worker_records_no_span_without_the_switch(run, switch):
    output, spans = run(WORKER, PROVIDER="import", OTEL_TRACING_ENABLED=switch)

    assert [span.name for span in spans] == ["task.enqueue"]
    assert ("must be true or false" in output) is bool(switch)


@pytest.mark.parametrize(("switch", "names"), [("true", ["task.step", "draw"]), (None, [])])
def test_eager_job_stays_in_the_trace_of_its_caller(run, switch, names):
    _, spans = run(EAGER, PROVIDER="import", LEASEFORGE_EAGER="true", OTEL_TRACING_ENABLED=switch)

    assert [span.name for span in spans] == names


def test_sentry_with_its_otlp_integration_uses_only_the_trace_of_opentelemetry(run, tmp_path):
    _, spans = run(FILE_TRANSPORT + WITH_SENTRY, PROVIDER="import")

    assert [event["contexts"]["trace"]["trace_id"] for event in sentry_events(tmp_path)] == [spans[0].trace_id]
    assert not sentry_spans(tmp_path)
