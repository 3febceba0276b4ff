"""enqueue_plain.lua writes the same data as enqueue.lua."""

import re
from dataclasses import replace
from typing import Any

import pytest

from leaseforge.core.transitions.enqueue.calls import enqueue_call, enqueue_packed_call, pack_job
from leaseforge.model.errors import WrongKeyType
from leaseforge.model.job_request import NewJob
from leaseforge.model.validation import new_job
from leaseforge.store.call import Call
from tests.support.live_queue import LiveQueue

READS = {
    b"hash": ("HGETALL",),
    b"string": ("GET",),
    b"list": ("LRANGE", 0, -1),
    b"zset": ("ZRANGE", 0, -1, "WITHSCORES"),
}
JOB = new_job("work")


def contents(live_queue: LiveQueue) -> dict[bytes, Any]:
    """Returns the value of each key, and whether it expires."""
    found: dict[bytes, Any] = {}
    for key in live_queue.raw.keys(live_queue.key("*")):
        if live_queue.raw.type(key) == b"stream":
            found[key] = [fields for _, fields in live_queue.raw.xrange(key)]
            continue
        command, *arguments = READS[live_queue.raw.type(key)]
        found[key] = live_queue.raw.execute_command(command, key, *arguments), live_queue.raw.ttl(key) > 0
    return found


def run_on_empty_queue(live_queue: LiveQueue, call: Call[Any], meta: dict[str, str]) -> tuple[Any, Any]:
    """Runs a call at a fixed time. Returns the reply and the keys of the queue, and deletes them."""
    script = call.script.text.replace("redis.call('TIME')", "{ '1800000012', '345678' }")
    live_queue.raw.hset(live_queue.key("meta"), mapping={"seq": "8", **meta})
    reply = live_queue.raw.eval(script, *call.command())
    written = contents(live_queue)
    live_queue.raw.delete(*written)
    return reply, written


@pytest.mark.slow
@pytest.mark.parametrize("sizes", [[2], [0, 64, 65, 16_384], [2] * 1000], ids=len)
@pytest.mark.parametrize("creator", [None, "ada"])
def test_the_fast_path_writes_the_same_data(live_queue: LiveQueue, sizes: list[int], creator: str | None) -> None:
    jobs = [replace(new_job("work", created_by=creator), payload=b"1" * size) for size in sizes]

    fast = run_on_empty_queue(live_queue, enqueue_call(live_queue.name, jobs), {})

    assert fast == run_on_empty_queue(live_queue, enqueue_packed_call(live_queue.name, map(pack_job, jobs)), {})


@pytest.mark.parametrize("name", ["counts", "type_counts", "wake", "index:creator:ada", "stats:10:180000001"])
def test_the_fast_path_ignores_a_damaged_counter_or_index(live_queue: LiveQueue, name: str) -> None:
    job = new_job("work", created_by="ada")
    live_queue.raw.set(live_queue.key(name), "foreign")
    fast = run_on_empty_queue(live_queue, enqueue_call(live_queue.name, [job]), {})
    live_queue.raw.set(live_queue.key(name), "foreign")

    assert fast == run_on_empty_queue(live_queue, enqueue_packed_call(live_queue.name, [pack_job(job)]), {})


@pytest.mark.parametrize("setting", ["paused", "rate", "max_running", "turns_from", "journal"])
@pytest.mark.parametrize("creator", [None, "ada"])
def test_the_fast_path_follows_the_settings_of_the_queue(
    live_queue: LiveQueue, setting: str, creator: str | None
) -> None:
    jobs, meta = (
        [new_job("work", "x" * size, created_by=creator) for size in (1, 100)],
        {setting: "refuse:5" if setting == "journal" else "1"},
    )
    call = enqueue_call(live_queue.name, jobs)
    general = run_on_empty_queue(live_queue, enqueue_packed_call(live_queue.name, map(pack_job, jobs)), meta)

    assert run_on_empty_queue(live_queue, call, meta) == general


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
def test_a_key_of_the_wrong_type_stops_the_fast_path_before_it_writes(live_queue: LiveQueue, name: str) -> None:
    live_queue.add()
    live_queue.raw.set(live_queue.key(name), "foreign")
    before = contents(live_queue)

    with pytest.raises(WrongKeyType, match=re.escape(live_queue.key(name))):
        live_queue.run(enqueue_call(live_queue.name, [JOB]))

    assert contents(live_queue) == before
    live_queue.raw.delete(*before)
