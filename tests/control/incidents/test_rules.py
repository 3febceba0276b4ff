"""When each rule opens an incident, and what it says."""

from dataclasses import replace
from typing import Any

import pytest

from leaseforge.features.journal.lag import JournalLag
from leaseforge.features.statistics.attempts import Attempts
from leaseforge.features.statistics.history import Point, Rate
from leaseforge.features.statistics.releases import Deploy
from leaseforge.features.workers.leases import LostJob
from leaseforge.features.workers.model import WorkerState
from leaseforge_api.system.schemas import finding
from leaseforge_control.incidents.model import FailingType, Outage, Signals
from leaseforge_control.incidents.rules import find_incidents
from tests.console.sample import ago, error_group, queue, snapshot, worker
from tests.support.server_reports import DISK, HEALTHY, MEMORY

SLOW = queue("mail", ready=9, oldest_s=300)
GROWING = {"mail": Rate(2, 1)}
KNOWN = {"is_new": False, "first_at": ago(30 * 86_400)}


def keys(*parts: Any, **signals: Any) -> str:
    return " ".join(incident.key for incident in find_incidents(snapshot(*parts), Signals(**signals)))


@pytest.mark.parametrize(
    ("parts", "signals", "expected"),
    [
        ([queue(ready=1, oldest_s=59)], {}, ""),
        ([queue(ready=1, oldest_s=60)], {}, "no_worker:default"),
        ([SLOW, worker("*")], {}, ""),
        ([SLOW, worker("mail", state=WorkerState.QUIET)], {}, "no_worker:mail"),
        ([SLOW, worker("mail", state=WorkerState.LOST, id="w")], {}, "no_worker:mail worker_lost"),
        ([replace(SLOW, paused=True)], {}, ""),
        ([queue(ready=1, oldest_s=3600, paused=True)], {}, "paused_with_jobs:default"),
        ([replace(SLOW, error="wrong type")], {}, "queue_damaged:mail"),
        ([SLOW, worker()], {"rates": GROWING}, "queue_behind:mail"),
        ([SLOW, worker()], {"rates": {"mail": Rate(0, 0)}}, "queue_behind:mail"),
        ([SLOW, worker()], {"rates": {"mail": Rate(1, 2)}}, ""),
        ([SLOW, worker()], {"rates": GROWING, "usual_wait_s": {"mail": 31}}, ""),
        ([SLOW, worker()], {"waiting_types": {"mail": {"echo": 1, "resize": 8}}}, "unknown_type:mail:resize"),
        ([], {"throughput": [Point(ago(9), 0, 0, 0, 0, 0, recovered=2, fenced=0)]}, "leases_lost"),
        ([], {"journal": JournalLag(behind_s=60)}, ""),
        ([SLOW], {"journal": JournalLag(behind_s=61)}, "no_worker:mail journal_behind"),
        ([], {"journal": JournalLag(behind_s=61), "journal_error": "down"}, "journal_failing"),
        ([], {"servers": [HEALTHY, replace(HEALTHY, address="b:1", rejected=1)]}, "connections_rejected:b:1"),
    ],
)
def test_incidents_open_at_their_thresholds(parts: list[Any], signals: dict[str, Any], expected: str) -> None:
    assert keys(*parts, **signals) == expected


