"""The rules that decide what is wrong. Pages, API and events all use them. Every rule is a pure function."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from functools import partial
from urllib.parse import quote

from leaseforge.core.queries.queues import QueueInfo
from leaseforge.features.workers.model import WorkerInfo, WorkerState
from leaseforge.model.jobs import ENDED, ErrorGroup, JobState
from leaseforge_auth.access.permissions import Permission
from leaseforge_control.diagnosis import diagnose
from leaseforge_control.incidents.expiry import check_expiry
from leaseforge_control.incidents.families import find_top
from leaseforge_control.incidents.model import ERROR_WINDOW, MANY_FAILURES, Action, Incident, Signals, search_path
from leaseforge_control.incidents.outages import describe_outage
from leaseforge_control.incidents.reminders import check_older_workers, check_paused_keys
from leaseforge_control.incidents.stall_rules import check_stalls
from leaseforge_control.incidents.storage_rules import SEE_SYSTEM, check_failovers, check_storage
from leaseforge_control.incidents.suspects import Reports, collect_reports, find_suspect, name_suspect, recall_suspect
from leaseforge_control.live.snapshot import Snapshot

NO_WORKER_S = 60
PAUSED_S = 3600
BEHIND_S = 300
BEHIND_FACTOR = 10
SPIKE_FACTOR = 3
SPIKE_WINDOW = timedelta(minutes=5)
LEASE_WINDOW_S = 900
MAX_UNKNOWN_TYPES = 10
"""For each queue. A faulty producer can send any number of types."""

SEE_WORKERS = Action("See workers", "/workers", Permission.WORKERS_READ)


def find_incidents(snapshot: Snapshot, signals: Signals) -> tuple[Incident, ...]:
    """Returns all open incidents, critical ones first. Keys are unique."""
    found = [
        *check_failovers(signals, snapshot.now),
        *check_storage(signals),
        *_check_crashes(signals),
        *_check_errors(snapshot, signals),
        *(incident for queue in snapshot.queues for incident in _check_queue(queue, snapshot, signals)),
        *check_expiry(signals),
        *check_stalls(signals.stalls),
        *_check_schedules(snapshot, signals),
        *(incident for queue in snapshot.queues for incident in check_paused_keys(queue, snapshot.now)),
        *check_older_workers(snapshot, signals.older_workers_since),
    ]
    found += _check_interruptions(snapshot, signals, crashes=[each for each in found if each.kind == "job_crashes"])
    if signals.servers and all(report.has_too_few_replicas for report in signals.servers):
        # Healthy workers cannot send their heartbeats either.
        found = [incident for incident in found if incident.kind not in ("worker_lost", "no_worker")]
    # An unknown or crashing type can have both dead and waiting jobs.
    by_key = {incident.key: incident for incident in found}
    return tuple(sorted(by_key.values(), key=rank))


def rank(incident: Incident) -> int:
    """Sorts the most severe first. Warnings about the setup last for long, so they come after warnings about jobs."""
    if incident.is_critical:
        return 0
    return 2 if incident.action == SEE_SYSTEM else 1


def _check_errors(snapshot: Snapshot, signals: Signals) -> Iterator[Incident]:
    by_type: defaultdict[tuple[str, str], list[ErrorGroup]] = defaultdict(list)
    for group in sorted(signals.error_groups, key=lambda group: -group.size):
        if group.kind not in ("poison", "unknown_type"):
            if group not in signals.child_errors:
                by_type[group.queue, group.type].append(group)
        elif _has_recent_dead_jobs(group, snapshot.now):
            yield _crashing_jobs(group) if group.kind == "poison" else _rejected_jobs(group)
    reports = collect_reports(snapshot)
    for key in dict.fromkeys([*by_type, *signals.failing_types, *reports]):
        if incident := _check_type(*key, by_type[key], reports.get(key, ()), snapshot, signals):
            yield incident


def _check_type(
    queue: str, job_type: str, groups: Sequence[ErrorGroup], reports: Reports, snapshot: Snapshot, signals: Signals
) -> Incident | None:
    """A job type has one incident, whether its jobs wait to retry, have died, or fail on one worker."""
    incident = _check_failures(queue, job_type, groups, snapshot, signals)
    suspect = find_suspect(reports)
    if suspect and not incident and suspect.running_ids:
        # Its jobs complete elsewhere at their next attempt, so the type as a whole may look well.
        latest = max((each for each in groups if not each.is_polling), key=lambda each: each.last_at, default=None)
        incident = Incident(
            "type_failing",
            "",
            "",
            Action("See jobs", search_path("/jobs", queue=queue, type=job_type), Permission.JOBS_READ),
            queue=queue,
            subject=job_type,
            error=latest.title if latest else "",
            count=suspect.failed,
            unit="attempts failed",
        )
    if incident and (suspect := suspect or recall_suspect(snapshot, queue, job_type, reports)):
        return name_suspect(incident, suspect)
    return incident


def _check_failures(
    queue: str, job_type: str, groups: Sequence[ErrorGroup], snapshot: Snapshot, signals: Signals
) -> Incident | None:
    """Describes the larger part of the failed jobs: those that wait to retry, or those that are dead."""
    recent = [group for group in groups if _has_recent_dead_jobs(group, snapshot.now)]
    new, incident = [group for group in recent if group.is_new], None
    if new:
        incident = _name_children(_name_release(_failed_jobs(new), new, snapshot, signals), new, signals)
    failing = signals.failing_types.get((queue, job_type))
    if failing is None or failing.outage.kinds == ("unknown_type",):
        return incident or _check_spike(groups, snapshot.now)
    outage, died = failing.outage, failing.died
    of_outage = [group for group in recent if group.kind in outage.kinds and not group.is_known]
    if not incident and of_outage and died >= (MANY_FAILURES if outage.has_unfinished else 1):
        cause = f"Most attempts failed in {queue}, with an error that has occurred before."
        incident = replace(
            _failed_jobs(of_outage), cause=cause, count=died, unit=_jobs(died, "failed"), since=outage.since
        )
    if not outage.has_unfinished:
        return replace(incident, outage=outage) if incident else _check_spike(groups, snapshot.now)
    waiting = describe_outage(queue, job_type, failing, signals.deploys)
    if incident is None:
        return waiting
    if failing.retrying > (count := incident.count or 0):
        cause = f"{waiting.cause} {count:,} {incident.unit} for good."
        return replace(waiting, cause=cause, groups=incident.groups)
    cause = f"{incident.cause} {failing.retrying:,} {waiting.unit}." if failing.retrying else incident.cause
    return replace(incident, cause=cause, is_critical=True, outage=outage)


def _name_children(incident: Incident, groups: Sequence[ErrorGroup], signals: Signals) -> Incident:
    types = sorted({child.type for child in signals.child_errors if find_top(signals.child_errors, child) in groups})
    cause = f"{incident.cause} It comes from child jobs ({', '.join(types)}). A retry runs them too."
    return replace(incident, cause=cause) if types else incident


def _has_recent_dead_jobs(group: ErrorGroup, now: datetime) -> bool:
    return group.size > 0 and now - group.last_at < ERROR_WINDOW


def _failed_jobs(groups: Sequence[ErrorGroup]) -> Incident:
    """Describes error groups of one job type. The first is the largest."""
    largest, count = groups[0], sum(group.size for group in groups)
    errors = "New error" if len(groups) == 1 else f"{len(groups)} new errors"
    path = search_path("/failed", queue=largest.queue, type=largest.type)
    return Incident(
        "type_failing",
        f"{largest.type or 'A job'} failed",
        f"{errors} in {largest.queue}.",
        Action("See errors", path, Permission.DLQ_READ),
        is_critical=count >= MANY_FAILURES,
        queue=largest.queue,
        subject=largest.type,
        error=largest.title,
        count=count,
        unit=_jobs(count, "failed"),
        since=min(group.first_at for group in groups),
        trend=_hourly(groups)[-15:],
        groups=tuple(group.key for group in groups),
    )


def _name_release(incident: Incident, groups: Sequence[ErrorGroup], snapshot: Snapshot, signals: Signals) -> Incident:
    """Adds the release if the largest error occurs only there, and says whether it was rolled back."""
    largest = groups[0]
    if len(largest.releases) != 1:
        return incident
    [release] = largest.releases
    started_at = next((each.at for each in signals.deploys if each.name == release), None)
    # An error may have begun on workers that report no release.
    own = [each for each in groups if each.releases == (release,) and not (started_at and each.first_at < started_at)]
    if largest not in own:
        return incident
    since, cause = min(group.first_at for group in own), incident.cause
    if len(own) < len(groups):
        cause = f"{cause.removesuffix('.')}, {len(own)} of them only in this release."
    running = {worker.release for worker in snapshot.workers_of(largest.queue)}
    rollbacks = [each.name for each in signals.deploys if each.is_rollback and each.at > since and each.name in running]
    if rollbacks and release not in running:
        cause += f" Rolled back to {rollbacks[-1]}."
    return replace(incident, title=f"{incident.title} in release {release}", cause=cause, since=since)


def _check_spike(all_groups: Sequence[ErrorGroup], now: datetime) -> Incident | None:
    """Compares this hour and the last with the 24 hours before them. This hour may have only just begun."""
    groups = [group for group in all_groups if not group.is_polling]
    active = [group for group in groups if now - group.last_at < SPIKE_WINDOW]
    if not active:
        return None
    recent = max(_hourly(active)[-2:], default=0)
    hours = (now - min(group.first_at for group in groups)) // timedelta(hours=1) - 2
    usual = sum(_hourly(groups)[-26:-2]) / min(max(hours, 1), 24)
    if hours <= 0 or recent < max(MANY_FAILURES, SPIKE_FACTOR * usual):
        return None
    incident = _failed_jobs(sorted(active, key=lambda group: -sum(group.hourly[-2:])))
    return replace(
        incident,
        title=f"{incident.subject} fails more often than usual",
        cause=f"It usually fails {usual:,.0f} times an hour in {incident.queue}.",
        is_critical=True,
        count=recent,
        unit="failures in an hour",
        since=None,
        groups=(),
    )


def _check_crashes(signals: Signals) -> Iterator[Incident]:
    """Reports unfinished jobs that crashed twice. Once they are dead, their error group continues the incident."""
    by_type: defaultdict[tuple[str, str], list[str]] = defaultdict(list)
    for job in signals.crashed_jobs:
        if job.state not in ENDED:
            by_type[job.queue, job.type].append(job.id)
    for (queue, job_type), ids in by_type.items():
        count = len(set(ids))
        yield Incident(
            "job_crashes",
            f"{job_type} crashed at least two workers",
            "Its next attempt may crash another worker. Cancel the job to prevent this.",
            Action("Open job", f"/jobs/{ids[0]}", Permission.JOBS_READ),
            queue=queue,
            subject=job_type,
            count=count,
            unit=_jobs(count, "affected"),
        )


def _crashing_jobs(group: ErrorGroup) -> Incident:
    path = search_path("/jobs", queue=group.queue, state=JobState.DEAD, group=group.key)
    return replace(
        _failed_jobs([group]),
        kind="job_crashes",
        title=f"{group.type} crashed several workers",
        cause="A retry may crash workers again.",
        action=Action("See jobs", path, Permission.JOBS_READ),
        error="",
        unit=_jobs(group.size, "set aside"),
        groups=(),
    )


def _rejected_jobs(group: ErrorGroup) -> Incident:
    incident = _unknown_type(group.queue, group.type, group.size, "failed")
    return replace(incident, since=group.first_at, trend=group.hourly[-15:])


def _unknown_type(queue: str, job_type: str, count: int, state: str) -> Incident:
    return Incident(
        "unknown_type",
        f"Unknown job type {job_type}",
        f"Deploy this task to the workers of {queue}, or check its name.",
        Action("See jobs", search_path("/jobs", queue=queue, type=job_type, state=state), Permission.JOBS_READ),
        is_critical=True,
        queue=queue,
        subject=job_type,
        count=count,
        unit=_jobs(count, state),
    )


def _check_queue(queue: QueueInfo, snapshot: Snapshot, signals: Signals) -> Iterator[Incident]:
    name, count, wait_s = queue.name, queue.waiting, queue.oldest_ready_s or 0
    open_queue = Action("Open queue", f"/queues/{name}", Permission.QUEUES_READ)
    since = snapshot.now - timedelta(seconds=wait_s)
    backlog = partial(Incident, queue=name, count=count, unit=_jobs(count, "waiting"), since=since)
    if queue.error:
        yield Incident("queue_damaged", f"Cannot read {name}", queue.error, open_queue, is_critical=True, queue=name)
    elif queue.paused:
        if count and wait_s >= PAUSED_S:
            yield backlog("paused_with_jobs", f"{name} is still paused", "Its jobs wait until it resumes.", open_queue)
    elif workers := snapshot.workers_of(name):
        types = signals.waiting_types.get(name, {})
        known = {job_type for declared in {worker.types for worker in workers} for job_type in declared}
        unknown = [job_type for job_type in types if job_type not in known]
        for job_type in unknown[:MAX_UNKNOWN_TYPES]:
            yield _unknown_type(name, job_type, types[job_type], "waiting")
        rate = signals.rates.get(name)
        is_slow = wait_s >= max(BEHIND_S, BEHIND_FACTOR * signals.usual_wait_s.get(name, 0))
        if is_slow and rate and rate.enqueued >= rate.completed:
            diagnosis = diagnose(queue, workers)
            cause = f"{diagnosis.text}." if diagnosis else "Jobs arrive faster than they finish."
            yield backlog("queue_behind", f"{name} is falling behind", cause, open_queue)
    elif count and wait_s >= NO_WORKER_S:
        former = next((worker for worker in snapshot.workers if name in worker.queues), None)
        cause = f"Its worker on {former.host} is {former.state}." if former else "Start a worker for this queue."
        yield backlog("no_worker", f"No worker runs {name}", cause, SEE_WORKERS, is_critical=True)


def _check_interruptions(snapshot: Snapshot, signals: Signals, *, crashes: Sequence[Incident]) -> Iterator[Incident]:
    """One crash opens one incident: a crashing job explains lost workers, and these explain lost leases."""
    crashed_at = {incident.queue: snapshot.now for incident in crashes}
    unfinished = {job.queue for job in signals.crashed_jobs if job.state not in ENDED}
    for group in sorted(signals.error_groups, key=lambda group: group.last_at):
        if group.kind == "poison" and group.queue in crashed_at and group.queue not in unfinished:
            crashed_at[group.queue] = group.last_at
    lost = [worker for worker in snapshot.workers if worker.state is WorkerState.LOST]
    unexplained = [
        worker
        for worker in lost
        if not any(name in worker.queues and worker.last_seen_at <= at for name, at in crashed_at.items())
    ]
    yield from _check_workers(unexplained)
    # A lease expires a while after its worker was last seen.
    recent = snapshot.now - timedelta(seconds=LEASE_WINDOW_S + NO_WORKER_S)
    if all(at < recent for at in (*crashed_at.values(), *(worker.last_seen_at for worker in lost))):
        yield from _check_leases(signals)


def _check_workers(lost: Sequence[WorkerInfo]) -> Iterator[Incident]:
    """All lost workers share one incident, because each restart in a crash loop has a new worker id."""
    if not lost:
        return
    first, count = min(lost, key=lambda worker: worker.last_seen_at), sum(worker.running_count for worker in lost)
    incident = partial(
        Incident,
        "worker_lost",
        count=count or None,  # a worker may have claimed jobs after its last report
        unit=_jobs(count, "interrupted"),
        since=first.last_seen_at,
    )
    if len(lost) > 1:
        cause = "Their jobs restart when another worker serves their queue."
        yield incident(f"Lost contact with {len(lost):,} workers", cause, SEE_WORKERS)
    else:
        action = Action("Open worker", f"/workers/{quote(first.id, safe='')}", Permission.WORKERS_READ)
        title = f"Lost contact with {first.host}:{first.pid}"
        yield incident(title, "Its jobs restart when another worker serves their queue.", action, worker=first.id)


def _check_leases(signals: Signals) -> Iterator[Incident]:
    counts = [point.recovered for point in signals.throughput]
    if total := sum(counts):
        yield Incident(
            "leases_lost",
            "Jobs were interrupted",
            "Their workers crashed, stalled or lost the connection to Redis.",
            SEE_WORKERS,
            count=total,
            unit=f"in {LEASE_WINDOW_S // 60} min",
            since=next(point.at for point in signals.throughput if point.recovered),
            trend=tuple(sum(counts[start : start + 6]) for start in range(0, len(counts), 6)),
        )


def _check_schedules(snapshot: Snapshot, signals: Signals) -> Iterator[Incident]:
    for schedule in signals.schedules:
        if schedule.late_by:
            is_orphaned = schedule.declared_at and snapshot.workers_of(schedule.queue)
            cause = "has it in its code. It may be renamed or removed" if is_orphaned else "has started this run"
            path = f"/schedules/{quote(schedule.name, safe='')}?queue={schedule.queue}"
            yield Incident(
                "schedule_late",
                f"Schedule {schedule.name} is late",
                f"No worker of {schedule.queue} {cause}.",
                Action("Open schedule", path, Permission.SCHEDULES_READ),
                queue=schedule.queue,
                subject=schedule.name,
                since=schedule.next_run_at,
            )


def _hourly(groups: Sequence[ErrorGroup]) -> tuple[int, ...]:
    return tuple(sum(counts) for counts in zip(*(group.hourly for group in groups), strict=True))


def _jobs(count: int, state: str) -> str:
    return f"job {state}" if count == 1 else f"jobs {state}"
