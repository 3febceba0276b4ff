"""Numbers, sizes, times and ids as an operator reads them. Templates format with these and nothing else."""

import re
from collections import Counter
from collections.abc import Sequence
from contextvars import ContextVar
from datetime import UTC, datetime, timedelta, tzinfo
from itertools import pairwise

from leaseforge.common.text import plural as plural
from leaseforge.features.leases.running import has_expired_lease
from leaseforge.model.jobs import Job
from leaseforge.model.states import ENDED, JobState
from leaseforge_console.formatting.payloads import visible
from leaseforge_console.web import edits
from leaseforge_control.incidents.model import IncidentRecord
from leaseforge_control.jobs.arguments import list_arguments
from leaseforge_control.masking import masked_tag

Label = tuple[tuple[str, str], ...]
"""Names and values that describe a job. A tag or an id has no value, and a plain payload has no name."""
TIME_ZONE: ContextVar[tzinfo] = ContextVar("time_zone", default=UTC)
"""The time zone of the user who sent the current request."""
_LONG_NAME = re.compile(r"[\w.:/]{18,}")
_NAME_PART = re.compile(r"[._:/](?=[^\W_])")
_SPANS = ((86_400, "d"), (3_600, "h"), (60, "min"))
_PRECISIONS = ((864_000, 86_400), (36_000, 3_600), (3_600, 600), (600, 60), (0, 10))
"""From each length in seconds, an estimate is rounded to a multiple of the second number."""
NOTHING = "\N{EN DASH}"
"""Shown for a missing value."""
STATE_LABELS: dict[str, str] = {
    JobState.READY: "waiting",
    JobState.RUNNING: "running",
    JobState.SCHEDULED: "scheduled",
    JobState.RETRYING: "retrying",
    JobState.DEAD: "dead",
    JobState.COMPLETED: "completed",
    JobState.CANCELLED: "cancelled",
    JobState.DELETED: "deleted",
}
_WAIT_LABELS = {"signal": "Waits for a signal", "approval": "Waits for approval", "children": "Waits for child jobs"}


def number(value: float) -> str:
    """12481 -> `12,481`; fractions keep one digit below 100."""
    if abs(value) < 100 and value != round(value):
        return f"{value:.1f}"
    return f"{round(value):,}"


def compact(value: int) -> str:
    """A count that must fit a tile: whole up to 99,999, then `1.36 M`."""
    if abs(value) < 100_000:
        return f"{value:,}"
    for limit, unit in ((1e9, "G"), (1e6, "M")):
        if abs(value) >= limit:
            return f"{value / limit:.2f} {unit}"
    return f"{value / 1e3:.0f} k"


def rate(value: float) -> str:
    """Jobs a second: two digits that mean something, `0.05`, `3.2`, `382`."""
    if value == 0:
        return "0"
    if value < 0.1:
        return f"{value:.2f}"
    return f"{value:.1f}" if value < 10 else f"{round(value):,}"


def percent(part: float) -> str:
    """A share of 0 to 1: `0%`, `0.3%`, `18%`; never 0 or 100 that is not."""
    value = part * 100
    if value in (0, 100):
        return f"{value:.0f}%"
    return f"{value:.0f}%" if 10 <= value < 99.5 else f"{min(max(value, 0.1), 99.9):.1f}%"


def to_percent(share: float) -> float:
    """Converts a share to a number of percent: 0.25 becomes 25."""
    return 100 * share


def size(count: int) -> str:
    """Bytes: `212 B`, `1.2 KiB`, `3.4 MiB`."""
    if count < 1024:
        return f"{count} B"
    amount, unit = count / 1024, "KiB"
    for larger in ("MiB", "GiB", "TiB"):
        if amount < 1024:
            break
        amount, unit = amount / 1024, larger
    return f"{amount:.1f} {unit}"


def duration(seconds: float) -> str:
    """A length of time in at most two units: `110 ms`, `1.2 s`, `38 s`, `4 min 12 s`, `3 d 4 h`."""
    seconds = max(seconds, 0.0)
    if seconds < 0.9995:
        return f"{round(seconds * 1000)} ms"
    if seconds < 9.95:
        return f"{seconds:.1f} s"
    whole = round(seconds)
    if whole < 60:
        return f"{whole} s"
    for position, (length, unit) in enumerate(_SPANS):
        if whole >= length:
            smaller, small_unit = (_SPANS[position + 1]) if position + 1 < len(_SPANS) else (1, "s")
            rest = whole % length // smaller
            return f"{whole // length} {unit} {rest} {small_unit}" if rest else f"{whole // length} {unit}"
    raise AssertionError  # the last unit is a minute and `whole` is at least one


