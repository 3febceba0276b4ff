"""The data of the overview page."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import timedelta
from urllib.parse import quote

from leaseforge.core.queries.queues import PausedKey, QueueInfo
from leaseforge.features.search.composition import Composition
from leaseforge.features.statistics.history import DAY_S, WEEK_S, Rate, Throughput, Waiting
from leaseforge.features.statistics.releases import Deploy
from leaseforge.features.statistics.trends import TypeTrend
from leaseforge.features.workers.model import WorkerState
from leaseforge.model.jobs import JobState
from leaseforge.model.query import JobQuery
from leaseforge_auth.access.identity import Identity
from leaseforge_console import charts
from leaseforge_console.filters import number, percent
from leaseforge_console.layout import visible_incidents
from leaseforge_console.payloads import visible
from leaseforge_console.tables import Pager, offset_pager
from leaseforge_control.diagnosis import Diagnosis, WaitCause, diagnose
from leaseforge_control.incidents.model import Incident, IncidentRecord
from leaseforge_control.live.snapshot import Snapshot

DEFAULT_RANGE_S = 3 * 3600
RANGES = {3600: "1 h", DEFAULT_RANGE_S: "3 h", DAY_S: "24 h", WEEK_S: "7 d"}
INCIDENTS_PER_PAGE = 10
MAX_QUEUES = 8
MAX_TYPES = 5
MAX_PAUSED_KEYS = 5
MAX_RETRY_GROUPS = 100
FLOOD_JOBS = 100
FLOOD_SHARE = 0.8
_STATES = (JobState.READY, JobState.RUNNING, JobState.SCHEDULED, JobState.RETRYING, JobState.COMPLETED, JobState.DEAD)
_TONES = {
    WaitCause.DAMAGED: "failed",
    WaitCause.NO_WORKER: "failed",
    WaitCause.PAUSED: "paused",
    WaitCause.KEY_PAUSED: "paused",
}


@dataclass(frozen=True, slots=True)
class IncidentRow:
    """`retry_query` selects the incident's failed jobs. It is empty if a retry is not the main action."""

    incident: Incident
    spark: charts.Drawing
    retry_query: str
    record: IncidentRecord | None
    has_workers: bool

    @property
    def run_path(self) -> str:
        """The path that runs a late schedule now. Empty for other incidents, and if workers ignore the schedule."""
        if self.incident.kind != "schedule_late" or self.has_workers:
            return ""
        return f"/schedules/{quote(self.incident.subject, safe='')}/run?queue={self.incident.queue}"


@dataclass(frozen=True, slots=True)
class QueueRow:
    """A queue whose jobs wait. `tone` is a state class of the stylesheet."""

    queue: QueueInfo
    reason: str
    tone: str
    rate: Rate
    spark: charts.Drawing


@dataclass(frozen=True, slots=True)
class OverviewData:
    """The statistics that all users share."""

    seconds: int
    queues: Sequence[QueueRow]
    throughput: Throughput
    last_week: Throughput
    compositions: Sequence[Composition | None]
    releases: list[Deploy]
    types: Sequence[TypeTrend]
    approvals: int = 0


@dataclass(frozen=True, slots=True)
class OverviewPage:
    """The page for one user. Lost workers are not counted."""

    incidents: Sequence[IncidentRow]
    muted: int
    pager: Pager
    queues: Sequence[QueueRow]
    queue_count: int
    paused_keys: Sequence[tuple[str, PausedKey]]
    """Queue and key of the pauses that hold the most jobs."""
    paused_key_count: int
    seconds: int
    ranges: Mapping[int, str]
    chart: charts.Chart
    types: Sequence[TypeTrend]
    totals: Mapping[JobState, int]
    workers: int
    slots: int
    approvals: int


