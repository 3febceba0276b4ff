"""Baseline for workers: claims and settles jobs in a simple loop, without running them.

Each call settles the previous batch and claims the next one. The loop
measures the cost of the Lua scripts and the round trips alone.
"""

import os
import signal
import sys
import time
from collections.abc import Iterator, Sequence

import msgspec
import redis

from bench.harness.server import QUEUE
from leaseforge import JobState
from leaseforge.core.transitions.claim.exchange import ExchangeResult, exchange_call
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.model.claim import Claim
from leaseforge.model.keys import queue_key
from leaseforge.store.sync_store import SyncStore, connect_sync

LEASE_MS = 10_000
MAX_ATTEMPTS = 3
RETRY_MS = 1


class BareSpec(msgspec.Struct, frozen=True):
    """Options of a bare loop."""

    url: str
    batch: int
    fails: bool = False
    expects: int = 0
    """If set, the loop waits for this number of jobs and measures the latency of each."""


def command_line(spec: BareSpec) -> list[str]:
    """Returns the command that runs a bare loop."""
    return [sys.executable, "-m", "bench.harness.bare_loop", msgspec.json.encode(spec).decode()]


class BareLoop:
    """Claims and settles jobs without a worker."""

    def __init__(self, store: SyncStore, spec: BareSpec) -> None:
        self._store = store
        self._batch = spec.batch
        self._settle = _failure if spec.fails else _completion
        self._run_id = f"bare-{os.getpid()}"
        self._number = 0

    def exchange(self, want: int, ended: Sequence[Claim] = ()) -> ExchangeResult:
        """Settles the jobs in `ended` and claims up to `want` new ones."""
        self._number += 1
        call = exchange_call(
            QUEUE,
            run_id=self._run_id,
            number=self._number,
            lease_ms=LEASE_MS,
            want=want,
            settlements=[self._settle(claimed) for claimed in ended],
        )
        return self._store.run(call)

    def batches(self) -> Iterator[Sequence[Claim]]:
        """Claims batches until the queue is empty and no job waits for a retry."""
        ended: Sequence[Claim] = ()
        waiting = 0
        while True:
            answer = self.exchange(self._batch, ended)
            waiting += answer.states.count(JobState.RETRYING)
            waiting -= sum(claimed.failures > 0 for claimed in answer.claimed)
            ended = answer.claimed
            if ended:
                yield ended
            elif not waiting:
                return


def _completion(claimed: Claim) -> Settlement:
    return Settlement(claimed.id, claimed.token, Outcome.COMPLETE)


def _failure(claimed: Claim) -> Settlement:
    return Settlement(
        claimed.id,
        claimed.token,
        Outcome.FAIL,
        error_kind="ValueError",
        error_message="as it should",
        max_attempts=MAX_ATTEMPTS,
        delay_ms=RETRY_MS,
        job_type=claimed.type,
    )


def _latencies(loop: BareLoop, url: str, expects: int) -> list[int]:
    """Waits for jobs like a worker. Returns the time from enqueue to claim of each job, in ns."""
    decode = msgspec.json.Decoder(dict[str, int]).decode
    latencies: list[int] = []
    with redis.Redis.from_url(url) as waiting:
        while len(latencies) < expects:
            if waiting.blpop([queue_key(QUEUE, "wake")], timeout=30) is None:
                break
            for batch in loop.batches():
                now = time.monotonic_ns()
                latencies += [now - decode(claimed.payload)["sent_ns"] for claimed in batch]
    return latencies


def main(spec: BareSpec) -> None:
    """Prints "ready", works after SIGUSR1, prints the result as JSON, and ends after SIGTERM."""
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGUSR1, signal.SIGTERM})
    with connect_sync(spec.url) as store:
        loop = BareLoop(store, spec)
        loop.exchange(0)
        print("ready", flush=True)
        signal.sigwait({signal.SIGUSR1})
        report = _latencies(loop, spec.url, spec.expects) if spec.expects else [sum(map(len, loop.batches()))]
        print(f"{msgspec.json.encode(report).decode()}\nfinished", flush=True)
        # The process stays until its CPU time has been read.
        signal.sigwait({signal.SIGTERM})


if __name__ == "__main__":
    main(msgspec.json.decode(sys.argv[1], type=BareSpec))
