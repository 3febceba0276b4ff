"""When the incident of a failing type names a worker or a host."""

from dataclasses import replace

import pytest

from leaseforge.features.workers.model import RecentAttempts, TypeAttempts, WorkerState
from leaseforge_control.incidents.model import IncidentRecord, Signals
from leaseforge_control.incidents.rules import find_incidents
from tests.console.sample import NOW, error_group, snapshot, worker

TYPE = ("billing", "charge_card")
DEAD = Signals(error_groups=[error_group(size=60)], confirmed_suspects={TYPE: "a:1"})
ORDINARY = "charge_card failed"


def counting(name, completed=0, failed=0, *, streak=0, queue="billing", **fields):
    """A worker named `host:pid` with these attempts."""
    host, _, pid = name.partition(":")
    attempts = RecentAttempts(completed, failed, (TypeAttempts(queue, "charge_card", completed, failed, streak),))
    return worker(**{"id": name, "host": host, "pid": int(pid), "release": "1.4.2", "attempts": attempts} | fields)


BAD, GOOD = counting("a:1", failed=60), counting("b:1", completed=60)


@pytest.mark.parametrize(
    ("workers", "suspect"),
    [
        pytest.param([BAD, GOOD], "a:1", id="one of two"),
        pytest.param([BAD, counting("a:2", 60)], "a:1", id="its neighbour completes"),
        pytest.param([BAD, counting("a:2", 60, 1)], "a:1", id="its neighbour fails rarely"),
        pytest.param([BAD, counting("a:2", failed=3), GOOD], "host a", id="a host"),
        pytest.param([counting("a:1", failed=10), counting("a:2", failed=10), GOOD], "host a", id="twenty on a host"),
        pytest.param([counting("a:1", failed=19), GOOD], "", id="too few failures"),
        pytest.param([BAD, counting("b:1", 60, 6)], "a:1", id="nearly all failures"),
        pytest.param([BAD, counting("b:1", 60, 7)], "", id="others fail too"),
        pytest.param([BAD], "", id="alone"),
        pytest.param([BAD, counting("b:1", 4)], "", id="others ran too few"),
        pytest.param([BAD, counting("b:1", 60, queue="other")], "", id="others serve another queue"),
        pytest.param([BAD, counting("b:1", 60, state=WorkerState.QUIET)], "", id="others stopped before"),
        pytest.param([counting("a:1", 3000, 60), GOOD], "", id="a large worker with rare failures"),
        pytest.param([counting("a:1", 10, 60, streak=10), GOOD], "", id="others started after an outage"),
        pytest.param([counting("a:1", attempts=None), GOOD], "", id="older worker"),
        pytest.param([counting("a:1", failed=60, state=WorkerState.LOST), GOOD], "", id="lost worker"),
    ],
)
def test_a_worker_is_named_only_if_it_fails_what_others_complete(workers, suspect):
    signals = replace(DEAD, confirmed_suspects={TYPE: suspect or "a:1"})

    [incident] = [each for each in find_incidents(snapshot(*workers), signals) if each.kind == "type_failing"]

    assert incident.title == (f"charge_card fails on {suspect}" if suspect else ORDINARY)


def test_a_bad_worker_opens_an_incident_although_its_jobs_complete_elsewhere():
    signals, busy = replace(DEAD, error_groups=[error_group(size=0)]), counting("b:1", 6000)

    [incident] = find_incidents(snapshot(BAD, busy), signals)

    assert (incident.key, incident.worker, incident.count) == ("type_failing:billing:charge_card", "a:1", 60)
    assert (incident.error, incident.suspect.running_ids) == ("GatewayTimeout: no answer in * s", ("a:1",))
    assert not find_incidents(snapshot(counting("a:1", failed=60, state=WorkerState.QUIET), busy), signals)


def test_a_release_that_only_the_suspect_runs_is_mentioned():
    [canary] = find_incidents(snapshot(counting("a:1", failed=60, release="1.5"), GOOD), DEAD)
    [same] = find_incidents(snapshot(BAD, GOOD), DEAD)

    assert canary.cause == f"{same.cause} They do not run its release, 1.5."


@pytest.mark.parametrize(
    ("workers", "title", "running"),
    [
        ([GOOD], "charge_card fails on a:1", ()),
        ([counting("a:1", state=WorkerState.QUIET), GOOD], "charge_card fails on a:1", ()),
        ([counting("a:1"), GOOD], "charge_card fails on a:1", ("a:1",)),
        ([counting("a:1", 9, streak=9), GOOD], "charge_card fails on a:1", ()),
        ([counting("b:1", failed=5)], ORDINARY, None),
    ],
    ids=["stopped", "quiet", "idle", "mended", "others fail now"],
)
def test_dead_jobs_keep_their_explanation_after_the_counts_are_gone(workers, title, running):
    [first] = find_incidents(snapshot(BAD, GOOD), DEAD)
    later = replace(snapshot(*workers), incident_records={first.key: IncidentRecord("1", first, NOW)})

    [incident] = find_incidents(later, DEAD)

    assert (incident.title, incident.suspect and incident.suspect.running_ids) == (title, running)