def about(seconds: float) -> str:
    """An estimated length of time, less exact than `duration`: `120 ms`, `6 min 50 s`, `14 min`."""
    if seconds >= 59.5:
        precision = next(precision for start, precision in _PRECISIONS if seconds >= start)
        return duration(round(seconds / precision) * precision)
    length, unit = (1, "s") if seconds >= 0.995 else (0.001, "ms")
    return f"{float(f'{seconds / length:.2g}'):g} {unit}"


def relative(moment: datetime, now: datetime) -> str:
    """`12 s ago`, `in 4 min`, `3 h ago`; `now` within a second."""
    seconds = abs((now - moment).total_seconds())
    if seconds < 1:
        return "now"
    length, unit = next((each for each in _SPANS if round(seconds) >= each[0]), (1, "s"))
    text = f"{round(seconds / length):,} {unit}"
    return f"{text} ago" if moment < now else f"in {text}"


def from_ms(unix_ms: int) -> datetime:
    """Converts the times of accounts, sessions and tokens."""
    return datetime.fromtimestamp(unix_ms / 1000, UTC)


def local(moment: datetime) -> datetime:
    """Converts to the user's time zone."""
    return moment.astimezone(TIME_ZONE.get())


def exact(moment: datetime) -> str:
    """`2026-11-29 03:38:18.204 CET`."""
    at = local(moment)
    return f"{at:%Y-%m-%d %H:%M:%S}.{at.microsecond // 1000:03d} {at:%Z}"


def clock(moment: datetime, precision: str = "minutes") -> str:
    """`03:38`. With "seconds" `03:38:18`, with "milliseconds" `03:38:18.204`."""
    return local(moment).time().isoformat(precision)


def day(moment: datetime, now: datetime) -> str:
    """`3 Sep`, or `3 Sep 2025` in another year."""
    at = local(moment)
    return f"{at.day} {at:%b}" + ("" if at.year == local(now).year else f" {at.year}")


def when(moment: datetime, now: datetime, precision: str = "minutes") -> str:
    """`03:38` today, otherwise `3 Sep, 03:38`."""
    is_today = local(moment).date() == local(now).date()
    return clock(moment, precision) if is_today else f"{day(moment, now)}, {clock(moment, precision)}"


def time_zone() -> str:
    """`Europe/Berlin`."""
    return str(TIME_ZONE.get())


def time_input(moment: datetime, later_s: float = 0) -> str:
    """`2026-11-29T03:38`, the value of a field for date and time."""
    return f"{local(moment + timedelta(seconds=later_s)):%Y-%m-%dT%H:%M}"


def iso(moment: datetime) -> str:
    """RFC 3339 in UTC with milliseconds, for a `datetime` attribute."""
    return f"{moment.astimezone(UTC).isoformat(timespec='milliseconds').removesuffix('+00:00')}Z"


def short(identifier: str) -> str:
    """The head of an id, enough to tell jobs of one page apart; the whole stands in its title."""
    return identifier if len(identifier) <= 12 else f"{identifier[:8]}…"


def split_names(text: str) -> list[str]:
    """Splits a text where its long names may wrap: after a dot, an underscore, a colon or a slash."""
    if not _LONG_NAME.search(text):
        return [text]
    cuts = [cut.end() for name in _LONG_NAME.finditer(text) for cut in _NAME_PART.finditer(text, *name.span())]
    return [text[start:end] for start, end in pairwise([0, *cuts, len(text)])]


def took(job: Job, now: datetime) -> str:
    """The run time of a running or ended job, with all its parts. With steps, the time since its creation."""
    start, end = job.started_at, now if job.state is JobState.RUNNING else job.finished_at
    if not start or not end or end < start:
        return ""
    if job.has_steps and job.created_at:
        return duration((end - job.created_at).total_seconds())
    # A job that ended between two parts has no attempt beyond them.
    is_between_parts = job.parts and job.state is JobState.CANCELLED and not job.failures
    return duration(job.parts_seconds + (0 if is_between_parts else (end - start).total_seconds()))


