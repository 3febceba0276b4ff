"""Finds the worker or host on which a job type fails while others complete it, from the reports of workers."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import replace

from leaseforge.features.workers.model import TypeAttempts, WorkerInfo, WorkerState
from leaseforge_control.incidents.model import MANY_FAILURES, MIN_COMPLETED, Incident, Suspect, incident_key
from leaseforge_control.live.snapshot import Snapshot

MIN_SHARE = 0.9

Reports = Sequence[tuple[WorkerInfo, TypeAttempts]]


def collect_reports(snapshot: Snapshot) -> dict[tuple[str, str], Reports]:
    """Returns the counts of live workers by queue and type, for types that mostly fail on one or have a suspect.

    The rules run for every page, so other types must cost little.
    """
    live = [
        (each, each.attempts.types) for each in snapshot.workers if each.attempts and each.state is not WorkerState.LOST
    ]
    keys = [(each.queue, each.type) for _, types in live for each in types if each.failed > each.completed]
    incidents = (record.incident for record in snapshot.incident_records.values())
    keys += [(incident.queue, incident.subject) for incident in incidents if incident.suspect]
    found: dict[tuple[str, str], list[tuple[WorkerInfo, TypeAttempts]]] = {key: [] for key in keys}
    for worker, types in live if found else ():
        for attempts in types:
            if (reports := found.get((attempts.queue, attempts.type))) is not None:
                reports.append((worker, attempts))
    return dict(found)


def find_suspect(reports: Reports) -> Suspect | None:
    """Tries the worker with the most failures, then the host with the most.

    Bad data can give the same counts, so `evidence.confirm_suspects` must agree.
    """
    by_host: defaultdict[str, int] = defaultdict(int)
    for worker, attempts in reports:
        by_host[worker.host] += attempts.failed
    if max(by_host.values(), default=0) < max(MANY_FAILURES, MIN_SHARE * sum(by_host.values())):
        return None
    worst, _ = max(reports, key=lambda report: report[1].failed)
    host = max(by_host, key=by_host.__getitem__)
    on_host = tuple(worker.id for worker, attempts in reports if worker.host == host and attempts.failed)
    on_one = _check(f"{worst.host}:{worst.pid}", (worst.id,), reports)
    # Prefer the host if several of its workers fail.
    return (_check(f"host {host}", on_host, reports) if len(on_host) > 1 else None) or on_one


def _check(name: str, worker_ids: tuple[str, ...], reports: Reports) -> Suspect | None:
    ids = set(worker_ids)
    own = [(worker, attempts) for worker, attempts in reports if worker.id in ids]
    others = [(worker, attempts) for worker, attempts in reports if worker.id not in ids]
    failed, all_failed = (sum(attempts.failed for _, attempts in part) for part in (own, reports))
    # A worker that completes the type again has only been through an outage that the others missed.
    fails = all(attempts.failed > attempts.completed and attempts.streak < MIN_COMPLETED for _, attempts in own)
    completed = sum(attempts.completed for worker, attempts in others if worker.state is WorkerState.RUNNING)
    others_complete = completed >= max(MIN_COMPLETED, all_failed - failed + 1)
    if not (fails and others_complete and failed >= max(MANY_FAILURES, MIN_SHARE * all_failed)):
        return None
    releases = {worker.release for worker, _ in own}
    is_own_release = len(releases) == 1 and releases.isdisjoint(worker.release for worker, _ in others)
    running_ids = _find_running(worker_ids, (worker for worker, _ in own))
    return Suspect(name, worker_ids, failed, all_failed, releases.pop() if is_own_release else "", running_ids)


def recall_incident(snapshot: Snapshot, queue: str, job_type: str) -> Incident | None:
    """Returns the stored incident of a failing type, unless its cause is gone."""
    record = snapshot.incident_records.get(incident_key("type_failing", queue, job_type))
    return record.incident if record and not record.cleared_at else None


def recall_suspect(snapshot: Snapshot, queue: str, job_type: str, reports: Reports) -> Suspect | None:
    """Returns the suspect of the open incident, which still explains its jobs after it was quieted or stopped.

    It is cleared once others fail mostly, or often.
    """
    incident = recall_incident(snapshot, queue, job_type)
    if not incident or not (suspect := incident.suspect):
        return None
    others = [attempts for worker, attempts in reports if worker.id not in suspect.worker_ids]
    failed = sum(attempts.failed for attempts in others)
    if failed >= MANY_FAILURES or failed > sum(attempts.completed for attempts in others):
        return None
    # A worker that completes the type again needs no quieting.
    mended = {worker.id for worker, attempts in reports if attempts.streak >= MIN_COMPLETED}
    ids = [worker_id for worker_id in suspect.worker_ids if worker_id not in mended]
    return replace(suspect, running_ids=_find_running(ids, snapshot.workers))


def _find_running(worker_ids: Sequence[str], workers: Iterable[WorkerInfo]) -> tuple[str, ...]:
    return tuple(worker.id for worker in workers if worker.id in worker_ids and worker.state is WorkerState.RUNNING)


def name_suspect(incident: Incident, suspect: Suspect) -> Incident:
    """Replaces the title and the cause of the incident of a failing type."""
    share = "All" if suspect.failed == suspect.all_failed else f"{suspect.failed:,} of"
    failures = f"{share} its {suspect.all_failed:,} failures in {incident.queue}"
    cause = f"{failures} came from there. Other workers completed it."
    if suspect.release:
        cause += f" They do not run its release, {suspect.release}."
    if not suspect.running_ids:
        cause += " No more jobs fail there."
    return replace(
        incident,
        title=f"{incident.subject} fails on {suspect.name}",
        cause=cause,
        is_critical=True,
        worker=suspect.worker_ids[0] if len(suspect.worker_ids) == 1 else "",
        suspect=suspect,
        is_fixed=not suspect.running_ids,
    )
