"""The five-minute tours of the two forerunners, told once more to a real server and a real worker."""

import signal
from collections.abc import Iterator
from typing import Any

import httpx
import pytest

from tests.support import Process, eventually_sync, free_port
from tests.support.leaseforge_processes import SharedServer, start_worker
from tests.support.processes import StartProcess

pytestmark = pytest.mark.timeout(240)


class Site:
    """The server, workers, and an operator's client."""

    def __init__(self, start: StartProcess, api_server: SharedServer) -> None:
        self.server = api_server.process.process
        self.http = api_server.process.client(api_server.admin)
        self.worker_url = f"http://127.0.0.1:{free_port()}"
        self._start = start
        self._redis_url = api_server.redis_url

    def start_worker(self, concurrency: int = 4) -> Process:
        """Starts a worker with the demo tasks, on every queue."""
        return start_worker(
            self._start,
            self._redis_url,
            *("--demo", "--queues", "*", "--concurrency", str(concurrency)),
            METRICS_ADDR=self.worker_url.removeprefix("http://"),
            RETRY_DELAY="0.1",
        )

    def ask(self, path: str, *, status: int = 200, method: str = "GET", **sent: Any) -> httpx.Response:
        """One request as the logged-in operator, which must be answered with `status`."""
        answer = self.http.request(method, path, **sent)
        assert answer.status_code == status, f"{method} {path}: {answer.status_code} {answer.text}"
        return answer

    def wait_for(self, path: str, **wanted: Any) -> dict[str, Any]:
        """What is at `path`, once these fields have these values."""

        def seen() -> dict[str, Any] | None:
            found: dict[str, Any] = self.ask(path).json()
            return found if {name: found.get(name) for name in wanted} == wanted else None

        shown = eventually_sync(seen, within_s=60)
        assert shown is not None
        return shown


@pytest.fixture
def site(processes: StartProcess, api_server: SharedServer) -> Iterator[Site]:
    site = Site(processes, api_server)
    yield site
    site.http.close()


@pytest.mark.slow
def test_taskforges_five_minutes(site: Site) -> None:
    worker = site.start_worker()
    ready = {"status": "ready", "redis": "ok"}
    eventually_sync(lambda: httpx.get(f"{site.worker_url}/ready", timeout=10).json() == ready)
    assert site.ask("/health").json() == {"status": "ok", "redis": "ok"}

    taken = site.ask("/enqueue", method="POST", json={"type": "generate_pdf", "priority": 5, "payload": {}})
    job_id = taken.headers["x-job-id"]
    done = site.wait_for(f"/jobs/{job_id}", status="completed")
    assert (done["type"], done["priority"], done["attempts"], done["max_retries"]) == ("generate_pdf", 5, 1, 3)
    site.server.wait_for_output(job_id)
    assert "job_enqueued" in site.server.output()
    assert "leaseforge_" in httpx.get(f"{site.worker_url}/metrics", timeout=10).text

    unsupported = {"type": "unsupported", "max_retries": 2, "payload": {}}
    failing = site.ask("/enqueue", method="POST", json=unsupported).headers["x-job-id"]
    dead = site.wait_for(f"/jobs/{failing}", status="dead")
    assert (dead["attempts"], bool(dead["error"])) == (2, True)
    assert [job["id"] for job in site.ask("/dlq").json()] == [failing]
    replayed = site.ask(f"/dlq/{failing}/retry", method="POST").json()
    # The worker may have it already.
    assert (replayed["id"], replayed["status"] in ("pending", "processing", "retrying")) == (failing, True)
    site.wait_for(f"/jobs/{failing}", status="dead", attempts=2)
    site.ask(f"/dlq/{job_id}/retry", method="POST", status=409)

    worker.signal(signal.SIGTERM)
    assert worker.wait(within_s=60) == 0
    nap = {"type": "sleep", "payload": {"duration_ms": 50}}
    ids = [
        site.ask("/enqueue", method="POST", json=nap | {"priority": priority}).headers["x-job-id"]
        for priority in (0, -5, 10, 5)
    ]
    worker = site.start_worker(concurrency=1)
    ended = [site.wait_for(f"/jobs/{one}", status="completed") for one in ids]
    assert [job["priority"] for job in sorted(ended, key=lambda job: str(job["completed_at"]))] == [10, 5, 0, -5]
    worker.signal(signal.SIGTERM)
    assert worker.wait(within_s=60) == 0


