"""Claims, claimed jobs and scripted stores for the worker's tests."""

import asyncio
import itertools
from collections.abc import Callable, Sequence
from typing import Any

from leaseforge.common.redis_url import parse_redis_url
from leaseforge.core.transitions.claim.exchange import ExchangeResult
from leaseforge.model.claim import Claim
from leaseforge.model.job_request import AttemptLimits
from leaseforge.model.states import JobState, ResultCode
from leaseforge.store.call import Call
from leaseforge.tasks.registry import Registry
from leaseforge_worker.jobs.claimed_jobs import ClaimedJobs
from leaseforge_worker.jobs.job import ClaimedJob
from leaseforge_worker.jobs.settlements import SettlementQueues
from leaseforge_worker.monitoring.monitor import Monitor
from leaseforge_worker.running.attempt import Attempts
from leaseforge_worker.running.slots import Slots
from leaseforge_worker.settings import WorkerSettings

_serial = itertools.count(1)


class Clock:
    """Monotonic time that a test moves by hand."""

    def __init__(self) -> None:
        self.now = 1000.0

    def __call__(self) -> float:
        return self.now


def claimed(
    type: str = "echo",
    *,
    payload: bytes = b"null",
    queue: str = "default",
    options: AttemptLimits | None = None,
    **facts: Any,
) -> Claim:
    """A claimed job with an id and a token nobody had before."""
    number = next(_serial)
    values: dict[str, Any] = {
        "id": f"00000000-0000-4000-8000-{number:012d}",
        "queue": queue,
        "token": f"{number}.run",
        "fence": number,
        "type": type,
        "payload": payload,
        "content_type": "application/json",
        "attempt": 1,
        "failures": 0,
        "recoveries": 0,
        "replays": 0,
        "priority": 0,
        "options": options or AttemptLimits.decode(None),
        "created_at_ms": 1_700_000_000_000,
        "ready_at_ms": 1_700_000_000_500,
        "tags": (),
        "traceparent": None,
    }
    return Claim(**values | facts)


def claimed_job(
    clock: Callable[[], float], job: Claim | None = None, *, lease_s: float = 10.0, age_s: float = 0.0
) -> ClaimedJob:
    """A claimed job whose lease was confirmed `age_s` ago."""
    return ClaimedJob(job or claimed(), confirmed_at=clock() - age_s, lease_s=lease_s, clock=clock)


def exchanged(
    *jobs: Claim,
    states: Sequence[JobState] = (),
    settled: Sequence[ResultCode] | None = None,
    more: int = 0,
    status: ResultCode | None = None,
    wait_ms: int | None = None,
) -> ExchangeResult:
    """An exchange's answer: these jobs claimed, and the settlements led to these states."""
    return ExchangeResult(
        settled=tuple(settled if settled is not None else [ResultCode.OK] * len(states)),
        states=tuple(states),
        claimed=jobs,
        status=status or (ResultCode.OK if jobs else ResultCode.EMPTY),
        wait_ms=wait_ms,
        more=more,
    )


class ManualAttempts(Attempts):
    """Takes jobs from the slots like a worker, but calls `on_run` instead of their handlers."""

    def __init__(self, slots: Slots, on_run: Callable[[ClaimedJob], None]) -> None:
        super().__init__(
            WorkerSettings(),
            Registry([]),
            slots=slots,
            submit_step=lambda *_request: None,
            settlements=SettlementQueues(ClaimedJobs()),
            slots_exhausted=lambda: None,
            monitor=Monitor(),
        )
        self.on_run = on_run

    def run(self, job: ClaimedJob) -> None:
        self.on_run(job)


class ScriptedStore:
    """Answers calls from a list: a value, an exception to raise, or a function of the call. Remembers every call."""

    address = parse_redis_url("redis://127.0.0.1")

    def __init__(self, *answers: Any) -> None:
        self.answers = list(answers)
        self.calls: list[Call[Any]] = []
        self.gate = asyncio.Event()
        self.gate.set()

    async def run(self, call: Call[Any], /) -> Any:
        self.calls.append(call)
        await self.gate.wait()
        return answer_to(call, self.answers)

    async def run_many(self, calls: Sequence[Call[Any]], /) -> list[Any]:
        return [await self.run(call) for call in calls]

    def arguments(self, index: int) -> dict[str, Any]:
        """The named arguments of the call with this index."""
        return dict(self.calls[index].args)


class ScriptedSyncStore:
    """The same for the renewal thread."""

    def __init__(self, *answers: Any) -> None:
        self.answers = list(answers)
        self.calls: list[Call[Any]] = []

    def run(self, call: Call[Any], /) -> Any:
        self.calls.append(call)
        return answer_to(call, self.answers)


def answer_to(call: Call[Any], answers: list[Any]) -> Any:
    answer = answers.pop(0)
    if isinstance(answer, BaseException):
        raise answer
    return answer(call) if callable(answer) else answer
