"""View models of the schedule list and of one schedule."""

import uuid
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from urllib.parse import quote

from leaseforge.features.schedules.model import ScheduleInfo, SchedulePage, UnreadableSchedule
from leaseforge.model.job_request import to_ms
from leaseforge.model.states import JobState
from leaseforge_console.formatting import charts
from leaseforge_console.formatting.filters import local
from leaseforge_console.formatting.tables import Pager, offset_pager
from leaseforge_console.web import edits, pauses
from leaseforge_control.diagnosis import advise_on_worker, find_former_worker
from leaseforge_control.live.snapshot import Snapshot
from leaseforge_control.masking import shown
from leaseforge_control.schedules import next_runs

PAGE_SIZE = 25
OVERLAP = {"skip": "Skip this run", "queue": "Wait for it", "allow": "Run both", "replace": "Cancel it and run"}
MISSED = {"run_once": "Run once", "skip": "Skip them"}
_SPARK_RUNS = 20
_MAX_RUNS_A_DAY = 24
_MARK_SPACING_PX = 10
_MAX_STACK = 4
UNREADABLE = "unreadable"


@dataclass(frozen=True, slots=True)
class ScheduleView:
    """A schedule as a row or a page. `has_workers` says whether workers run its queue."""

    info: ScheduleInfo
    has_workers: bool = False
    worker_advice: str = ""
    """Advice for a late schedule."""

    @property
    def is_orphaned(self) -> bool:
        """True if it is late although its queue has workers, because their code does not declare it."""
        return bool(self.info.late_by and self.info.declared_at and self.has_workers)

    @property
    def precision(self) -> str:
        """The precision that shows two runs as different times."""
        return "seconds" if to_ms(self.info.when.every or 0) % 60_000 else "minutes"

    @property
    def base_path(self) -> str:
        """The path without the queue."""
        return _base_path(self.info.name)

    def path(self, action: str = "") -> str:
        """The path of its page, or of an action such as `/pause`."""
        return f"{self.base_path}{action}?queue={quote(self.info.queue)}"

    @property
    def action_id(self) -> str:
        """Changes with each run, so that a form that is submitted twice acts once."""
        return uuid.uuid5(uuid.NAMESPACE_OID, self.info.runs[0].id if self.info.runs else self.info.rev).hex

    @property
    def pause_id(self) -> str:
        """The field `seen` of a form that pauses or resumes it."""
        return pauses.identify(pauses.find_schedule_pause(self.info))

    @property
    def next_run_id(self) -> str:
        """The field `seen` of the form that skips its next run."""
        return edits.identify(self.info.next_run_at)

    @property
    def definition_id(self) -> str:
        """The field `seen` of the form that deletes it. Runs and pauses do not change it."""
        return edits.identify(self.info.job.type, self.info.when, self.payload)

    @property
    def upcoming(self) -> list[datetime]:
        """The next five due times."""
        return next_runs(self.info)

    @property
    def policies(self) -> list[tuple[str, str]]:
        """The overlap and missed policies with their labels."""
        return [("Unfinished job", OVERLAP[self.info.when.overlap]), ("Missed runs", MISSED[self.info.when.missed])]

    @property
    def payload(self) -> str:
        """The payload with secrets masked."""
        payload = shown(self.info.job.payload, self.info.job.content_type)
        return payload.json.decode() if payload.json else "Binary payload"

    @property
    def spark(self) -> charts.Drawing:
        """The durations of the last runs. Failed and missed runs are red and have full height."""
        runs = self.info.runs[:_SPARK_RUNS][::-1]
        top = max((run.duration or 0 for run in runs), default=0) or 1
        failed = [index for index, run in enumerate(runs) if run.state is JobState.DEAD or run.outcome == "missed"]
        values = [top if index in failed else run.duration for index, run in enumerate(runs)]
        return charts.spark_bars(values + [None] * (_SPARK_RUNS - len(runs)), failed=failed)


@dataclass(frozen=True, slots=True)
class ScheduleDialog:
    """A dialog with its values as typed. Without `schedule` it pauses all.

    `error` belongs to the field `until`. `question` is set if someone else has changed the schedule.
    """

    schedule: ScheduleView | None
    seen: str = ""
    until: str = ""
    reason: str = ""
    error: str = ""
    question: str = ""


