"""Counts the effects in the ledger and measures the waits and the busy slots."""

import math
from bisect import bisect
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import chain, pairwise

from e2e.bad_day.ledger import JobName, Note
from e2e.bad_day.tasks import KEY_LIMIT, MAX_RETRY_DELAY_S, SCHEDULE_EVERY_S, SLEEP_S

TURN_S = 2
"""Allowed for a free slot and a round of the keys, on a busy machine."""
RECOVERY_S = 14
"""The manual's time until the jobs of a killed worker return."""
OWN_DELAYS_S = {"workflow": SLEEP_S} | dict.fromkeys(["charge", "checkout", "payout"], MAX_RETRY_DELAY_S)
LIMITS = {"limited": KEY_LIMIT, "flood": KEY_LIMIT, "ordered": 1, "payout": 1}


@dataclass
class Timeline:
    """All processes are new from `upgraded_at` to `rollback_at`. `kills` has the time for each killed process id."""

    upgraded_at: float = 0
    rollback_at: float = 0
    kills: dict[int, float] = field(default_factory=dict)

    def is_new(self, at: float) -> bool:
        return self.upgraded_at <= at <= self.rollback_at

    def meets_kill(self, start: float, end: float) -> bool:
        return any(start < at + RECOVERY_S and at < end for at in self.kills.values())


def count_faults(notes: list[Note], timeline: Timeline) -> dict[str, int]:
    """Prints the totals. Returns the counts that must be zero."""
    enqueued = {note.job for note in notes if note.what == "enqueued"}
    effects = [note for note in notes if note.what == "effect"]
    latest: dict[JobName, Note] = {}
    repeated = []
    for effect in effects:
        if effect.job in latest:
            repeated.append(latest[effect.job])
        latest[effect.job] = effect
    refused = [note for note in notes if note.what == "refused"]
    totals = Counter(note.what.partition(" ")[0] for note in notes)
    print(f"{len(enqueued):,} jobs enqueued, {len(refused):,} refused; {totals['start']:,} attempts")
    print(f"{len(effects):,} effects, {len(repeated)} repeated; {totals['step']:,} steps")
    print(f"{sum(LIMITS.get(job.kind) == 1 for job in enqueued):,} ordered jobs")
    return {
        "lost jobs": len(enqueued - latest.keys()),
        "effects repeated without a kill": sum(note.pid not in timeline.kills for note in repeated),
        "stored steps that ran again": count_repeated_steps(notes),
        "starts out of order or over a key's limit": count_key_faults(notes, timeline),
        "enqueues that the new release refused": sum(timeline.is_new(note.at) for note in refused),
        "runs that a schedule missed on the new release": count_missed_runs(effects, timeline),
        "waits that the manual does not explain": report_waits(notes, timeline),
    }


def count_repeated_steps(notes: list[Note]) -> int:
    stored, repeats = set(), 0
    for note in notes:
        what, _, step = note.what.partition(" ")
        if what == "stored":
            stored.add((note.job, step))
        repeats += what == "step" and (note.job, step) in stored
    return repeats


def count_key_faults(notes: list[Note], timeline: Timeline) -> int:
    running, newest, faults = defaultdict(set), Counter(), 0
    for note in notes:
        kind, queue, key, number = note.job
        if kind in LIMITS and note.what == "end":
            running[queue, key].discard((note.pid, number))
        elif kind in LIMITS and note.what == "start":
            alive = {(pid, job) for pid, job in running[queue, key] if timeline.kills.get(pid, note.at) >= note.at}
            running[queue, key] = alive | {(note.pid, number)}
            faults += len(alive) >= LIMITS[kind] or (LIMITS[kind] == 1 and number < newest[queue, key])
            newest[queue, key] = max(newest[queue, key], number)
    return faults


def count_missed_runs(effects: list[Note], timeline: Timeline) -> int:
    """A run that a killed worker has claimed makes its schedule skip the next ones."""
    previous, missed = {}, 0
    for run in (note.job for note in effects if note.job.kind == "schedule"):
        due, before = run.number / 1e9, previous.get(run.queue, 0)
        if timeline.is_new(before) and timeline.is_new(due) and not timeline.meets_kill(before, due):
            missed += round((due - before) / SCHEDULE_EVERY_S) - 1
        previous[run.queue] = due
    return missed


