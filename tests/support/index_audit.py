"""Compares a queue's type counts and search index with a scan of all its records."""

import json
from collections import Counter, defaultdict
from collections.abc import Mapping
from typing import Any

from tests.support.audit import TERMINAL, Snapshot, snapshot

_KINDS = {"created_by": "creator", "root": "family", "batch": "batch"}


def index_problems(seen: Snapshot, index: Mapping[str, Mapping[str, int]]) -> list[str]:
    """The keys in `index` (`type_counts`, `index:...`) that differ from the records. Skips errors and `kept`."""
    expected: dict[str, dict[str, int]] = defaultdict(dict)
    listed = seen.places_by_id()
    records = {job_id: record for job_id, record in seen.records.items() if job_id in listed}
    expected["type_counts"] = dict(Counter(f"{record['state']}:{record['type']}" for record in records.values()))
    # The mark of a type with steps outlives its jobs, and earlier releases do not write it.
    expected["type_counts"] |= {field: 1 for field in index.get("type_counts", {}) if field.startswith("steps:")}
    for job_id, record in records.items():
        names = [f"tag:{tag}" for field in ("tags", "search") for tag in json.loads(record.get(field, "[]"))]
        names += [f"{kind}:{record[field]}" for field, kind in _KINDS.items() if field in record]
        for name in names:
            expected[f"index:{name}"][job_id] = int(record["created_at"])
    # Only the job's steps say whether its approval is still open.
    expected["index:approvals"] = {
        job_id: deadline
        for job_id, deadline in index.get("index:approvals", {}).items()
        if job_id in records and records[job_id]["state"] not in TERMINAL
    }
    return [
        f"{key} must be {expected[key]}, is {index.get(key, {})}"
        for key in sorted({*expected, *index})
        if expected[key] != index.get(key, {}) and not key.startswith(("index:error:", "index:kept"))
    ]


def audit_index(client: Any, queue: str) -> None:
    """Fails if the counts or the index of a quiet queue differ from its records."""
    seen, prefix = snapshot(client, queue), f"lf:{{{queue}}}:"
    pairs = {key: client.zrange(prefix + key, 0, -1, withscores=True) for key in seen.others if key[:6] == "index:"}
    pairs["type_counts"] = client.hgetall(prefix + "type_counts").items()
    index = {key: {name.decode(): int(number) for name, number in found} for key, found in pairs.items()}
    broken = index_problems(seen, index)
    assert not broken, f"queue {queue}:\n" + "\n".join(broken)
