"""One job from top to bottom: what it is now, what can be done, why it failed, what happened when."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime

from leaseforge.jobs import ENDED, Job, JobError, JobState, LogLine, Progress
from leaseforge.observability.trace_context import TraceContext, is_traceparent
from leaseforge.search.family import Family
from leaseforge_console.filters import NOTHING, duration, exact
from leaseforge_console.payloads import Shown, show
from leaseforge_console.views.asked import Asked
from leaseforge_console.views.job_life import REASONS, AttemptRow, Event, attempts, events, known_worker, lived
from leaseforge_console.views.queue import failures, told_when

DELAYED = (JobState.SCHEDULED, JobState.RETRYING)


@dataclass(frozen=True, slots=True)
class LogRow:
    """A line the job logged. `attempt` is set where the lines of another attempt begin."""

    at: datetime
    text: str
    attempt: str


@dataclass(frozen=True, slots=True)
class Contents:
    """Payload and result as text, with secrets masked; None where there is none."""

    payload: Shown | None = None
    result: Shown | None = None


NO_CONTENTS = Contents()


@dataclass(frozen=True, slots=True)
class JobPage:
    """The page. `payload` is None when there is none or the role may not read it (`payload_hidden`).

    `is_in_journal`: Redis no longer has the job, so it can only be read and deleted.
    `group_path` leads to the dead jobs that failed alike.
    `operation` names an action on exactly this revision: pressed twice, or by two people, it is done once.
    """

    id: str
    queue: str
    type: str
    state: JobState
    priority: int
    when: str
    when_exact: str
    can_retry: bool
    can_requeue: bool
    can_cancel: bool
    can_delete: bool
    is_delayed: bool
    is_asked_to_stop: bool
    group_path: str | None
    operation: str
    error: JobError | None
    traceback: str
    reason: str | None
    events: tuple[Event, ...]
    lived: str
    attempts: tuple[AttemptRow, ...]
    payload: Shown | None
    payload_hidden: bool
    result: Shown | None
    content_type: str
    facts: tuple[tuple[str, str], ...]
    progress: Progress | None
    log: tuple[LogRow, ...]
    worker: str | None
    worker_path: str | None
    fence: int | None
    lease_s: float | None
    lease_exact: str
    tags: tuple[str, ...]
    family: Family | None
    trace_id: str | None
    is_in_journal: bool


@dataclass(frozen=True, slots=True)
class ActionSent:
    """What a job's action sends back: the revision it was offered for.

    `reason` is for the audit trail, which reads it by itself.
    """

    operation: str
    reason: str = ""


def contents_of(job: Job) -> Contents:
    """Prints payload and result. For a large job this takes a tenth of a second."""
    return Contents(
        payload=show(job.payload, job.content_type) if job.payload is not None else None,
        result=show(job.result, "application/json") if job.result else None,
    )


def build(
    job: Job,
    now: datetime,
    *,
    may_read_payload: bool,
    contents: Contents = NO_CONTENTS,
    log: Sequence[LogLine] = (),
    family: Family | None = None,
    workers: Collection[str] = (),
) -> JobPage:
    """From a whole job and its printed `contents`.

    `now` is Redis's clock, `workers` are the ids of those that have pages.
    """
    when, at = told_when(job, now)
    rows = attempts(job, now, workers)
    failed = next((row for row in rows if row.traceback), None)
    return JobPage(
        id=job.id,
        queue=job.queue,
        type=job.type,
        state=job.state,
        priority=job.priority,
        when=when,
        when_exact=exact(at) if at else "",
        can_retry=job.state is JobState.DEAD and not job.is_in_journal,
        can_requeue=job.state in (JobState.COMPLETED, JobState.CANCELLED) and not job.is_in_journal,
        can_cancel=job.state not in ENDED and not job.deletion and not job.cancel_requested,
        can_delete=job.state is not JobState.RUNNING,
        is_delayed=job.state in DELAYED,
        is_asked_to_stop=job.cancel_requested,
        group_path=_group_path(job),
        operation=f"rev-{job.rev}",
        error=job.error,
        traceback=failed.traceback if failed and job.error else "",
        reason=REASONS.get(job.reason, job.reason) if job.reason else None,
        events=events(job, now),
        lived=lived(job),
        attempts=rows,
        payload=contents.payload if may_read_payload else None,
        payload_hidden=not may_read_payload,
        result=contents.result if may_read_payload else None,
        content_type=job.content_type,
        facts=_facts(job),
        progress=job.progress,
        log=tuple(_log(log, job)),
        worker=job.worker,
        worker_path=known_worker(job.worker, workers),
        fence=job.lease.fence if job.lease else None,
        lease_s=(job.lease.expires_at - now).total_seconds() if job.lease else None,
        lease_exact=exact(job.lease.expires_at) if job.lease else "",
        tags=tuple(dict.fromkeys(job.search + job.tags)),
        family=family,
        trace_id=TraceContext(job.traceparent).trace_id if is_traceparent(job.traceparent) else None,
        is_in_journal=job.is_in_journal,
    )


def _group_path(job: Job) -> str | None:
    """To the jobs that failed alike."""
    if job.state is not JobState.DEAD or not job.group or job.is_in_journal:
        return None
    return "/dead/jobs" + Asked(queue=job.queue, group=job.group).query()


def _log(lines: Sequence[LogLine], job: Job) -> Iterator[LogRow]:
    """The lines, with a word where another attempt begins to speak."""
    numbers = {attempt.fence: attempt.number for attempt in job.history}
    before: int | None = None
    for line in lines:
        attempt = (
            f"attempt {numbers.get(line.fence, job.attempts):,}, token {line.fence}" if line.fence != before else ""
        )
        before = line.fence
        yield LogRow(line.at, line.text, attempt)


def _facts(job: Job) -> tuple[tuple[str, str], ...]:
    options = job.options
    limit = options.max_attempts
    before = f", {job.attempts_base:,} of them before the last retry by hand" if job.attempts_base else ""
    facts = (
        ("Created by", job.created_by or ""),
        ("Created", exact(job.created_at) if job.created_at else NOTHING),
        ("Scheduled for", exact(job.scheduled_at) if job.scheduled_at else ""),
        ("Attempts", f"{job.attempts:,}{before}"),
        ("Failures", failures(job)),
        ("Lost leases", f"{job.recoveries:,}"),
        ("Given back", f"{job.releases:,}" if job.releases else ""),
        ("Retried by hand", f"{job.replays:,}" if job.replays else ""),
        ("Max attempts", "without limit" if limit == 0 else f"{limit:,}" if limit else "the task's own"),
        ("Timeout", duration(options.timeout_ms / 1000) if options.timeout_ms else "the task's own"),
        ("Retry delay", "the task's own" if options.retry_delay is None else duration(options.retry_delay)),
        ("Max retry delay", "" if options.max_retry_delay is None else duration(options.max_retry_delay)),
        ("Result kept for", duration(options.keep_result) if options.keep_result else ""),
        ("Unique key", job.unique_key or ""),
    )
    return tuple((label, value) for label, value in facts if value)
