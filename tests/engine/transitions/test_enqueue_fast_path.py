"""The fast path of the enqueue script writes the same data as the general path."""

import re
from dataclasses import replace
from typing import Any

import pytest

from leaseforge.errors import WrongKeyType
from leaseforge.jobs import NewJob
from leaseforge.store.scripts import ENGINE
from leaseforge.transitions.enqueue import enqueue_call
from leaseforge.validation import new_job
from tests.support.live_queue import LiveQueue

SCRIPT = ENGINE.load("enqueue").text.replace("redis.call('TIME')", "{ '1800000012', '345678' }")
ATTEMPT = "if reply then return reply end end"
GENERAL_ONLY = SCRIPT.replace("reply = enqueue_plain(K, ARGV)", "reply")
FAST_ONLY = SCRIPT.replace(ATTEMPT, "return reply end")
READS = {
    b"hash": ("HGETALL",),
    b"string": ("GET",),
    b"list": ("LRANGE", 0, -1),
    b"zset": ("ZRANGE", 0, -1, "WITHSCORES"),
}
JOB = new_job("work")


def contents(line: LiveQueue) -> dict[bytes, Any]:
    """Returns the value of each key, and whether it expires."""
    found = {}
    for key in line.raw.keys(line.key("*")):
        command, *arguments = READS[line.raw.type(key)]
        found[key] = line.raw.execute_command(command, key, *arguments), line.raw.ttl(key) > 0
    return found


def run_on_empty_queue(line: LiveQueue, script: str, jobs: list[NewJob], meta: dict[str, str]) -> tuple[Any, Any]:
    """Returns the reply and the keys of the queue, and deletes them."""
    line.raw.hset(line.key("meta"), mapping={"seq": "8", **meta})
    reply = line.raw.eval(script, *enqueue_call(line.name, jobs).command())
    written = contents(line)
    line.raw.delete(*written)
    return reply, written


@pytest.mark.parametrize("sizes", [[2], [0, 64, 65, 16_384], [2] * 1000], ids=len)
def test_both_paths_write_the_same_data(line: LiveQueue, sizes: list[int]) -> None:
    jobs = [replace(new_job("work"), payload=b"1" * size) for size in sizes]

    fast = run_on_empty_queue(line, FAST_ONLY, jobs, {})
    general = run_on_empty_queue(line, GENERAL_ONLY, jobs, {})

    assert len({SCRIPT, FAST_ONLY, GENERAL_ONLY}) == 3
    assert fast == general


@pytest.mark.parametrize(
    ("second_job", "meta"),
    [
        (JOB, {}),
        (new_job("other"), {}),
        (new_job("work", priority=1), {}),
        (new_job("work", delay_ms=1), {}),
        (new_job("work", tags=["a"]), {}),
        (new_job("work", "x" * 16_384), {}),
        *((new_job("work"), {name: "1"}) for name in ("paused", "rate", "max_running", "turns_from", "journal")),
    ],
)
def test_the_fast_path_writes_nothing_for_other_calls(
    line: LiveQueue, second_job: NewJob, meta: dict[str, str]
) -> None:
    reply, written = run_on_empty_queue(line, FAST_ONLY, [JOB, second_job], meta)

    [(stored_meta, _)] = written.values()
    assert reply is None
    assert stored_meta[b"seq"] == b"8"


@pytest.mark.parametrize("name", ["meta", "ready"])
def test_a_key_of_the_wrong_type_stops_the_fast_path_before_it_writes(line: LiveQueue, name: str) -> None:
    line.add()
    line.raw.set(line.key(name), "foreign")
    before = contents(line)

    with pytest.raises(WrongKeyType, match=re.escape(line.key(name))):
        line.run(enqueue_call(line.name, [JOB]))

    assert contents(line) == before
    line.raw.delete(*before)