def overview_page(snapshot: Snapshot, data: OverviewData, *, identity: Identity, offset: int) -> OverviewPage:
    """Builds the page. An offset beyond the last incident shows the first ones."""
    incidents = visible_incidents(snapshot, identity)
    offset = offset if 0 <= offset < len(incidents) else 0
    workers = [worker for worker in snapshot.workers if worker.state is not WorkerState.LOST]
    paused_keys = [(queue.name, paused) for queue in snapshot.queues for paused in queue.paused_keys]
    queues = [name_flood(*pair) for pair in zip(data.queues, data.compositions, strict=True)]
    return OverviewPage(
        incidents=[_incident_row(each, snapshot, queues) for each in incidents[offset : offset + INCIDENTS_PER_PAGE]],
        muted=sum(record.is_muted for record in snapshot.incident_records.values()),
        pager=offset_pager(f"/?seconds={data.seconds}", offset, INCIDENTS_PER_PAGE, len(incidents), "incident"),
        queues=queues,
        queue_count=len(snapshot.queues),
        paused_keys=sorted(paused_keys, key=lambda pair: -pair[1].held)[:MAX_PAUSED_KEYS],
        paused_key_count=len(paused_keys),
        seconds=data.seconds,
        ranges=RANGES,
        chart=finished_chart(data.throughput, data.last_week, data.releases),
        types=data.types[:MAX_TYPES],
        totals={state: snapshot.total(state) for state in _STATES},
        approvals=data.approvals,
        workers=len(workers),
        slots=sum(worker.slots for worker in workers),
    )


def find_stuck_queues(snapshot: Snapshot) -> list[tuple[QueueInfo, Diagnosis]]:
    """Returns the worst queues: first those that cannot run, then those with the oldest jobs."""
    stuck = [(queue, why) for queue in snapshot.queues if (why := diagnose(queue, snapshot.workers_of(queue.name)))]
    stuck.sort(key=lambda pair: (_TONES.get(pair[1].cause) != "failed", -(pair[0].oldest_ready_s or 0)))
    return stuck[:MAX_QUEUES]


def name_flood(row: QueueRow, waiting: Composition | None) -> QueueRow:
    """Adds the tag, such as a customer, that most of a large backlog has."""
    tags = waiting.tags if waiting and waiting.total >= FLOOD_JOBS else ()
    if not tags or tags[0].fraction < FLOOD_SHARE:
        return row
    source = visible(tags[0].value.replace(":", " ", 1))
    return replace(row, reason=f"{row.reason}, {percent(tags[0].fraction)} from {source}")


def queue_rows(
    stuck: Sequence[tuple[QueueInfo, Diagnosis]], rates: Sequence[Rate], history: Sequence[Waiting]
) -> list[QueueRow]:
    """Joins the stuck queues with their statistics, which have the same order."""
    return [
        QueueRow(queue, why.text, _TONES.get(why.cause, "warn"), rate, charts.spark([*waiting.values, queue.waiting]))
        for (queue, why), rate, waiting in zip(stuck, rates, history, strict=True)
    ]


def finished_chart(throughput: Throughput, last_week: Throughput, releases: Sequence[Deploy]) -> charts.Chart:
    """Draws finished jobs. Last week has only hourly counts, which are spread evenly over shorter steps."""
    points, step_s = throughput.points, throughput.step_s
    completed, failed = [point.completed for point in points], [point.dead for point in points]
    series = [
        charts.Series("Completed", completed, "completed", number(sum(completed))),
        charts.Series("Failed", failed, "failed", number(sum(failed))),
    ]
    by_hour = {point.at + timedelta(weeks=1): point.completed for point in last_week.points}
    hours = [point.at.replace(minute=0, second=0) for point in points]
    before = [by_hour[hour] * step_s / last_week.step_s for hour in hours if hour in by_hour]
    if any(before) and len(before) == len(points):
        series.append(charts.Series("Last week", before, "was", number(round(sum(before)))))
    # The last step is unfinished and would look like a drop. It is drawn only if it already shows a rise.
    if len(points) > 1 and completed[-1] < completed[-2] and failed[-1] <= failed[-2]:
        series = [replace(each, values=each.values[:-1]) for each in series]
    end = points[0].at + timedelta(seconds=step_s * len(series[0].values))
    marks = [(min(at, end), name) for at, name in charts.deploy_marks(releases)]
    return charts.chart("Finished jobs", points[0].at, step_s, series, marks=marks)


def _incident_row(incident: Incident, snapshot: Snapshot, queues: Sequence[QueueRow]) -> IncidentRow:
    record, has_workers = snapshot.incident_records.get(incident.key), bool(snapshot.workers_of(incident.queue))
    spark = charts.spark_bars(incident.trend) if incident.trend else charts.Drawing(width=1, paths=())
    if not incident.subject:
        spark = next((row.spark for row in queues if row.queue.name == incident.queue), spark)
    if not 0 < len(incident.groups) <= MAX_RETRY_GROUPS:
        return IncidentRow(incident, spark, "", record, has_workers)
    query = JobQuery().narrow(queue=incident.queue, state=JobState.DEAD, group=incident.groups)
    return IncidentRow(incident, spark, str(query), record, has_workers)
