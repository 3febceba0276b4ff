"""What a job costs, measured, and the page that says so."""

import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge.core.transitions.enqueue.calls import enqueue_job, enqueue_jobs
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.model.keys import queue_key
from leaseforge.model.validation import new_job
from leaseforge.store.sync_store import SyncStore
from tests.support import OwnServer
from tests.support.live_queue import LiveQueue

DOCS = Path(__file__).parents[2] / "docs"
PAGE = "".join((DOCS / page).read_text("utf-8") for page in ("reference/performance.md", "../bench/RESULTS.md"))
MOST_BYTES = 700


QUEUE = "cost"
PAYLOAD = b'{"to":"ada@example.com","subject":"Your invoice","invoice":' + b"7" * 40 + b"}"
BATCH = 16


@dataclass(frozen=True, slots=True)
class Memory:
    """Bytes of one queued job: its record, its payload's key, its share of the ready set; and all of it as measured."""

    record: float
    payload: float
    place: float
    used: float

    @property
    def keys(self) -> float:
        """The sum of what the server says of the keys."""
        return self.record + self.payload + self.place


@dataclass(frozen=True, slots=True)
class Commands:
    """Commands a job takes, the script calls included, by command."""

    enqueue: dict[str, float]
    exchange: dict[str, float]


def measure_memory(store: SyncStore, raw: Any, *, jobs: int = 5000) -> Memory:
    """Queues so many jobs with a payload of 100 bytes in an empty database and asks what they take."""
    assert len(PAYLOAD) == 100
    store.run(enqueue_job(new_job("send_email", PAYLOAD, queue=QUEUE, content_type="application/json")))
    before = int(raw.info("memory")["used_memory"])
    ids = []
    for start in range(0, jobs, 1000):
        batch = [
            new_job("send_email", PAYLOAD, queue=QUEUE, content_type="application/json")
            for _ in range(min(1000, jobs - start))
        ]
        ids += [one.id for one in store.run(enqueue_jobs(batch))]
    used = int(raw.info("memory")["used_memory"]) - before
    pipeline = raw.pipeline(transaction=False)
    for job_id in ids[:200]:
        pipeline.memory_usage(queue_key(QUEUE, f"job:{job_id}"))
        pipeline.memory_usage(queue_key(QUEUE, f"job:{job_id}:in"))
    sizes = pipeline.execute()
    ready = raw.memory_usage(queue_key(QUEUE, "ready"), samples=0)
    return Memory(sum(sizes[::2]) / 200, sum(sizes[1::2]) / 200, ready / (jobs + 1), used / jobs)


def measure_commands(store: SyncStore, raw: Any, *, rounds: int = 50) -> Commands:
    """Lets jobs through in batches of 16: enqueued by one call, then each exchange settles 16 and claims 16."""
    jobs = [new_job("send_email", PAYLOAD, queue=QUEUE) for _ in range(BATCH * rounds)]
    # What happens once, such as a queue's name being told, is no cost of a job.
    store.run(enqueue_jobs([new_job("send_email", PAYLOAD, queue=QUEUE)]))
    raw.config_resetstat()
    for start in range(0, len(jobs), BATCH):
        store.run(enqueue_jobs(jobs[start : start + BATCH]))
    enqueued = _calls(raw)
    held: list[Settlement] = []
    for number in range(1, rounds + 1):
        call = exchange_call(QUEUE, run_id="cost", number=number, lease_ms=60_000, want=BATCH, settlements=held)
        held = [Settlement(job.id, job.token, Outcome.COMPLETE) for job in store.run(call).claimed]
        if number == 1:
            # It has settled nothing; the steady state begins with the next one.
            raw.config_resetstat()
    exchanged = _calls(raw)
    return Commands(
        {name: calls / len(jobs) for name, calls in enqueued.items()},
        {name: calls / (len(jobs) - BATCH) for name, calls in exchanged.items()},
    )


def _calls(raw: Any) -> dict[str, int]:
    stats = raw.info("commandstats")
    calls = {name.removeprefix("cmdstat_"): int(entry["calls"]) for name, entry in stats.items()}
    return {name: count for name, count in sorted(calls.items()) if name.split("|")[0] not in _OURS}


_OURS = frozenset({"config", "info", "hello", "client", "select", "script", "flushdb"})
"""What the measuring and connecting itself sends."""


def row(name: str) -> list[float]:
    """The numbers of a row in the page's section on costs."""
    section = PAGE.split("## What a job costs")[1]
    found = re.search(rf"^\| {re.escape(name)} \| ([\d.]+) \| ([\d.]+) \|$", section, re.MULTILINE)
    assert found, f"no row {name!r}"
    return [float(number) for number in found.groups()]


@pytest.fixture
def raw(redis_url: str) -> Any:
    with LiveQueue(redis_url) as line:
        yield line.raw


@pytest.fixture
def commands(sync_store: SyncStore, raw: Any) -> Commands:
    return measure_commands(sync_store, raw)


def test_a_queued_job_with_a_payload_of_100_bytes_takes_at_most_700(
    server: OwnServer, sync_store: SyncStore, raw: Any
) -> None:
    memory = measure_memory(sync_store, raw)

    column = 0 if server.embedded.binary is not None and server.embedded.binary.name == "redis-server" else 1
    print(memory)
    assert memory.keys <= MOST_BYTES
    assert memory.used <= MOST_BYTES
    for name, measured in (
        ("record (`job:<id>`)", memory.record),
        ("payload (`job:<id>:in`)", memory.payload),
        ("place in `ready`", memory.place),
        ("growth of the server's memory, with its own overhead", memory.used),
    ):
        assert row(name)[column] == pytest.approx(measured, rel=0.1), name


def test_the_commands_a_job_takes_are_those_of_the_page(commands: Commands) -> None:
    print(commands)
    for name, side in (("all", None), *((line, line) for line in _rows())):
        words = re.findall(r"`([A-Z]+)`", side or "")
        for stated, taken in zip(row(name), (commands.enqueue, commands.exchange), strict=True):
            measured = sum(calls for word, calls in taken.items() if side is None or word.upper() in words)
            assert stated == pytest.approx(measured, abs=0.1), f"{name}: {taken}"


def test_every_command_stands_on_the_page(commands: Commands) -> None:
    named = {word.lower() for line in _rows() for word in re.findall(r"`([A-Z]+)`", line)}

    assert commands.enqueue
    assert commands.exchange
    assert set(commands.enqueue) | set(commands.exchange) <= named


def _rows() -> list[str]:
    section = PAGE.split("| command | enqueue | exchange |")[1].split("\n\n")[0]
    return [line for line in re.findall(r"^\| ([^|]+) \|", section, re.MULTILINE) if line not in ("---", "all")]
