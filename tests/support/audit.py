"""Everything a queue's keys hold, read with a raw client, and the rules that must hold for it at every quiet moment."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, fields
from typing import Any

from leaseforge.model.states import JobState

STATES = tuple(str(state) for state in JobState)
TERMINAL = frozenset({"completed", "dead", "cancelled", "deleted"})
PARTS = ("in", "out", "log", "history", "corrupt", "steps", "stream")
"""What may stand behind a job's record key."""
SEQUENCE_DIGITS = 16
MEMORY_CHECKS = ("room_seen_at", "no_room", "passed_kept", "passed_child")
"""Fields of `meta` that only save Redis the work of checking its memory again."""


@dataclass(frozen=True, slots=True)
class Snapshot:
    """A queue as its keys say it is. Sets are {member: score}; `parts` are a job's further keys as serialised values.

    `others` holds what is neither of a job nor one of the queue's own keys (claims, idempotency keys); the statistics,
    which every call may write, are left out.
    """

    records: Mapping[str, Mapping[str, str]]
    parts: Mapping[str, bytes]
    sets: Mapping[str, Mapping[str, float]]
    meta: Mapping[str, str]
    counts: Mapping[str, int]
    wake: int
    others: Mapping[str, bytes]

    @property
    def undeleted(self) -> dict[str, Mapping[str, str]]:
        """The records of all jobs that are not deleted."""
        return {job_id: record for job_id, record in self.records.items() if record.get("state") != "deleted"}

    def job_ids(self, state: str) -> list[str]:
        """The ids in a state's set, in the set's order."""
        return [_job_id(state, member) for member in self.sets[state]]

    def places(self, job_id: str) -> list[str]:
        """The states whose sets hold the job."""
        return self.places_by_id().get(job_id, [])

    def places_by_id(self) -> dict[str, list[str]]:
        """The states whose sets hold a job, for every job that any set holds."""
        places: dict[str, list[str]] = {}
        for state in STATES:
            for job_id in self.job_ids(state):
                places.setdefault(job_id, []).append(state)
        return places


def snapshot(client: Any, queue: str) -> Snapshot:
    """Reads all keys of a queue. The client is a plain redis.Redis; nothing may run meanwhile."""
    prefix = f"lf:{{{queue}}}:"
    keys = [key for key in client.scan_iter("*", count=1000) if key.startswith(prefix.encode())]
    names = [key.decode(errors="backslashreplace").removeprefix(prefix) for key in keys]
    records: dict[str, dict[str, str]] = {}
    parts: dict[str, bytes] = {}
    others: dict[str, bytes] = {}
    pipeline = client.pipeline(transaction=False)
    for key in keys:
        pipeline.type(key)
    kinds = pipeline.execute()
    for name, key, kind in zip(names, keys, kinds, strict=True):
        # DUMP of a large hash changes its order while Redis rehashes it.
        if kind == b"hash" and (_is_record(name) or not name.startswith("job:") or name.endswith(":steps")):
            pipeline.hgetall(key)
        else:
            pipeline.dump(key)
    for name, kind, value in zip(names, kinds, pipeline.execute(), strict=True):
        if _is_record(name) and kind == b"hash":
            records[name.removeprefix("job:")] = _text(value)
        elif name.startswith("job:"):
            parts[name.removeprefix("job:")] = repr(sorted(value.items())).encode() if type(value) is dict else value
        elif name not in (*STATES, "meta", "counts", "wake") and not name.startswith("stats:"):
            others[name] = repr(sorted(value.items())).encode() if kind == b"hash" else value
    for state in STATES:
        pipeline.zrange(prefix + state, 0, -1, withscores=True)
    *members, meta, counts, wake = (
        pipeline.hgetall(prefix + "meta").hgetall(prefix + "counts").llen(prefix + "wake").execute()
    )
    return Snapshot(
        records=records,
        parts=parts,
        sets=dict(zip(STATES, map(_members, members), strict=True)),
        meta={name: value for name, value in _text(meta).items() if name not in MEMORY_CHECKS},
        counts={name: int(value) for name, value in _text(counts).items()},
        wake=wake,
        others=others,
    )


