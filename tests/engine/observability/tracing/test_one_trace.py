"""A job is one trace, from its producer's span through every process that handles it."""

from pathlib import Path

import pytest

from leaseforge import Client
from tests.engine.observability.tracing.collector import Collector, Seen
from tests.engine.observability.tracing.conftest import (
    SECRET,
    Installation,
    a_caller,
    chain,
    check_connected,
    one,
)
from tests.support import eventually_sync

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("worker")]


def test_a_successful_job_is_a_child_of_the_callers_span(installation: Installation, collector: Collector) -> None:
    caller = a_caller()
    job = installation.enqueue(caller, "follow", {"token": SECRET})

    spans = collector.await_names(caller.trace_id, "POST /api/jobs", "task.acknowledge")

    check_connected(spans, caller.span_id)
    request = one(spans, "POST /api/jobs")
    assert (request.service, request.parent_id) == ("leaseforge-server", caller.span_id)
    assert request.attributes["http.route"] == "/api/jobs"
    assert request.attributes["http.response.status_code"] == 201
    execute, acknowledge = one(spans, "task.execute"), one(spans, "task.acknowledge")
    assert chain(spans, execute) == ["POST /api/jobs", "task.enqueue", "task.claim", "task.execute"]
    assert chain(spans, acknowledge) == ["POST /api/jobs", "task.enqueue", "task.claim", "task.acknowledge"]
    assert {execute.service, acknowledge.service} == {"leaseforge-worker"}
    assert acknowledge.attributes["leaseforge.state"] == "completed"
    assert {span.job_id for span in spans if span is not request} == {job["id"]}
    assert all(span.error is None for span in spans)
    assert job["traceparent"] == f"00-{caller.trace_id}-{one(spans, 'task.enqueue').span_id}-01"
    assert not any(SECRET.encode() in body for body in collector.bodies)


def test_each_executed_step_is_one_span_and_a_wait_is_no_error(
    installation: Installation, collector: Collector
) -> None:
    caller = a_caller()
    installation.enqueue(caller, "stepwise")

    spans = collector.await_names(caller.trace_id, "POST /api/jobs", *["task.acknowledge"] * 3)

    check_connected(spans, caller.span_id)
    assert [span.attributes["leaseforge.step"] for span in spans if span.name == "task.step"] == ["first", "second"]
    assert chain(spans, one(spans, "work in a step"))[-3:] == ["task.execute", "task.step", "work in a step"]
    assert all(span.error is None for span in spans)


def test_a_scheduled_job_is_promoted_in_its_trace(installation: Installation, collector: Collector) -> None:
    caller = a_caller()
    installation.enqueue(caller, "follow", delay_seconds=0.5)

    spans = collector.await_names(caller.trace_id, "schedule.promote", "task.acknowledge")

    check_connected(spans, caller.span_id)
    assert chain(spans, one(spans, "schedule.promote"))[-2:] == ["task.enqueue", "schedule.promote"]


def test_spans_and_jobs_of_handlers_continue_the_trace(installation: Installation, collector: Collector) -> None:
    caller, other = a_caller(), "11111111-2222-4333-8444-555555555555"
    installation.enqueue(caller, "coroutine", {"follow": "elsewhere"})
    installation.enqueue(caller, "threaded", {"other": other})
    installation.enqueue(caller, "isolated")

    own = ["work in a coroutine", "work in a thread", "work in a process"]
    spans = collector.await_names(caller.trace_id, *own, *["task.enqueue"] * 6, *["task.acknowledge"] * 6)

    check_connected(spans, caller.span_id)
    by_id = {span.span_id: span for span in spans}
    for name in own:
        assert by_id[one(spans, name).parent_id].name == "task.execute"
    follow_ups = [
        span for span in spans if span.name == "task.claim" and span.attributes["leaseforge.task"] == "follow"
    ]
    for span in follow_ups:
        assert any(name in chain(spans, span) for name in own), chain(spans, span)
    assert sorted(span.attributes["messaging.destination.name"] for span in follow_ups) == ["default"] * 2 + [
        "elsewhere"
    ]
    assert any(span.job_id == other for span in follow_ups)
    assert {(span.name, kind) for span in spans if (kind := span.attributes.get("messaging.operation.type"))} == {
        ("task.enqueue", "send"),
        ("task.claim", "receive"),
        ("task.execute", "process"),
        ("task.acknowledge", "settle"),
    }
    of_workers = [span for span in spans if span.name in ("task.claim", "task.execute", "task.acknowledge")]
    assert {span.attributes["messaging.destination.name"] for span in of_workers} == {"default", "elsewhere"}


def test_a_job_without_a_trace_gets_one_of_its_own_for_all_attempts(
    installation: Installation, collector: Collector, tmp_path: Path
) -> None:
    with Client(installation.redis_url) as client:
        asked = client.enqueue(
            "unlucky",
            {"cured": str(tmp_path / "never"), "secret": ""},
            max_attempts=2,
            retry_delay=0.01,
            max_retry_delay=0.01,
        )

    def attempts() -> list[Seen]:
        return [span for span in collector.spans if span.job_id == asked.id and span.name == "task.execute"]

    eventually_sync(lambda: len(attempts()) == 2, within_s=30)
    assert len({span.trace_id for span in attempts()}) == 1
