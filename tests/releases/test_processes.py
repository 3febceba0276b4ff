"""A server and a worker of the latest release work beside today's, and take over again after a rollback."""

import re
import subprocess
import sys
from dataclasses import dataclass

import httpx
import pytest

from leaseforge import Client
from leaseforge_cli.commands.acl import user_rules
from tests.releases.add import checkout
from tests.releases.dumps import LATEST
from tests.support import Process, eventually_sync
from tests.support.audit import audit_all
from tests.support.leaseforge_processes import ROOT, ServerProcess, start_api_server, start_worker
from tests.support.processes import ProcessGroup
from tests.support.raw_client import raw_client

TASKS = """
import os, time
import leaseforge
from leaseforge import Continue, PermanentFailure, Steps, task

RELEASE = os.environ["RELEASE"]
assert leaseforge.__file__.startswith(os.environ["CODE"])

@task
def note(number: int) -> list:
    time.sleep(0.01)
    return [RELEASE, time.time()]

@task
def decline() -> None:
    raise PermanentFailure("declined")

@task
def trip() -> list:
    steps = Steps()
    before = steps.run("before", lambda: RELEASE)
    return [before, steps.wait_for("go", str, timeout=600), RELEASE]

@task
def crawl(seen: list[str]):
    if len(seen) == 2:
        return [*seen, RELEASE]
    return Continue(payload={"seen": [*seen, RELEASE]}, after=0 if seen else 600)

@task(queue="shared")
def invoice(customer: str, release: str) -> str:
    return customer

@task(max_attempts=1)
def bill(by_position: bool) -> list:
    steps = Steps()
    customers = "ab" if by_position or RELEASE == "new" else "ba"
    jobs = [invoice.job(customer, RELEASE) for customer in customers]
    if RELEASE == "new":
        jobs = dict(enumerate(jobs) if by_position else zip(customers, jobs))
    invoices = steps.map("invoices", jobs)
    steps.wait_for("go", str, timeout=600)
    return list(zip(customers, invoices))
"""


@dataclass
class Deployment:
    """The processes of one release. `http` is signed in at its server."""

    server: ServerProcess
    worker: Process
    http: httpx.Client

    def enqueue(self, type: str, payload: object = None, **options: object) -> str:
        body = {"type": type, "payload": payload, "queue": "shared", **options}
        return self.http.post("/api/jobs", json=body).raise_for_status().json()["id"]

    def job(self, job_id: str) -> dict:
        return self.http.get(f"/api/jobs/{job_id}").raise_for_status().json()


@pytest.fixture
def deploy(redis_url, tmp_path):
    """Starts the "old" or the "new" release. Forked processes would have today's code."""
    (tmp_path / "shared_tasks.py").write_text(TASKS)
    clients = []
    with checkout(LATEST.commit) as (old_code, old_env), ProcessGroup(tmp_path) as start:

        def deploy(release: str) -> Deployment:
            code, path = (old_code, f"{tmp_path}:{old_env['PYTHONPATH']}") if release == "old" else (ROOT, tmp_path)
            env = {"PYTHONPATH": str(path), "RELEASE": release, "CODE": str(code)}
            server = start_api_server(start, redis_url, env=env)
            worker = start_worker(start, redis_url, "shared_tasks", "--queues", "shared", "--concurrency", "2", env=env)
            clients.append(server.client(server.login()))
            return Deployment(server, worker, clients[-1])

        yield deploy
        for http in clients:
            http.close()
    with raw_client(redis_url) as raw:
        audit_all(raw, "shared")