def find_waits(notes: list[Note]) -> Iterator[tuple[JobName, float, float]]:
    """Yields the times from each job's enqueue to its first start."""
    started = set()
    for note in notes:
        if note.what == "start" and note.job not in started:
            started.add(note.job)
            yield note.job, note.job.number / 1e9, note.at


def find_stalls(notes: list[Note]) -> Iterator[tuple[JobName, float, float]]:
    """Yields the times in which a key had unfinished jobs and made no progress. Jobs without a key count as one key.

    A dead job counts as unfinished. So until "Retry all", a producer that falls behind also shows as a stall.
    """
    unfinished, progress_at = defaultdict(set), {}
    for note in notes:
        job, key = note.job, (note.job.queue, note.job.key)
        if note.what == "enqueued":
            if not unfinished[key]:
                progress_at[key] = note.at
            unfinished[key].add(job)
            continue
        if note.what == "start" and unfinished[key]:
            yield job, progress_at[key], note.at
        elif note.what == "effect":
            unfinished[key].discard(job)
        progress_at[key] = note.at


def find_overtaken(waits: list[tuple[JobName, float, float]]) -> Iterator[tuple[JobName, float, float]]:
    """Yields the times in which a job still waited for its first start, although a newer job of its key had started."""
    newest_starts = defaultdict(list)
    for job, enqueued_at, started_at in waits:
        starts = newest_starts[job.queue, job.key]
        if starts and enqueued_at < starts[-1][0]:
            yield job, starts[bisect(starts, (enqueued_at, math.inf))][1], started_at
        else:
            starts.append((enqueued_at, started_at))


def report_waits(notes: list[Note], timeline: Timeline) -> int:
    """Prints the longest waits of each kind of job. Returns the number of stalls that are too long.

    The manual explains a wait if the job's key gets its turns, and the jobs of that key start in their order.
    """
    longest: dict[tuple[str, str], Counter] = defaultdict(Counter)

    def record(job: JobName, column: str, seconds: float) -> None:
        row = longest[job.kind, job.queue]
        row[column] = max(row[column], seconds)

    waits = list(find_waits(notes))
    for job, start, end in waits:
        if not timeline.is_new(start):
            record(job, "old", end - start)
        elif not timeline.meets_kill(start, end):
            record(job, "wait", min(end, timeline.rollback_at) - start)
    too_long = 0
    for job, start, end in chain(find_stalls(notes), find_overtaken(waits)):
        start, end = max(start, timeline.upgraded_at), min(end, timeline.rollback_at)
        meets_kill = timeline.meets_kill(start, end)
        record(job, "kill" if meets_kill else "stall", end - start)
        allowed_s = TURN_S + OWN_DELAYS_S.get(job.kind, 0) + meets_kill * RECOVERY_S
        if end - start > allowed_s:
            print(f"{job} stalled for {end - start:.1f} s until {end:.1f}")
            too_long += 1

    print("\n| longest, s | wait before or after | wait on the new release | stall | stall at a kill |")
    print("|---|---|---|---|---|")
    for (kind, queue), row in sorted(longest.items()):
        cells = " | ".join(f"{row[column]:.2f}" for column in ("old", "wait", "stall", "kill"))
        print(f"| {kind} in {queue} | {cells} |")
    return too_long


def report_busy_slots(notes: list[Note], events: list[tuple[float, str]], slots: int) -> None:
    """Prints the share of the slots in which a task ran, from each event to the next."""
    started, attempts = {}, []
    for note in notes:
        if note.what == "start":
            started[note.pid, note.job] = note.at
        elif note.what == "end":
            attempts.append((started[note.pid, note.job], note.at))
    print("\n| after | busy slots |\n|---|---|")
    for (since, event), (until, _) in pairwise(events):
        busy_s = sum(max(0, min(end, until) - max(start, since)) for start, end in attempts)
        print(f"| {event} | {busy_s / (until - since) / slots:.1%} |")
