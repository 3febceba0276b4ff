"""Workflows, expiring jobs and held jobs of every release continue on today's worker."""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from leaseforge import Client
from tests.cluster.topologies import running_databases
from tests.releases.dumps import RELEASES, as_cases
from tests.support import eventually_sync
from tests.support.leaseforge_processes import start_worker
from tests.support.processes import ProcessGroup

WITH_STEPS = [release for release in RELEASES if "finished_steps" in release.facts]
WORKER = ("tests.releases.tasks", "tests.releases.workflows", "--queues", "flows,flows-idle,flows-stuck")


@dataclass
class Continued:
    """Today's worker on the data of a release, after every wait got its answer."""

    facts: dict[str, Any]
    client: Client
    ledger: Path

    def result(self, name: str) -> Any:
        return self.client.result(self.facts["jobs"][name], timeout=60)

    def state(self, name: str) -> str:
        return self.client.job(self.facts["jobs"][name]).state


@pytest.fixture(scope="module", params=as_cases(WITH_STEPS))
def continued(request, fork_server, tmp_path_factory) -> Iterator[Continued]:
    facts, folder = request.param.facts, tmp_path_factory.mktemp(request.param.commit)
    jobs = facts["jobs"]
    with running_databases(folder / "redis") as databases, ProcessGroup(folder, fork_server) as start:
        url = databases.clean_database()
        request.param.load(url)
        with Client(url) as client:
            for name in ("trip-signal", "trip-early"):
                client.signal(jobs[name], "wait", "now")
            for name in ("child-called", "child-waiting"):
                client.signal(jobs[name], "go")
            client.decide(jobs["trip-approval"], "wait", approved=True)
            for name in ("trip-dead-parent", "dead-step"):
                client.retry(jobs[name])
            start_worker(start, url, *WORKER, "--lease", "2", env={"STEP_LEDGER": str(folder / "ledger")})
            yield Continued(facts, client, folder / "ledger")


def test_each_workflow_continues_and_no_finished_step_runs_again(continued):
    expected = {
        "trip-sleep": None,
        "trip-signal": "now",
        "trip-early": ["now", "early"],
        "trip-unstarted": "early",
        "trip-timeout": "too late",
        "trip-approval": True,
        "trip-call": "called",
        "trip-map": ["completed", "failed", "retrying", "waiting", "running", "scheduled", "ready", "failed", "failed"],
        "trip-dead-parent": ["good", "bad"],
        "dead-step": "dead-step",
    }

    assert {name: continued.result(name) for name in expected} == expected

    assert continued.state("trip-long-sleep") == "scheduled"
    steps = [f"{name.removeprefix('trip-')}: after" for name in expected if name.startswith("trip-")]
    steps += [f"{name}: before" for name in ("unstarted", "scheduled", "ready")]
    steps += [f"{name}: work" for name in ("called", "retrying", "waiting", "running", "scheduled", "ready")]
    steps += ["dead-step: work", "bad: work"]
    # The retry of a parent replaces a failed child of b508b056 with a new job, which has no finished step.
    repeated = ["bad: before"] if continued.facts["version"] == "1.0.0rc2" else []
    assert sorted(continued.ledger.read_text().splitlines()) == sorted(steps + repeated)
    assert set(steps + repeated) & set(continued.facts["finished_steps"]) == set(repeated)


def test_only_jobs_past_their_time_expire(continued):
    continued.result("expires-late")

    eventually_sync(lambda: continued.state("expires-soon") == "cancelled")
    assert continued.client.job(continued.facts["jobs"]["expires-soon"]).reason == "expired"


def test_a_burst_goes_on_and_runs_once_with_its_last_payload(continued):
    job_id = continued.facts["jobs"]["debounced"]

    again = continued.client.enqueue("echo", "newest", queue="flows", unique="burst", debounce=60, created_by="admin")
    continued.client.run_now(job_id)

    assert again.id == job_id
    assert continued.result("debounced") == "newest"


def test_paused_key_holds_its_jobs_until_it_is_resumed(continued):
    continued.client.result(continued.client.enqueue("echo", queue="flows", key="other"), timeout=60)
    assert continued.state("held") == "scheduled"

    continued.client.resume("flows", key="acme")

    continued.result("held")
    assert continued.state("held") == "completed"