def test_both_releases_share_jobs_and_accounts(deploy, redis_url):
    old, new = deploy("old"), deploy("new")
    both = (old, new)

    with Client(redis_url) as client:
        client.pause("shared")
        plain = [both[number % 2].enqueue("note", {"number": number}) for number in range(100)]
        line = [both[number % 2].enqueue("note", {"number": number}, key="a", ordered=True) for number in range(20)]
        dead = [each.enqueue("decline") for each in both]
        client.resume("shared")

        assert {client.result(job_id, timeout=60)[0] for job_id in plain} == {"old", "new"}
        times = [client.result(job_id, timeout=60)[1] for job_id in line]
        assert times == sorted(times)
        assert [client.wait(job_id, timeout=60).state for job_id in dead] == ["dead", "dead"]

    for job_id in (*plain, *line, *dead):
        seen = [[each.job(job_id).get(field) for field in ("status", "attempts", "result", "error")] for each in both]
        assert seen[0] == seen[1]
        assert seen[0][1] == 1
    for issuer, reader in (both, both[::-1]):
        assert len(reader.http.get("/api/workers", headers=issuer.http.headers).json()["items"]) == 2


@pytest.mark.parametrize(("first", "second"), [("old", "new"), ("new", "old")], ids=["upgrade", "rollback"])
def test_other_release_continues_workflows_pages_and_a_bulk_operation(deploy, redis_url, first, second):
    before = deploy(first)
    with Client(redis_url) as client:
        trip, dead = before.enqueue("trip"), before.enqueue("decline")
        crawl = before.enqueue("crawl", {"seen": []})
        eventually_sync(lambda: len(client.steps(trip)) == 2 and client.job(crawl).parts == 1)
        client.wait(dead, timeout=60)
        request = {"action": "delete", "q": "state:dead"}
        operation = "/api/bulk/" + before.http.post("/api/bulk", json=request).raise_for_status().json()["id"]

        after = deploy(second)
        before.worker.end()
        before.server.process.end()
        client.signal(trip, "go", "now")
        client.run_now(crawl)
        eventually_sync(lambda: after.http.get(operation).json()["state"] == "ready", within_s=60)
        after.http.post(f"{operation}/run").raise_for_status()

        assert client.result(trip, timeout=60) == [first, "now", second]
        assert client.result(crawl, timeout=60) == [first, second, second]
        eventually_sync(lambda: after.http.get(operation).json()["counts"]["done"] == 1, within_s=60)


def test_latest_release_matches_changed_jobs_by_position_only_if_their_keys_are_positions(deploy, redis_url):
    new = deploy("new")
    with Client(redis_url) as client:
        by_position, by_name = (new.enqueue("bill", {"by_position": value}) for value in (True, False))
        eventually_sync(lambda: len(client.steps(by_position)) == len(client.steps(by_name)) == 2, within_s=60)
        new.worker.end()
        deploy("old")

        client.signal(by_position, "go", "now")
        client.signal(by_name, "go", "now")

        assert client.result(by_position, timeout=60) == [["a", "a"], ["b", "b"]]
        assert client.wait(by_name, timeout=60).state == "dead"


@pytest.mark.one_server
def test_latest_release_starts_as_the_redis_users_of_today(redis_url, tmp_path):
    """An old process can restart during a deploy, and a rollback keeps the ACL file."""
    with raw_client(redis_url) as raw, checkout(LATEST.commit) as (_, env), ProcessGroup(tmp_path) as start:
        for name, rules in user_rules().items():
            raw.execute_command("ACL", "SETUSER", name, "on", "nopass", *rules.split())
        urls = [re.sub("//(.*@)?", f"//leaseforge-{role}:any@", redis_url) for role in ("server", "worker")]
        try:
            server = start_api_server(start, urls[0], env={"PYTHONPATH": env["PYTHONPATH"]})
            with start_worker(start, urls[1], "--demo", env={"PYTHONPATH": env["PYTHONPATH"]}):
                with server.client(server.login()) as http:
                    job = http.post("/api/jobs", json={"type": "echo", "payload": 7}).raise_for_status().json()

                with Client(redis_url) as client:
                    assert client.result(job["id"], timeout=60) == 7
        finally:
            raw.acl_deluser(*user_rules())


def test_latest_release_can_import_the_programs_of_the_long_trials():
    """Those trials run only before a release."""
    program = "import e2e.bad_day.producer, tests.api.bulk.working_tasks, tests.faults.tasks"

    with checkout(LATEST.commit) as (_, env):
        done = subprocess.run([sys.executable, "-c", program], cwd=ROOT, env=env, capture_output=True, check=False)

    assert done.returncode == 0, done.stderr.decode()
