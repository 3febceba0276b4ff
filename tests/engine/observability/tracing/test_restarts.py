"""The trace of a job goes on when its worker ends and another one takes over."""

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.engine.observability.tracing.collector import Collector, Seen
from tests.engine.observability.tracing.conftest import (
    SECRET,
    Installation,
    a_caller,
    chain,
    check_connected,
    one,
)
from tests.support import Process, eventually_sync

pytestmark = pytest.mark.slow

Workers = Callable[..., Process]


def test_failure_retry_death_and_replay_are_one_trace_over_a_restart(
    installation: Installation, workers: Workers, collector: Collector, tmp_path: Path
) -> None:
    first = workers()
    caller, operator, cured = a_caller(), a_caller(), tmp_path / "cured"
    payload = {"cured": str(cured), "secret": SECRET}
    job = installation.enqueue(caller, "unlucky", payload, max_attempts=2, retry_delay_seconds=0.05)
    installation.await_state(job["id"], "dead")
    first.end()
    cured.touch()

    answer = installation.http.post(
        f"/api/jobs/{job['id']}/retry", json={}, headers={"traceparent": operator.traceparent}
    )
    assert answer.status_code < 300, answer.text
    workers()
    installation.await_state(job["id"], "completed")

    spans = collector.await_names(caller.trace_id, *["task.acknowledge"] * 3, "dlq.replay")
    check_connected(spans, caller.span_id)
    names = [span.name for span in spans]
    assert [names.count(name) for name in ("task.enqueue", "task.claim", "task.execute")] == [1, 3, 3]
    scheduled, promoted, died, replayed = (
        one(spans, name) for name in ("retry.schedule", "retry.promote", "dlq.transition", "dlq.replay")
    )
    assert chain(spans, scheduled)[-2:] == ["task.acknowledge", "retry.schedule"]
    assert chain(spans, died)[-2:] == ["task.acknowledge", "dlq.transition"]
    assert scheduled.start_ns <= promoted.end_ns <= died.start_ns <= replayed.end_ns
    assert died.attributes["leaseforge.reason"] == "attempts_exhausted"
    [(linked, _)] = replayed.links
    assert linked == operator.trace_id
    failed = [span for span in spans if span.error is not None]
    assert {span.name for span in failed} == {"task.execute"}
    assert {span.error for span in failed} == {"RuntimeError: card [masked] of … was refused, token=[masked]"}


def test_a_crash_and_the_recovery_by_another_worker_are_one_trace(
    installation: Installation, workers: Workers, collector: Collector
) -> None:
    victim = workers()
    caller = a_caller()
    job = installation.enqueue(caller, "deadly")
    assert victim.wait() == -9
    workers()
    installation.await_state(job["id"], "completed")

    spans = collector.await_names(caller.trace_id, "task.recover", "task.acknowledge")

    check_connected(spans, caller.span_id)
    recovered = one(spans, "task.recover")
    assert (recovered.attributes["leaseforge.state"], recovered.attributes["leaseforge.attempt"]) == ("ready", 1)
    [execute] = [span for span in spans if span.name == "task.execute"]
    assert execute.attributes["leaseforge.attempt"] == 2
    assert recovered.end_ns <= execute.start_ns


def test_one_call_for_many_jobs_links_to_each_of_them(
    installation: Installation, workers: Workers, collector: Collector
) -> None:
    callers = [a_caller() for _ in range(3)]
    for caller in callers:
        installation.enqueue(caller, "follow", queue="batches")
    together = a_caller()
    answer = installation.http.post(
        "/api/jobs/bulk",
        json={"jobs": [{"type": "follow", "queue": "bulk"} for _ in range(3)]},
        headers={"traceparent": together.traceparent},
    )
    assert answer.status_code == 200
    workers()

    for caller in callers:
        collector.await_names(caller.trace_id, "task.acknowledge")
    bulk = collector.await_names(together.trace_id, *["task.acknowledge"] * 3)

    def batch_of(trace_id: str) -> Seen | None:
        found = (span for span in collector.spans if span.name == "task.claim_batch")
        return next((span for span in found if trace_id in {trace for trace, _ in span.links}), None)

    eventually_sync(lambda: batch_of(callers[0].trace_id) is not None)
    batch = batch_of(callers[0].trace_id)
    assert batch is not None
    assert {caller.trace_id for caller in callers} <= {trace for trace, _ in batch.links}
    for caller in callers:
        claim = one(collector.trace(caller.trace_id), "task.claim")
        assert claim.links == ((batch.trace_id, batch.span_id),)
    enqueue = one(bulk, "task.enqueue")
    assert enqueue.attributes["messaging.batch.message_count"] == 3
    assert {span.parent_id for span in bulk if span.name == "task.claim"} == {enqueue.span_id}
