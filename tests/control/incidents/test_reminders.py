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
    ("current", "version", "effect"),
    [
        ("1.0.0rc2", "1.0.0rc1", "ignores steps, expiry, paused keys and rates per key"),
        ("1.0.0rc3", "1.0.0rc2", "ignores tasks in classes and named signals"),
        ("1.0.0", "1.0.0rc3", "ignores guarded queues"),
        ("1.0.1", "1.0.0", "lacks later fixes"),
        ("1.10.0", "1.9.0", "lacks later fixes"),
        ("1.0.0rc10", "1.0.0rc9", None),
        ("1.1.0", "1.1.0.dev0", None),
        ("1.1.0", "1.1.0rc1", None),
        ("1.1.0.dev0", "1.1.0rc1", None),
        ("1.2.0", "1.1.0rc1", "lacks later fixes"),
        ("1.0.0rc3", "1.0.0", None),
        ("1.0.0", "1.0.0+local", None),
        ("1.0.0", "unknown", None),
    ],
)
def test_versions_are_compared_by_their_numbers(monkeypatch, current, version, effect):
    monkeypatch.setattr(versions, "current_version", lambda: current)
    worker = sample.worker(version=version)

    assert versions.is_older(worker) == bool(effect)
    assert not versions.is_older(sample.worker(version=version, state=WorkerState.LOST))
    assert not effect or versions.describe_older([worker])[1] == f"Version {version} {effect}"


@pytest.mark.parametrize("current", ["1.1.0.dev0", "1.1.0rc1", "1.1.0"])
@pytest.mark.parametrize(
    ("served", "version", "flags", "ignored"),
    [
        ("mail", "1.0.0", {"has_ordered_jobs": True, "has_costs": True}, ["ordered keys and costs"]),
        ("mail", "1.0.0", {"has_costs": True}, ["costs"]),
        ("mail", "1.0.0", {}, []),
        ("other", "1.0.0", {"has_costs": True}, []),
        ("mail", "1.1.0.dev0", {"has_costs": True}, []),
        ("mail", "1.1.0rc1", {"has_costs": True}, []),
    ],
)
def test_worker_that_ignores_options_of_its_queue_warns_at_once(monkeypatch, current, served, version, flags, ignored):
    monkeypatch.setattr(versions, "current_version", lambda: current)
    snapshot = sample.snapshot(replace(sample.queue("mail"), **flags), sample.worker(served, version=version))

    found = find_incidents(snapshot, Signals(older_workers_since=snapshot.now))

    assert [each.title for each in found] == [f"Workers of version 1.0.0 ignore the {each} in mail" for each in ignored]
    assert not any(each.job_type for each in found)


async def test_older_workers_open_one_warning_after_an_hour_that_survives_a_restart(store):
    for name in ("one", "two"):
        await store.run(register_worker(structs.replace(worker_report(name), version="1.0.0rc1")))
    evaluator, found = IncidentEvaluator(store), []

    for after_s, server in ((0, evaluator), (3500, evaluator), (3601, evaluator), (3700, None)):
        await evaluate_incidents(store, after_s=after_s, evaluator=server)
        records = [record for record in await store.run(list_open()) if record.incident.kind == "older_workers"]
        found.append([record.incident.title for record in records if not record.cleared_at])

    assert found == [[], [], *[["2 workers run an older Leaseforge"]] * 2]