def job_event(job: Job) -> tuple[str, datetime | None]:
    """The event that a job's row names, and its time."""
    if job.deletion:
        return "Deleted", job.deletion.at
    if job.state in ENDED:
        return "Finished", job.finished_at
    return ("Started", job.started_at) if job.state is JobState.RUNNING else ("Created", job.created_at)


def attempt_label(job: Job) -> str:
    """`attempt 2`, `part 92`, `part 92, attempt 2` for a running job. Empty in the first attempt of a plain job."""
    # `attempts` counts claims, and each part and each wait adds one.
    attempt = job.failures + job.recoveries + 1 if job.parts or job.has_steps else job.attempts
    labels = (f"part {job.parts + 1:,}" if job.parts else "", f"attempt {attempt:,}" if attempt > 1 else "")
    return ", ".join(filter(None, labels))


def search_fields(job: Job) -> Label:
    """The names and values of a job's search fields."""
    return tuple(field.partition(":")[::2] for field in map(masked_tag, job.search))


def job_label(job: Job) -> Label:
    """Tells jobs of one type apart: by their search fields, or else by their tags and their arguments or id."""
    if job.search:
        return search_fields(job)[:3]
    return (*((masked_tag(tag), "") for tag in job.tags[:2]), *(list_arguments(job) or [(short(job.id), "")]))


def job_labels(jobs: Sequence[Job]) -> list[Label]:
    """The label of each row of a list. Rows that would look the same also get the start of their id."""
    rows = [(job, job_label(job)) for job in jobs]
    counts = Counter((job.type, label) for job, label in rows)
    return [(*label, (short(job.id), "")) if counts[job.type, label] > 1 else label for job, label in rows]


def label_text(label: Label) -> str:
    """`customer 7003 · lang de`."""
    return " · ".join(" ".join(filter(None, pair)) for pair in label)


def job_summary(job: Job) -> str:
    """The label of a job as plain text."""
    return label_text(job_label(job))


def incident_unit(unit: str) -> str:
    """`jobs failed` -> `dead jobs`. The API keeps the first form."""
    return {"job failed": "dead job", "jobs failed": "dead jobs"}.get(unit, unit)


def mute_id(record: IncidentRecord) -> str:
    """The field `seen` of a form that mutes or unmutes an incident."""
    return edits.identify(record.muted_until, record.muted_until_count, record.known_by)


def worker_name(worker_id: str) -> str:
    """`host:pid` for an id that a worker has generated, as on the page of that worker."""
    return re.sub(r"-(\d+)-[0-9a-f]{10}$", r":\1", worker_id)


def state_label(state: str) -> str:
    """`ready` -> `waiting`. Other names stay as they are."""
    return STATE_LABELS.get(state, state)


def wait_label(waits_for: str | None, deadline: datetime | None, now: datetime) -> str:
    """`Sleeps until 03:38`, `Waits for approval`. Empty unless the job waits at a step."""
    if waits_for == "sleep" and deadline:
        return f"Sleeps until {when(deadline, now)}"
    return _WAIT_LABELS.get(waits_for or "", "")


def wait_status(job: Job, now: datetime) -> str:
    """Like `wait_label`, but also for keys, batches and expired leases. Pages show it instead of the state."""
    if has_expired_lease(job, now):
        return "Lease expired"
    if job.state is not JobState.SCHEDULED or not job.waits_for:
        return ""
    return wait_label(job.waits_for, job.due_at, now) or f"Waits for its {job.waits_for}"


FILTERS = {
    filter_.__name__: filter_
    for filter_ in (
        number,
        compact,
        rate,
        percent,
        to_percent,
        size,
        duration,
        relative,
        from_ms,
        exact,
        clock,
        day,
        when,
        time_input,
        iso,
        about,
        mute_id,
        worker_name,
        short,
        split_names,
        took,
        attempt_label,
        search_fields,
        job_event,
        job_label,
        job_labels,
        label_text,
        job_summary,
        incident_unit,
        plural,
        state_label,
        wait_label,
        wait_status,
        has_expired_lease,
        visible,
    )
}
