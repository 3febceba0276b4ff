"""When the monitor reads its signals, and when checks wait for that."""

import asyncio

import pytest

from leaseforge.store.async_store import Store
from leaseforge_control.background.incident_evaluator import IncidentEvaluator
from leaseforge_control.incidents.model import Signals
from leaseforge_control.incidents.monitor import IncidentMonitor
from leaseforge_control.live.snapshot import Snapshot
from tests.support import eventually


async def test_pages_use_the_signals_of_the_evaluator_and_wait_only_after_a_change(
    store: Store, monkeypatch: pytest.MonkeyPatch
) -> None:
    reads, may_answer = [], asyncio.Event()

    async def read_signals(*_: object) -> Signals:
        reads.append(1)
        await may_answer.wait()
        return Signals()

    monkeypatch.setattr("leaseforge_control.incidents.monitor.read_signals", read_signals)
    monitor = IncidentMonitor(store, ttl_s=3600, journal_error=str, failovers=None)
    evaluator, snapshot = IncidentEvaluator(store, monitor), Snapshot.of([], [])
    may_answer.set()
    await evaluator.evaluate(snapshot)
    may_answer.clear()
    evaluating = asyncio.create_task(evaluator.evaluate(snapshot))
    await eventually(lambda: len(reads) == 2)

    await monitor.check(snapshot)
    assert len(reads) == 2

    monitor.expire()
    may_answer.set()
    await asyncio.gather(evaluating, monitor.check(snapshot), monitor.check(snapshot))
    assert len(reads) == 3
