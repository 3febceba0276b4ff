"""Counts, logs and traces claims and settlements."""

from collections.abc import Sequence
from functools import partial
from typing import Any

import structlog

from leaseforge.common.redaction import redact_and_cut
from leaseforge.core.transitions.claim.exchange import ExchangeResult
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.core.transitions.sweep.calls import PoisonJob
from leaseforge.model.limits import MAX_MESSAGE_BYTES, MAX_RECOVERIES, MAX_TRACEBACK_BYTES
from leaseforge.model.records import TracedTransition
from leaseforge.model.states import JobState, ResultCode
from leaseforge.observability import log_events
from leaseforge.tasks.frameworks import wrap_for_thread
from leaseforge.tasks.registry import Registry
from leaseforge_worker.claiming.dead_jobs import DeadJobReporter
from leaseforge_worker.claiming.job_lines import JobLines
from leaseforge_worker.jobs.job import ClaimedJob
from leaseforge_worker.jobs.outcomes import RESULT_TOO_LARGE
from leaseforge_worker.monitoring.monitor import Monitor

log = structlog.get_logger()

_DEBUG_EVENTS = {
    JobState.COMPLETED: log_events.JOB_COMPLETED,
    JobState.RETRYING: log_events.JOB_RETRY_SCHEDULED,
    JobState.READY: log_events.JOB_RELEASED,
    JobState.SCHEDULED: log_events.JOB_SUSPENDED,
    JobState.CANCELLED: log_events.JOB_CANCELLED,
}