@dataclass(frozen=True, slots=True)
class DeleteDialog:
    """The deletion of a schedule, which may be unreadable. `question` is set if someone else has changed it."""

    name: str
    queue: str
    seen: str = UNREADABLE
    reason: str = ""
    question: str = ""

    @property
    def path(self) -> str:
        """The path of the dialog and of its form."""
        return f"{_base_path(self.name)}/delete?queue={quote(self.queue)}"

    @property
    def back(self) -> str:
        """The address of Cancel. An unreadable schedule has no page."""
        return "/schedules" if self.seen == UNREADABLE else f"{_base_path(self.name)}?queue={quote(self.queue)}"


@dataclass(frozen=True, slots=True)
class ResumeAllDialog:
    """The schedules that are paused until a time. `question` is set if they have changed since the first dialog."""

    paused: Sequence[ScheduleInfo]
    reason: str = ""
    question: str = ""

    @property
    def seen(self) -> str:
        """Identifies the schedules and their pauses."""
        return edits.identify(sorted((info.queue, info.name, ScheduleView(info).pause_id) for info in self.paused))


@dataclass(frozen=True, slots=True)
class ScheduleList:
    """One page of schedules. A mark is a run of today: its style, percent of the day, and place in its stack."""

    rows: Sequence[ScheduleView]
    unreadable: Sequence[tuple[UnreadableSchedule, DeleteDialog]]
    pager: Pager
    queue: str
    queues: Sequence[str]
    runs_today: int
    marks: Sequence[tuple[str, float, int]]
    now_percent: float


def schedule_view(snapshot: Snapshot, info: ScheduleInfo) -> ScheduleView:
    """Joins a schedule with the workers of its queue."""
    if snapshot.workers_of(info.queue):
        return ScheduleView(info, True, f"No worker of {info.queue} has started this run.")
    former = find_former_worker(info.queue, snapshot.workers) if info.late_by else None
    return ScheduleView(info, False, f"No worker runs {info.queue}. {advise_on_worker(former)}")


def schedule_list(snapshot: Snapshot, page: SchedulePage, queue: str, offset: int) -> ScheduleList:
    """Builds the list page."""
    runs = [run for info in page.schedules for run in _runs_today(info)]
    stacks = Counter[float]()
    marks = []
    for style, at in sorted(runs, key=lambda run: run[0] != "failed"):
        percent = _percent_of_day(at.replace(minute=at.minute // 15 * 15))
        if (level := stacks[percent]) < _MAX_STACK:
            marks.append((style, percent, level * _MARK_SPACING_PX))
            stacks[percent] += 1
    path = f"/schedules?queue={quote(queue)}" if queue else "/schedules"
    return ScheduleList(
        rows=[schedule_view(snapshot, info) for info in page.schedules],
        unreadable=[(each, DeleteDialog(each.name, each.queue)) for each in page.unreadable],
        pager=offset_pager(path, offset, PAGE_SIZE, page.total, "schedule"),
        queue=queue,
        queues=[info.name for info in snapshot.queues],
        runs_today=len(runs),
        marks=marks,
        now_percent=_percent_of_day(snapshot.now),
    )


def _runs_today(info: ScheduleInfo) -> list[tuple[str, datetime]]:
    """Returns style and time of today's runs, or nothing for a schedule that runs more than hourly."""
    due = info.when.next_runs(_MAX_RUNS_A_DAY + 2, after=info.as_of, name=info.name)
    if not due or (due[-1] - due[0]).days < 1:
        return []
    styles = {JobState.COMPLETED: "completed", JobState.DEAD: "failed", JobState.CANCELLED: "waited"}
    runs = [(styles.get(run.state, "running"), run.due_at) for run in info.runs if run.state]
    runs += [("failed", run.due_at) for run in info.runs if run.outcome == "missed"]
    if info.next_run_at:
        runs.append(("failed" if info.late_by else "ahead", info.next_run_at))
        skipped = {run.due_at for run in info.runs if run.outcome == "skipped"}
        runs += [("ahead", at) for at in due if at > info.next_run_at and at not in skipped]
    return [(style, at) for style, at in runs if local(at).date() == local(info.as_of).date()]


def _base_path(name: str) -> str:
    return f"/schedules/{quote(name, safe='')}"


def _percent_of_day(at: datetime) -> float:
    time = local(at)
    return round(100 * (time.hour + time.minute / 60) / 24, 1)