@pytest.mark.parametrize(
    ("fields", "kind"),
    [
        ({}, "type_failing"),
        ({"size": 0}, ""),
        ({"last_at": ago(3600)}, ""),
        ({"is_new": False}, ""),
        (KNOWN | {"hourly": (10,) * 47 + (29,)}, ""),
        (KNOWN | {"hourly": (10,) * 47 + (30,)}, "type_failing"),
        (KNOWN | {"hourly": (10,) * 46 + (30, 1)}, "type_failing"),
        (KNOWN | {"hourly": (0,) * 47 + (19,)}, ""),
        (KNOWN | {"hourly": (0,) * 43 + (50,) * 5, "first_at": ago(5 * 3600)}, ""),
        (KNOWN | {"last_at": ago(300)}, ""),
        (KNOWN | {"kind": "poison"}, "job_crashes"),
        (KNOWN | {"kind": "unknown_type"}, "unknown_type"),
    ],
)
def test_only_new_or_rising_errors_are_incidents(fields: dict[str, Any], kind: str) -> None:
    assert keys(error_groups=[error_group(**fields)]) == (kind and f"{kind}:billing:charge_card")


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"memory": None, "persistence": None, "clock_ahead_ms": None}, ""),
        ({"memory": replace(MEMORY, limit=126)}, ""),
        ({"memory": replace(MEMORY, limit=125)}, "memory_high"),
        ({"memory": replace(MEMORY, policy="allkeys-lru")}, "eviction"),
        ({"memory": replace(MEMORY, evicted=4)}, "keys_evicted"),
        ({"persistence": replace(DISK, append_ok=False)}, "appendonly_failing"),
        ({"persistence": replace(DISK, append_only=False)}, "appendonly_off"),
        ({"persistence": replace(DISK, snapshot_ok=False)}, "snapshot_failed"),
        ({"clock_ahead_ms": -1500}, "clock_skew"),
        ({"clock_ahead_ms": -1500, "latency_ms": 3000}, ""),
    ],
)
def test_unsafe_redis_is_an_incident(fields: dict[str, Any], expected: str) -> None:
    assert keys(servers=[replace(HEALTHY, **fields)]) == expected


def test_unknown_type_counts_its_waiting_and_its_dead_jobs():
    waiting = {"billing": {"charge_card": 3}}
    signals = Signals(waiting_types=waiting, error_groups=[error_group(kind="unknown_type", size=40)])

    [incident] = find_incidents(snapshot(queue("billing", ready=3), worker("billing")), signals)

    assert (incident.count, incident.cause.endswith("3 jobs wait, and 40 are dead.")) == (43, True)
    assert "state" in incident.action.path


@pytest.mark.parametrize(("ready", "oldest_s", "count"), [(0, None, 10), (2000, 1, 2010), (2000, 90, 2010)])
def test_queue_without_a_worker_keeps_its_start_and_counts_all_its_jobs(ready, oldest_s, count):
    unserved = replace(queue(ready=ready, oldest_s=oldest_s), overdue=10, overdue_s=600)

    [incident] = find_incidents(snapshot(unserved), Signals())

    assert (incident.since, incident.count) == (ago(600), count)


def test_every_failing_type_counts_the_jobs_that_are_still_dead() -> None:
    groups = [
        error_group(key="retried", size=0, total=3500),
        error_group(key="small", size=5),
        error_group(key="large", size=1500, kind="Declined", message="card of ada"),
        error_group(key="other", type="refund", size=1),
    ]

    charge, refund = find_incidents(snapshot(), Signals(error_groups=groups))

    assert (charge.count, charge.groups, charge.error) == (1505, ("large", "small"), "Declined: card of ada")
    assert (charge.is_critical, refund.is_critical) == (True, False)
    assert finding(charge).detail == "charge_card failed. 2 new errors in billing."


@pytest.mark.parametrize(
    ("first_s", "running", "text"),
    [
        (200, "v42", "failed in release v42. 2 new errors in billing, 1 of them only in this release."),
        (200, "v41", "only in this release. Rolled back to v41."),
        (420, "v42", "failed. 2 new errors in billing."),
    ],
    ids=["deployed", "rolled back", "older than the release"],
)
def test_failure_in_a_release_never_starts_before_that_release(first_s: int, running: str, text: str) -> None:
    groups = [
        error_group(key="large", size=50, releases=("v42",), first_at=ago(first_s)),
        error_group(key="older", size=5, releases=("v41", "v42"), first_at=ago(420)),
    ]
    deploys = [Deploy(ago(900), "v41"), Deploy(ago(300), "v42"), Deploy(ago(60), "v41", is_rollback=True)]

    [incident] = find_incidents(snapshot(worker(release=running)), Signals(error_groups=groups, deploys=deploys))

    assert finding(incident).detail.endswith(text)
    assert incident.since == ago(first_s)


@pytest.mark.parametrize(
    ("ages_s", "is_named"),
    [({}, False), ({"v41": 300}, False), ({"v40": 900, "v41": 300}, True), ({"v40": 900_000, "v41": 300_000}, False)],
    ids=["not recorded", "the only release", "a new release", "ran well for days"],
)
def test_a_release_is_named_only_if_the_error_came_with_it(ages_s, is_named):
    deploys = [Deploy(ago(seconds), name) for name, seconds in ages_s.items()]
    signals = Signals(error_groups=[error_group(releases=("v41",), first_at=ago(200))], deploys=deploys)

    [incident] = find_incidents(snapshot(), signals)

    assert ("release" in incident.title) is is_named