@pytest.mark.slow
def test_forgequeues_whole_console_api(site: Site) -> None:
    def counts(queue: str) -> dict[str, int]:
        found: dict[str, int] = site.ask(f"/api/queues/{queue}").json()["counts"]
        return found

    def post(path: str, status: int = 200, **body: Any) -> Any:
        return site.ask(path, method="POST", status=status, json=body).json()

    assert site.ask("/api/auth/config").json()["password"] is True
    assert site.ask("/api/auth/me").json()["username"] == "admin"
    assert "version" in site.ask("/api/system/version").json()

    # Nobody works yet: what is enqueued stays where it is.
    echo = post("/api/jobs", 201, type="echo", payload={"to": "a@b.com"}, queue="mail")["id"]
    doomed = post("/api/jobs", 201, type="fail", queue="mail", max_attempts=1)["id"]
    later, never = (post("/api/jobs", 201, type="echo", queue="mail", delay_seconds=3600)["id"] for _ in range(2))
    assert [queue["name"] for queue in site.ask("/api/queues").json()["items"]] == ["mail"]
    listed = site.ask("/api/queues/mail/jobs").json()["items"]
    assert [job["id"] for job in listed] == [echo, doomed]
    assert [job["id"] for job in site.ask("/api/delayed").json()["items"]] == [later, never]
    assert site.ask("/api/system/stats").json()["enqueued"] == 4
    assert post("/api/queues/mail/pause", reason="printer on fire")["paused"] is True

    worker = site.start_worker()
    [shown] = eventually_sync(lambda: site.ask("/api/workers").json()["items"], within_s=60)
    assert site.ask(f"/api/workers/{shown['id']}").json()["slots"] == 4
    assert (counts("mail")["ready"], counts("mail")["running"]) == (2, 0)
    post("/api/queues/mail/resume")
    site.wait_for(f"/api/jobs/{echo}", status="completed")
    site.wait_for(f"/api/jobs/{doomed}", status="dead")

    assert post(f"/api/delayed/{later}/promote")["id"] == later
    site.wait_for(f"/api/jobs/{later}", status="completed")
    site.ask(f"/api/delayed/{never}", method="DELETE", status=204)
    assert site.ask(f"/api/jobs/{never}").json()["status"] == "cancelled"
    post(f"/api/jobs/{echo}/requeue")
    site.wait_for(f"/api/jobs/{echo}", status="completed", replays=1)

    assert [job["id"] for job in site.ask("/api/dlq").json()["items"]] == [doomed]
    post(f"/api/dlq/{doomed}/retry")
    site.wait_for(f"/api/jobs/{doomed}", status="dead", replays=1)
    post(f"/api/jobs/{doomed}/retry")
    site.wait_for(f"/api/jobs/{doomed}", status="dead", replays=2)
    site.ask(f"/api/dlq/{doomed}", method="DELETE", status=204)
    for _ in range(2):
        post("/api/jobs", 201, type="fail", queue="reports", max_attempts=1)
    eventually_sync(lambda: site.ask("/api/dlq").json()["total"] == 2, within_s=60)
    assert post("/api/dlq/purge")["removed"] == 2

    post("/api/queues/mail/pause")
    post("/api/jobs", 201, type="echo", queue="mail")
    assert post("/api/queues/mail/purge")["removed"] == 1
    site.ask(f"/api/jobs/{echo}", method="DELETE", status=204)
    site.ask(f"/api/jobs/{echo}", status=404)
    points = site.ask("/api/metrics/throughput", params={"queue": "mail"}).json()["points"]
    assert sum(point["completed"] for point in points) == 3

    assert post(f"/api/workers/{shown['id']}/stop", 202, reason="the tour is over")["id"] == shown["id"]
    assert worker.wait(within_s=60) == 0