class JobRecorder:
    """Writes the metrics, log lines and traces of claimed and settled jobs. `lines` replace the events of failures."""

    def __init__(
        self,
        monitor: Monitor,
        *,
        log_tracebacks: bool = False,
        lines: JobLines | None = None,
        tasks: Registry | None = None,
    ) -> None:
        self._tasks = tasks or Registry()
        self._lines = lines
        self.metrics = monitor.metrics
        self.dead_jobs = DeadJobReporter()
        self._is_verbose = monitor.is_verbose
        self._log_tracebacks = log_tracebacks
        self._traces = monitor.traces

    def record_transitions(self, transitions: Sequence[TracedTransition], *, since_ns: int) -> None:
        """Redis recovered or promoted traced jobs during a call."""
        if self._traces is not None:
            self._traces.record_transitions(transitions, since_ns=since_ns)

    def poisoned(self, queue: str, jobs: Sequence[PoisonJob]) -> None:
        """A sweep made these jobs dead. Their own workers could not report them. Callable from any thread."""
        for job in jobs:
            fields = {"job_id": job.id, "type": job.type, "queue": queue}
            message = f"a job of type {job.type} lost its lease too often; it may have killed its workers"
            settlement = Settlement(job.id, "", Outcome.CRASH, error_kind="poison", error_message=message)
            self.dead_jobs.report(fields, settlement)
            if self._lines is not None:
                self._lines.print(job.type, settlement, JobState.DEAD)
            else:
                log.error(log_events.JOB_DEAD, attempt=job.attempts, error_kind="poison", error=message, **fields)

    def claimed(self, jobs: Sequence[ClaimedJob], *, since_ns: int) -> None:
        """A call claimed these jobs."""
        self.metrics.claimed += len(jobs)
        if self._traces is not None:
            self._traces.claimed(jobs, since_ns=since_ns)
        if self._is_verbose:
            for job in jobs:
                log.debug(log_events.JOB_CLAIMED, attempt=job.claim.attempt, **job.log_fields)

    def settled(self, jobs: Sequence[ClaimedJob], settlements: Sequence[Settlement], answer: ExchangeResult) -> None:
        """Redis answered the settlements of a call."""
        for ended_as in filter(None, set(answer.states)):
            self.metrics.ended(ended_as, answer.states.count(ended_as))
        attempts = self.metrics.attempts
        for job, settlement, code, state in zip(jobs, settlements, answer.settled, answer.states, strict=True):
            if state is JobState.DEAD and settlement.outcome is Outcome.COMPLETE:
                settlement = _refused_result(settlement)
            if self._traces is not None:
                self._traces.settled(job, settlement, code, state)
            if code is not ResultCode.FENCED:  # without a state, the first reply was lost
                counts = attempts.of(job.claim.queue, job.claim.type)
                if state is JobState.COMPLETED or (state is None and settlement.outcome is Outcome.COMPLETE):
                    counts.completed += 1
                elif settlement.outcome is Outcome.FAIL and settlement.is_error:
                    counts.add_error()
                else:
                    counts.other += 1
            if state is not None:
                if settlement.error_kind or self._lines is not None:
                    self._report_end(job, settlement, state)
                if self._is_verbose and state in _DEBUG_EVENTS:
                    _log_end(job, settlement, state)
            elif code is ResultCode.FENCED:
                self.metrics.fenced += 1
                log.warning(log_events.JOB_FENCED, at="settle", **job.log_fields)
            elif _leaves_no_retry(job, settlement):
                self._report_end(job, settlement, JobState.DEAD)  # the first reply, which had the state, was lost
            job.error = job.variables = None  # they refer to the job

    def _report_end(self, job: ClaimedJob, settlement: Settlement, state: JobState) -> None:
        has_failed = settlement.error_kind and settlement.outcome is not Outcome.SNOOZE
        if has_failed and state is JobState.DEAD and not settlement.is_expected:
            has_values = job.variables is not None and not job.isolated  # its handler has run in these variables
            claim = None if has_values else job.claim
            self.dead_jobs.report(job.log_fields, settlement, job.error, job.variables, claim)
            task = self._tasks.get(job.claim.type)
            if settlement.outcome is Outcome.CRASH and task and task.adapter.report_crash:
                report = wrap_for_thread(task.adapter.report_crash)
                arguments = (job.claim.id, job.claim.payload, settlement.error_message)
                self.dead_jobs.submit(partial(report, *arguments), claim=claim)
        if self._lines is not None:
            duration_s = job.ended_at - job.started_at if job.ended_at else None
            self._lines.print(job.claim.type, settlement, state, duration_s)
        elif has_failed:
            self._log_failure(job, settlement, state)

    def _log_failure(self, job: ClaimedJob, settlement: Settlement, state: JobState) -> None:
        # Masks here, because a program that configures logging itself does not have our processors.
        log_fields = {
            **job.log_fields,
            "attempt": job.claim.attempt,
            "error_kind": settlement.error_kind,
            "error": redact_and_cut(settlement.error_message, MAX_MESSAGE_BYTES),
        }
        if self._log_tracebacks and settlement.traceback:
            log_fields["exception"] = redact_and_cut(settlement.traceback.rstrip(), MAX_TRACEBACK_BYTES, keep_end=True)
        if state is JobState.DEAD:
            (log.info if settlement.is_expected else log.error)(log_events.JOB_DEAD, **log_fields)
        elif settlement.is_free_retry or (state is JobState.CANCELLED and job.claim.expires_in_ms is not None):
            # Redis decides the delay, or the job expires before its retry.
            log.warning(log_events.JOB_FAILED, **log_fields)
        elif state is not JobState.CANCELLED:
            log.warning(log_events.JOB_FAILED, delay_ms=settlement.delay_ms, **log_fields)


def _refused_result(completion: Settlement) -> Settlement:
    """Describes the failure that settle.lua has stored in place of a large result."""
    kind, message = RESULT_TOO_LARGE, "Redis has no room for the result"
    return Settlement(
        completion.id, completion.token, Outcome.FAIL, error_kind=kind, error_message=message, permanent=kind
    )


def _leaves_no_retry(job: ClaimedJob, settlement: Settlement) -> bool:
    if settlement.outcome is Outcome.CRASH:
        return job.claim.recoveries >= MAX_RECOVERIES
    return job.may_end_dead and settlement.outcome is Outcome.FAIL and not settlement.is_free_retry


def _log_end(job: ClaimedJob, settlement: Settlement, state: JobState) -> None:
    log_fields: dict[str, Any] = {**job.log_fields}
    if settlement.error_kind:
        log_fields["error_kind"] = settlement.error_kind
    has_continued = state is JobState.SCHEDULED and settlement.outcome is Outcome.CONTINUE
    if state is JobState.RETRYING or has_continued:
        log_fields["delay_ms"] = settlement.delay_ms
    if state is JobState.SCHEDULED and settlement.wait is not None:
        log_fields |= {"step": settlement.wait.name, "waits_for": str(settlement.wait.kind)}
    event = log_events.JOB_CONTINUED if has_continued else _DEBUG_EVENTS[state]
    log.debug(event, attempt=job.claim.attempt, **log_fields)
