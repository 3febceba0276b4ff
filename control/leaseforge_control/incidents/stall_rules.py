"""The incidents for work that neither ends nor fails. Each names the blocking job and links to it."""

from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime

from leaseforge.common.times import format_duration
from leaseforge.features.leases.running import STUCK_S, has_expired_lease
from leaseforge.features.leases.stalls import BlockedLines, BlockedSchedule, StalledBatch, Stalls, StuckJobs
from leaseforge.model.jobs import Job
from leaseforge.model.states import JobState
from leaseforge_auth.access.permissions import Permission
from leaseforge_control.incidents.model import MAX_EVENTS, Action, Incident, jobs_unit

_DOING = {
    JobState.RUNNING: "is still running",
    JobState.READY: "waits to start",
    JobState.RETRYING: "waits for a retry",
}
_BY_OVERLAP = {
    "skip": ("skips its runs", "Its last job", "runs skipped"),
    "queue": ("falls behind", "Its current job", "runs waiting"),
    "replace": ("replaces its runs before they start", "Its newest job", "runs replaced"),
}


def check_stalls(stalls: Stalls, now: datetime) -> Iterator[Incident]:
    """Yields one incident for each stuck job type, blocked schedule, stalled batch and queue with blocked lines.

    A stuck job has one incident, which also names the schedule, batch or line that it blocks in its own queue.
    """
    blocked = [(each.job, _blocked_schedule(each, now)) for each in stalls.schedules]
    blocked += [(each.member, _stalled_batch(each, now)) for each in stalls.batches]
    blocked += [(each.job, _blocked_lines(each, now)) for each in stalls.lines]
    for stuck in stalls.jobs:
        incident, key = _stuck_jobs(stuck), (stuck.oldest.queue, stuck.oldest.id)
        effects = [f"{effect.title}." for job, effect in blocked if (effect.queue, job.id) == key]
        yield replace(incident, cause=" ".join([incident.cause, *effects]))
    named = {(stuck.oldest.queue, stuck.oldest.id) for stuck in stalls.jobs}
    yield from (effect for job, effect in blocked if (effect.queue, job.id) not in named)


def _stuck_jobs(stuck: StuckJobs) -> Incident:
    job, count = stuck.oldest, len(stuck.jobs)
    if stuck.limit_s:
        reason = f"longer than the {format_duration(stuck.limit_s)} set for {job.queue}."
    elif stuck.usual:
        reason = f"far too long. In {job.queue}, 95% end within {_round_up(stuck.usual.p95_s)}."
    else:
        reason = f"for over {format_duration(STUCK_S)}. This type has no recent runs in {job.queue}."
    return Incident(
        "job_stuck",
        f"{job.type} is stuck",
        f"Job {job.id[:8]} has been running {reason}",
        _open_job(job),
        queue=job.queue,
        subject=job.type,
        count=count,
        unit=jobs_unit(count, "stuck"),
        since=job.started_at,
        events=tuple(f"{each.id}:{each.started_ms:.0f}" for each in stuck.jobs[-MAX_EVENTS:]),
    )


def _blocked_schedule(blocked: BlockedSchedule, now: datetime) -> Incident:
    problem, subject, unit = _BY_OVERLAP[blocked.overlap]
    return Incident(
        "schedule_blocked",
        f"Schedule {blocked.name} {problem}",
        f"{subject}, {_describe(blocked.job, now)}.",
        _open_job(blocked.job),
        queue=blocked.job.queue,
        subject=blocked.name,
        count=blocked.runs,
        unit=unit,
        since=blocked.since,
    )


def _blocked_lines(lines: BlockedLines, now: datetime) -> Incident:
    """Leaves out the names of the keys, because alerts send this text elsewhere."""
    job, is_one = lines.job, lines.keys == 1
    cause = f"{'Its first job' if is_one else 'The job that has blocked longest'}, {_describe(job, now)}."
    if count := lines.waiting_for_unordered:
        subject = "It" if is_one else f"In {count} of these keys, the first job"
        cause += f" {subject} cannot start while unordered jobs with the same key run. Give those another key."
    return Incident(
        "line_blocked",
        f"{'An ordered key is' if is_one else f'{lines.keys} ordered keys are'} blocked in {job.queue}",
        cause,
        _open_job(job),
        queue=job.queue,
        subject=job.type,
        count=lines.held,
        unit=jobs_unit(lines.held, "held"),
        since=lines.since,
    )


def _stalled_batch(batch: StalledBatch, now: datetime) -> Incident:
    """Names no type of another queue, because users who are limited to the batch's queue read this text."""
    is_local = batch.member.queue == batch.queue
    member = batch.member if is_local else replace(batch.member, type="job")
    return Incident(
        "batch_stalled",
        f"The batch of {batch.type} does not advance",
        f"Its open member, {_describe(member, now)} in {member.queue}.",
        _open_job(member) if is_local else Action("Open batch", f"/jobs/{batch.id}", Permission.JOBS_READ),
        queue=batch.queue,
        subject=batch.id,
        count=batch.open,
        unit="job left" if batch.open == 1 else "jobs left",
        since=batch.since,
    )


def _describe(job: Job, now: datetime) -> str:
    """Leaves out the job's search fields, because alerts send this text elsewhere."""
    doing = _DOING.get(job.state, "waits to continue" if job.attempts else "has not started")
    return f"{job.type} {job.id[:8]}, {'has lost its lease' if has_expired_lease(job, now) else doing}"


def _open_job(job: Job) -> Action:
    return Action("Open job", f"/jobs/{job.id}", Permission.JOBS_READ)


def _round_up(seconds: float) -> str:
    unit_s = 60 if seconds > 90 else 1
    return format_duration(max(-(-seconds // unit_s), 1) * unit_s)