def differences(before: Snapshot, after: Snapshot, *, counts: bool = False) -> list[str]:
    """What changed between two snapshots, in words; the totals only if asked for."""
    found = []
    for field in fields(Snapshot):
        old, new = getattr(before, field.name), getattr(after, field.name)
        if old == new or (field.name == "counts" and not counts):
            continue
        if isinstance(old, Mapping):
            names = sorted({*old, *new}, key=str)
            found += [
                f"{field.name}[{name}]: {old.get(name)!r} -> {new.get(name)!r}"
                for name in names
                if old.get(name) != new.get(name)
            ]
        else:
            found.append(f"{field.name}: {old!r} -> {new!r}")
    return found


def audit(client: Any, queue: str, *, foreign: int = 0) -> Snapshot:
    """Fails with every broken rule of a quiet queue. `foreign`: planted entries that became jobs nobody enqueued."""
    seen = snapshot(client, queue)
    broken = problems(seen, foreign=foreign)
    assert not broken, f"queue {queue}:\n" + "\n".join(broken)
    return seen


def problems(seen: Snapshot, *, foreign: int = 0) -> list[str]:
    """The broken rules: one place a job, equal to its state; nothing without an owner; counters that add up."""
    places = seen.places_by_id()
    return [
        *(
            problem
            for job_id, record in seen.records.items()
            for problem in _record_problems(seen, job_id, record, places.get(job_id, []))
        ),
        *(
            f"{state} holds {member!r}, which has no record"
            for state in STATES
            for member in seen.sets[state]
            if _job_id(state, member) not in seen.records
        ),
        *_orphans(seen),
        *_counter_problems(seen, foreign),
    ]


def _record_problems(seen: Snapshot, job_id: str, record: Mapping[str, str], places: list[str]) -> list[str]:
    found = []
    state = record.get("state", "")
    is_kept_after_trim = state == "completed" and "keep_until" in record and not places
    if places != [state] and not is_kept_after_trim:
        found.append(f"{job_id} is {state!r} and stands in {places}")
    if state == "ready":
        entry = f"{_number(record.get('seq')):0{SEQUENCE_DIGITS}d}{job_id}"
        score = seen.sets["ready"].get(entry)
        if score is None:
            found.append(f"{job_id} has sequence {record.get('seq')} but no entry {entry}")
        elif score != -_number(record.get("priority")):
            found.append(f"{job_id} has priority {record.get('priority')} and score {score}")
        if "ready_at" not in record:
            found.append(f"{job_id} is ready since never")
    if state == "running" and "." not in record.get("token", ""):
        found.append(f"{job_id} runs without a token")
    if state != "running" and "cancel_requested" in record:
        found.append(f"{job_id} is {state} and still asked to stop")
    if (state == "deleted") != ("was" in record):
        found.append(f"{job_id} is {state}, its state before a deletion is {record.get('was')}")
    state = record.get("was", state)
    if (state in TERMINAL) != ("finished_at" in record):
        found.append(f"{job_id} is {state}, finished_at is {record.get('finished_at')}")
    if (state == "dead") != ("reason" in record) and (state, record.get("reason")) != ("cancelled", "expired"):
        found.append(f"{job_id} is {state}, its reason is {record.get('reason')}")
    payloads = ("payload" in record) + (f"{job_id}:in" in seen.parts)
    if state != "dead" and not payloads:
        found.append(f"{job_id} is {state} without a payload")
    if payloads > 1:
        found.append(f"{job_id} has two payloads")
    if not record.get("rev", "").isdecimal():
        found.append(f"{job_id} has rev {record.get('rev')}")
    return found


def _orphans(seen: Snapshot) -> list[str]:
    found = []
    for name in seen.parts:
        owner, _, part = name.rpartition(":")
        if part not in PARTS or owner not in seen.records:
            found.append(f"job:{name} belongs to no record")
    if "guard" in seen.others:
        found.append("the guard exists")
    return found


