"""The incidents for forgotten pauses and for workers of an older Leaseforge."""

from dataclasses import replace

import pytest
from msgspec import structs

from leaseforge.core.queries.queues import PausedKey
from leaseforge.features.workers import versions
from leaseforge.features.workers.model import WorkerState
from leaseforge.features.workers.registration import register_worker
from leaseforge_control.background.incident_evaluator import IncidentEvaluator
from leaseforge_control.incidents.model import Signals
from leaseforge_control.incidents.rules import find_incidents
from leaseforge_control.incidents.store import list_open
from tests.api.support import evaluate_incidents, worker_report
from tests.console import sample

DAY_S = 86_400


@pytest.mark.parametrize(
    ("changes", "opens"),
    [
        ({}, True),
        ({"at": sample.ago(DAY_S - 1)}, False),
        ({"at": None}, False),
        ({"reason": "Legal hold"}, False),
        ({"until": sample.ago(-DAY_S)}, False),
    ],
)
def test_key_without_reason_and_end_warns_after_a_day(changes, opens):
    paused = replace(PausedKey("acme", 914, None, "ada", sample.ago(DAY_S)), **changes)

    found = find_incidents(sample.snapshot(replace(sample.queue("mail"), paused_keys=(paused,))), Signals())

    assert [(each.key, each.count, each.is_critical) for each in found] == [("key_paused:mail", 914, False)] * opens
    assert "acme" not in str(found)


@pytest.mark.parametrize(
    ("current", "version", "is_older"),
    [
        ("2.0.0", "1.6.0", True),
        ("2.0.0rc1", "1.6.0", True),
        ("1.10.0", "1.9.0", True),
        ("2.1.0", "2.0.0rc1", True),
        ("2.0.0rc10", "2.0.0rc9", False),
        ("2.0.0", "2.0.0.dev0", False),
        ("2.0.0", "2.0.0rc1", False),
        ("2.0.0rc1", "2.0.0", False),
        ("2.0.0", "2.0.0+local", False),
        ("1.6.0", "2.0.0", False),
        ("2.0.0", "unknown", False),
    ],
)
def test_versions_are_compared_by_their_numbers(monkeypatch, current, version, is_older):
    monkeypatch.setattr(versions, "current_version", lambda: current)

    assert versions.is_older(sample.worker(version=version)) == is_older
    assert not versions.is_older(sample.worker(version=version, state=WorkerState.LOST))


async def test_older_workers_open_one_warning_after_an_hour_that_survives_a_restart(store):
    for name in ("one", "two"):
        await store.run(register_worker(structs.replace(worker_report(name), version="1.0.0rc1")))
    evaluator, found = IncidentEvaluator(store), []

    for after_s, server in ((0, evaluator), (3500, evaluator), (3601, evaluator), (3700, None)):
        await evaluate_incidents(store, after_s=after_s, evaluator=server)
        records = [record for record in await store.run(list_open()) if record.incident.kind == "older_workers"]
        found.append([record.incident.title for record in records if not record.cleared_at])

    assert found == [[], [], *[["2 workers run an older Leaseforge"]] * 2]
