"""Adds up the statistics of a limited caller's queues, in place of the stored totals of all queues."""

from collections import Counter
from collections.abc import Sequence
from typing import Any

from leaseforge.core.queries.queues import read_each
from leaseforge.model.keys import SYSTEM
from leaseforge.store.call import Call, Plan, fixed_keys, script_call


def reads_totals(call: Call[Any]) -> bool:
    """Returns whether a call reads the statistics of all queues together."""
    is_statistics = call.script.name in ("read_statistics", "read_type_statistics")
    return is_statistics and call.keys == fixed_keys(call.script, SYSTEM)


def add_up(call: Call[Any], queues: Sequence[str]) -> Plan[Any]:
    """Returns the reply that the call would have if only these queues existed. Leaves out damaged queues."""
    args = dict(call.args)
    replies = yield from read_each(
        queues, lambda queue: script_call(call.script.name, queue, call.args, call.read, call.rest), lambda *_: None
    )
    parts = [reply for reply in replies if reply]
    if call.script.name == "read_type_statistics":
        fields: Counter[str] = Counter()
        for _, part in parts:
            fields.update(part)
        return args["newest"], fields

    def newest_bucket(now_ms: int) -> int:
        return (now_ms // 1000 - int(args["ago_s"])) // int(args["step"])

    now_ms, all_rows = yield from call
    sums = [[0] * len(row) for row in all_rows]
    for read_at_ms, rows in parts:
        # A new bucket can begin between two reads.
        for index, row in enumerate(rows, newest_bucket(read_at_ms) - newest_bucket(now_ms)):
            if 0 <= index < len(sums) and any(row):
                sums[index] = [total + value for total, value in zip(sums[index], row, strict=True)]
    return now_ms, sums