def _counter_problems(seen: Snapshot, foreign: int) -> list[str]:
    found = [f"counter {name} is {value}" for name, value in seen.counts.items() if value < 0]
    held = sum(len(seen.sets[state]) for state in STATES if state != "deleted")
    gone = sum(seen.counts.get(name, 0) for name in ("deleted", "purged", "trimmed", "moved")) - seen.counts.get(
        "restored", 0
    )
    if seen.counts.get("enqueued", 0) + foreign != held + gone:
        found.append(f"enqueued {seen.counts.get('enqueued', 0)} (+{foreign} foreign), held {held}, gone {gone}")
    sequence = _number(seen.meta.get("seq"))
    fence = _number(seen.meta.get("fence"))
    for job_id, record in seen.records.items():
        if _number(record.get("seq")) > sequence:
            found.append(f"{job_id} has sequence {record['seq']}, the queue only {sequence}")
        token = record.get("token", "") or record.get("settled", "")
        if token and int(token.partition(".")[0]) > fence:
            found.append(f"{job_id} has token {token}, the queue's last fence is {fence}")
    if seen.wake > 1:
        found.append(f"{seen.wake} wake tokens")
    return found


def _number(text: str | None) -> int:
    """A number as the scripts read it: damaged text counts as 0."""
    try:
        number = int(text or 0)
    except ValueError:
        return 0
    return number if abs(number) < 2**53 else 0


def _is_record(name: str) -> bool:
    return name.startswith("job:") and name.count(":") == 1


def _members(pairs: Any) -> dict[str, float]:
    return {member.decode(errors="backslashreplace"): score for member, score in pairs}


def _job_id(state: str, member: str) -> str:
    return member[SEQUENCE_DIGITS:] if state == "ready" else member


def _text(raw: Mapping[bytes, bytes]) -> dict[str, str]:
    return {
        name.decode(errors="backslashreplace"): value.decode(errors="backslashreplace") for name, value in raw.items()
    }


def audit_all(client: Any, queue: str, *, foreign: int = 0) -> Snapshot:
    """The audit of a quiet queue, and that every reference between its keys holds both ways."""
    seen = audit(client, queue, foreign=foreign)
    broken = reference_problems(client, queue, seen)
    assert not broken, f"queue {queue}:\n" + "\n".join(broken)
    return seen


def reference_problems(client: Any, queue: str, seen: Snapshot) -> list[str]:
    """The references between keys of a quiet queue that do not hold."""
    found = _References(client, f"lf:{{{queue}}}:")
    return [
        *_key_problems(client, queue, seen),
        *_line_problems(client, queue, seen),
        *_unique_problems(found, seen),
        *_group_problems(found, seen),
        *_statistics_problems(found, seen),
    ]


class _References:
    """Unique keys with their holders, dead groups with their members, totals out of the buckets: two round trips."""

    def __init__(self, client: Any, prefix: str) -> None:
        names = [
            key.decode(errors="replace").removeprefix(prefix) for key in client.scan_iter(f"{prefix}*", count=1000)
        ]
        self.holders = {name[7:]: "" for name in names if name.startswith("unique:")}
        self.members: dict[str, set[str]] = {name[12:]: set() for name in names if name.startswith("index:error:")}
        buckets = [name for name in names if name.startswith("stats:10:")]
        pipeline = client.pipeline(transaction=False)
        pipeline.hkeys(f"{prefix}errors")
        for name in self.holders:
            pipeline.get(f"{prefix}unique:{name}")
        for name in self.members:
            pipeline.zrange(f"{prefix}index:error:{name}", 0, -1)
        for name in buckets:
            pipeline.hgetall(prefix + name)
        titles, *rest = pipeline.execute()
        self.titles = {title.decode() for title in titles}
        for name in self.holders:
            self.holders[name] = rest.pop(0).decode()
        for name in self.members:
            self.members[name] = {member.decode() for member in rest.pop(0)}
        self.sums: dict[str, int] = {}
        for bucket in rest:
            for field, value in bucket.items():
                if b":" not in field:
                    self.sums[field.decode()] = self.sums.get(field.decode(), 0) + int(value)


