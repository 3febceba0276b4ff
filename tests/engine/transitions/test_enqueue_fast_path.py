"""enqueue_plain.lua writes the same data as enqueue.lua, with and without its fast path."""

import re
from dataclasses import replace
from typing import Any

import pytest

from leaseforge.errors import WrongKeyType
from leaseforge.jobs import NewJob
from leaseforge.store.call import Call
from leaseforge.transitions.enqueue import enqueue_call, enqueue_packed_call, pack_job
from leaseforge.validation import new_job
from tests.support.live_queue import LiveQueue

ATTEMPT = "if reply then return reply end end"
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


def run_on_empty_queue(
    line: LiveQueue, call: Call[Any], meta: dict[str, str], *, is_fast_only: bool = False
) -> tuple[Any, Any]:
    """Runs a call at a fixed time. Returns the reply and the keys of the queue, and deletes them."""
    script = call.script.text.replace("redis.call('TIME')", "{ '1800000012', '345678' }")
    if is_fast_only:
        assert ATTEMPT in script
        script = script.replace(ATTEMPT, "return reply end")
    line.raw.hset(line.key("meta"), mapping={"seq": "8", **meta})
    reply = line.raw.eval(script, *call.command())
    written = contents(line)
    line.raw.delete(*written)
    return reply, written


@pytest.mark.parametrize("sizes", [[2], [0, 64, 65, 16_384], [2] * 1000], ids=len)
@pytest.mark.parametrize("creator", [None, "ada"])
def test_the_fast_path_writes_the_same_data(line: LiveQueue, sizes: list[int], creator: str | None) -> None:
    jobs = [replace(new_job("work", created_by=creator), payload=b"1" * size) for size in sizes]

    fast = run_on_empty_queue(line, enqueue_call(line.name, jobs), {}, is_fast_only=True)

    assert fast == run_on_empty_queue(line, enqueue_packed_call(line.name, map(pack_job, jobs)), {})


@pytest.mark.parametrize("name", ["counts", "type_counts", "wake", "index:creator:ada", "stats:10:180000001"])
def test_the_fast_path_ignores_a_damaged_counter_or_index(line: LiveQueue, name: str) -> None:
    job = new_job("work", created_by="ada")
    line.raw.set(line.key(name), "foreign")
    fast = run_on_empty_queue(line, enqueue_call(line.name, [job]), {}, is_fast_only=True)
    line.raw.set(line.key(name), "foreign")

    assert fast == run_on_empty_queue(line, enqueue_packed_call(line.name, [pack_job(job)]), {})


@pytest.mark.parametrize("setting", ["paused", "rate", "max_running", "journal"])
@pytest.mark.parametrize("creator", [None, "ada"])
def test_a_queue_with_a_setting_takes_the_general_path(line: LiveQueue, setting: str, creator: str | None) -> None:
    jobs, meta = [new_job("work", "x" * size, created_by=creator) for size in (1, 100)], {setting: "1"}
    call = enqueue_call(line.name, jobs)
    general = run_on_empty_queue(line, enqueue_packed_call(line.name, map(pack_job, jobs)), meta)

    assert run_on_empty_queue(line, call, meta) == general


@pytest.mark.parametrize(
    "meta",
    [
        *({name: "1"} for name in ("paused", "rate", "max_running", "turns_from", "journal")),
        *({"seq": damaged} for damaged in ("", "many", "1.5", "-1", "007", "9" * 16)),
    ],
    ids=str,
)
def test_the_fast_path_writes_nothing_in_other_queues(line: LiveQueue, meta: dict[str, str]) -> None:
    reply, written = run_on_empty_queue(line, enqueue_call(line.name, [JOB]), meta, is_fast_only=True)

    [(stored_meta, _)] = written.values()
    assert reply is None
    assert stored_meta[b"seq"] == meta.get("seq", "8").encode()


@pytest.mark.parametrize(
    "second_job",
    [
        JOB,
        new_job("other"),
        new_job("work", priority=1),
        new_job("work", delay_ms=1),
        new_job("work", tags=["a"]),
        new_job("work", max_attempts=2),
        new_job("work", created_by="ada"),
        replace(new_job("work"), payload=b"1" * 16_385),
    ],
)
def test_other_jobs_get_the_general_script(second_job: NewJob) -> None:
    assert enqueue_call("line", [JOB, second_job]).script.name == "enqueue"


@pytest.mark.parametrize("name", ["meta", "ready"])
def test_a_key_of_the_wrong_type_stops_the_fast_path_before_it_writes(line: LiveQueue, name: str) -> None:
    line.add()
    line.raw.set(line.key(name), "foreign")
    before = contents(line)

    with pytest.raises(WrongKeyType, match=re.escape(line.key(name))):
        line.run(enqueue_call(line.name, [JOB]))

    assert contents(line) == before
    line.raw.delete(*before)