@pytest.mark.parametrize(("known", "text", "remedy"), [("other", "Deploy", ""), ("charge_card", "task now", "retry")])
def test_dead_jobs_of_an_unknown_type_can_be_retried_after_the_deploy(known, text, remedy):
    signals = Signals(error_groups=[error_group(kind="unknown_type")])

    [incident] = find_incidents(snapshot(worker(types=(known,))), signals)

    assert (text in incident.cause, incident.remedy) == (True, remedy)


@pytest.mark.parametrize(
    ("completions", "remedy"),
    [
        ((0, 0, 0, 4), ""),
        ((0, 9, 0, 9), ""),
        ((0, 90, 0, 90), ""),
        ((0, 0, 0, 9), ""),
        ((0, 0, 0, 90), "run_now"),
    ],
    ids=["down", "mostly down", "partly down", "just back", "back"],
)
def test_run_now_comes_first_only_after_the_outage(completions, remedy):
    attempts = Attempts((40, 0, 40, 0), sum(completions), 80 + sum(completions), completions=completions)
    failing = FailingType(attempts, Outage(ago(40), ago(20), (), "", 0, has_unfinished=True), retrying=40)

    [incident] = find_incidents(snapshot(), Signals(failing_types={("billing", "charge_card"): failing}))

    assert incident.remedy == remedy


@pytest.mark.parametrize(("group", "remedy"), [("01234567-other", "retry"), ("other", "")])
def test_retry_is_not_offered_for_a_group_with_jobs_of_other_types(group, remedy):
    [incident] = find_incidents(snapshot(), Signals(error_groups=[error_group(key=group)]))

    assert incident.remedy == remedy


@pytest.mark.parametrize("job_type", ["", 'a "b" & c:d', "x" * 500, "\x00\n"])
def test_damaged_job_type_does_not_break_the_rules(job_type: str) -> None:
    groups = [error_group(type=job_type), error_group(type=job_type, kind="poison")]

    assert len(find_incidents(snapshot(), Signals(error_groups=groups))) == 2


@pytest.mark.parametrize(
    ("crash", "has_held", "seen_ago_s", "expected"),
    [
        ({}, False, 60, "worker_lost"),
        ({}, False, 3000, "worker_lost leases_lost"),
        ({"dismissed_crash_at": ago(60)}, False, 3000, "worker_lost"),
        ({"dismissed_crash_at": ago(2000)}, False, 3000, "worker_lost leases_lost"),
        ({"crashed_jobs": [LostJob("1", "billing", "pay", "retrying")]}, True, 60, "job_crashes"),
        ({"crashed_jobs": [LostJob("1", "billing", "pay", "retrying")]}, False, 60, "job_crashes worker_lost"),
        ({"error_groups": [error_group(kind="poison", size=1, last_at=ago(50))]}, True, 60, "job_crashes"),
        ({"error_groups": [error_group(kind="poison", size=1, last_at=ago(50))]}, False, 60, "job_crashes worker_lost"),
    ],
)
def test_one_crash_opens_one_incident(crash, has_held, seen_ago_s, expected):
    lost = worker("billing", state=WorkerState.LOST, last_seen_at=ago(seen_ago_s))
    throughput = [Point(ago(9), 0, 0, 0, 0, 0, recovered=2, fenced=0)]
    signals = Signals(throughput=throughput, crash_holders={("billing", "pay"): [lost.id] * has_held}, **crash)

    assert " ".join(incident.kind for incident in find_incidents(snapshot(lost), signals)) == expected


@pytest.mark.parametrize(
    ("fault", "kind"), [({"has_too_few_replicas": True}, "replicas_missing"), ({"role": "slave"}, "read_only")]
)
def test_workers_are_not_blamed_while_redis_rejects_their_heartbeats(fault, kind):
    seen = snapshot(SLOW, worker("mail", state=WorkerState.LOST, id="w"))

    incidents = find_incidents(seen, Signals(servers=[replace(HEALTHY, **fault)]))

    assert [incident.kind for incident in incidents] == [kind]
