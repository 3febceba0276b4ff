"""A bulk operation whose server, or whose Redis, is killed in the middle: each job is acted on once all the same."""

import signal
from collections import Counter
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import httpx
import pytest

from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.model.keys import queue_key
from leaseforge.model.validation import new_job
from leaseforge.store.sync_store import SyncStore, connect_sync
from tests.faults.servers import FaultyServer
from tests.support import eventually_sync
from tests.support.leaseforge_processes import ServerProcess, start_api_server
from tests.support.processes import StartProcess
from tests.support.raw_client import raw_client

JOBS = 1000
RATE = 250

Start = Callable[[str], ServerProcess]


@pytest.fixture
def start(processes: StartProcess) -> Start:
    """Starts a server on the Redis at this URL."""
    return partial(start_api_server, processes)


def kill_jobs(store: SyncStore, count: int) -> list[str]:
    """So many dead jobs in the queue `mail`."""
    jobs = [new_job("echo", {}, queue="mail") for _ in range(count)]
    store.run(enqueue_jobs(jobs))
    settlements: list[Settlement] = []
    for number in range(1, count // 200 + 2):
        exchanged = store.run(
            exchange_call("mail", run_id="w1", number=number, lease_ms=60_000, want=200, settlements=settlements)
        )
        settlements = [
            Settlement(job.id, job.token, Outcome.FAIL, error_kind="Broken", permanent="told_so")
            for job in exchanged.claimed
        ]
    return [job.id for job in jobs]


class Operator:
    """Asks for one bulk retry and looks at it, on any of the servers."""

    def __init__(self, server: ServerProcess) -> None:
        self.headers = server.login()
        body = {"action": "retry", "q": "queue:mail", "rate_per_second": RATE}
        made = httpx.post(f"{server.url}/api/bulk", json=body, headers=self.headers, timeout=30)
        assert made.status_code == 202, made.text
        self.id = made.json()["id"]
        eventually_sync(lambda: self.look(server)["state"] == "ready", within_s=60)

    def look(self, server: ServerProcess) -> Any:
        answer = httpx.get(f"{server.url}/api/bulk/{self.id}", headers=self.headers, timeout=30)
        return answer.json() if answer.status_code == 200 else {"state": answer.status_code, "counts": {"done": 0}}

    def step(self, server: ServerProcess, verb: str) -> None:
        answer = httpx.post(f"{server.url}/api/bulk/{self.id}/{verb}", headers=self.headers, timeout=30)
        assert answer.status_code == 200, answer.text


def replays(redis_url: str, ids: list[str]) -> Counter[bytes]:
    """How many jobs were replayed how often."""
    with raw_client(redis_url) as raw:
        pipeline = raw.pipeline(transaction=False)
        for job_id in ids:
            pipeline.hget(queue_key("mail", f"job:{job_id}"), "replays")
        return Counter(value or b"0" for value in pipeline.execute())


def test_another_server_goes_on_when_the_one_at_work_is_killed(start: Start, redis_url: str) -> None:
    with connect_sync(redis_url) as store:
        ids = kill_jobs(store, JOBS)
    first = start(redis_url)
    operator = Operator(first)
    second = start(redis_url)  # the first one leads and goes on leading

    operator.step(second, "run")
    eventually_sync(lambda: operator.look(second)["counts"]["done"] > 0, within_s=60)
    first.process.signal(signal.SIGKILL)
    before = replays(redis_url, ids)
    eventually_sync(lambda: operator.look(second)["state"] == "done", within_s=120)

    assert 0 < before[b"1"] < JOBS
    assert replays(redis_url, ids) == {b"1": JOBS}
    counts = operator.look(second)["counts"]
    assert counts == {"total": JOBS, "done": JOBS, "skipped": {"changed": 0, "gone": 0}, "failed": {}, "left": 0}


def test_an_operation_goes_on_after_redis_and_the_server_were_killed(start: Start, tmp_path: Path) -> None:
    with FaultyServer(tmp_path / "redis") as faulty:
        with connect_sync(faulty.url) as store:
            ids = kill_jobs(store, JOBS)
        first = start(faulty.url)
        operator = Operator(first)
        operator.step(first, "run")
        eventually_sync(lambda: operator.look(first)["counts"]["done"] > 0, within_s=60)

        faulty.kill()
        first.process.signal(signal.SIGKILL)
        faulty.start()
        before = replays(faulty.url, ids)
        second = start(faulty.url)
        eventually_sync(lambda: operator.look(second)["state"] == "done", within_s=120)

        assert 0 < before[b"1"] < JOBS
        assert replays(faulty.url, ids) == {b"1": JOBS}
        assert operator.look(second)["counts"]["done"] == JOBS