def _key_problems(client: Any, queue: str, seen: Snapshot) -> Iterator[str]:
    """Only running jobs and started runs of a schedule have slots, and exactly the held jobs are listed and counted."""
    expected: dict[str, set[str]] = {
        name: set() for name in seen.others if name.startswith(("slots:", "held:")) and "\n" not in name
    }
    for job_id, record in seen.undeleted.items():
        if record.get("waits") == "key":
            expected.setdefault(f"held:{record['key']}", set()).add(record["seq"].zfill(SEQUENCE_DIGITS) + job_id)
        is_queued_run = record.get("key") == f"schedule:{record.get('schedule')}" and "attempts" in record
        slots = f"slots:{record.get('key')}"
        if "key" in record and record["state"] == "running":
            expected.setdefault(slots, set()).add(job_id)
        elif is_queued_run and record["state"] not in TERMINAL and client.sismember(f"lf:{{{queue}}}:{slots}", job_id):
            expected[slots].add(job_id)
    for name, members in expected.items():
        key = f"lf:{{{queue}}}:{name}"
        found = client.zrange(key, 0, -1) if name.startswith("held:") else client.smembers(key)
        if {member.decode() for member in found} != members:
            yield f"{name} holds {found}, not {members}"
    held = sum(len(members) for name, members in expected.items() if name.startswith("held:"))
    if held != _number(seen.meta.get("held")):
        yield f"{held} jobs are held, {seen.meta.get('held')} are counted"


def _line_problems(client: Any, queue: str, seen: Snapshot) -> Iterator[str]:
    """A line has the unfinished ordered jobs of its key, but may lack expired ones. A blocked line has held jobs."""
    lines: dict[str, set[str]] = {name: set() for name in seen.others if name.endswith("\norder")}
    for job_id, record in seen.records.items():
        if "order" in record and record["state"] not in TERMINAL:
            lines.setdefault(f"slots:{record['key']}\norder", set()).add(job_id)
    for name, members in lines.items():
        found = {member.decode() for member in client.zrange(f"lf:{{{queue}}}:{name}", 0, -1)}
        if found - members or any("expires_at" not in seen.records[job_id] for job_id in members - found):
            yield f"{name!r} holds {found}, not {members}"
    if "slots:\nblocked" in seen.others:
        for key in client.zrange(f"lf:{{{queue}}}:slots:\nblocked", 0, -1):
            if f"held:{key.decode()}" not in seen.others:
                yield f"the line of {key} counts as blocked, but has no held jobs"


def _unique_problems(found: _References, seen: Snapshot) -> Iterator[str]:
    """A live job holds its unique key, and nothing else holds one."""
    for unique_key, holder in found.holders.items():
        record = seen.records.get(holder, {})
        if record.get("unique_key") != unique_key or record.get("state") in TERMINAL:
            yield f"unique key {unique_key} is held by {holder}, which is {record.get('state', 'gone')}"
    debounced = {record["unique_key"] for record in seen.records.values() if "debounce_until" in record}
    for job_id, record in seen.records.items():
        unique_key = record.get("unique_key")
        if unique_key in debounced or (unique_key and "expires_at" in record and unique_key in found.holders):
            continue  # a new job takes the key over from one that has expired, or that it cannot change
        if "cancel_requested" in record:
            continue
        if unique_key and record.get("state") not in TERMINAL and found.holders.get(unique_key) != job_id:
            yield f"{job_id} is {record.get('state')} and does not hold its unique key {unique_key}"


def _group_problems(found: _References, seen: Snapshot) -> Iterator[str]:
    """Dead jobs stand in the group their record names, only they, and each such group is listed."""
    if not found.titles >= found.members.keys():
        yield f"groups with a title: {sorted(found.titles)}, with members: {sorted(found.members)}"
    dead: dict[str, set[str]] = {}
    for job_id, record in seen.records.items():
        if record.get("state") == "dead":
            dead.setdefault(record.get("fp", ""), set()).add(job_id)
        elif "fp" in record and record.get("was") != "dead":
            yield f"{job_id} is {record.get('state')} and names the dead group {record['fp']}"
    if dead != found.members:
        yield f"dead jobs by group: {_sizes(dead)}, members of groups: {_sizes(found.members)}"


def _statistics_problems(found: _References, seen: Snapshot) -> Iterator[str]:
    """The 10 s buckets add up to the totals, as long as none of them has gone."""
    if found.sums != dict(seen.counts):
        yield f"totals {dict(seen.counts)}, sums of the 10 s buckets {found.sums}"


def _sizes(groups: Mapping[str, set[str]]) -> dict[str, int]:
    return {name: len(ids) for name, ids in sorted(groups.items())}
