"""`make test-pods`: the installation of kubernetes.md in real pods, through a restart of Redis and two rollouts."""

import os
import re
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import datetime
from pathlib import Path

import httpx
import pytest

from tests.deploy.kubernetes_rendering import KUBERNETES
from tests.deploy.pods.cluster import KUBECTL, WAIT_S
from tests.deploy.pods.installation import CREATE_ADMIN, install_in_context, install_in_kind
from tests.support import eventually_sync

pytestmark = [pytest.mark.soak, pytest.mark.timeout(0)]  # each step has its own limit

CONTEXT = os.environ.get("LEASEFORGE_TEST_CONTEXT")
OVERLAY = Path(os.environ.get("LEASEFORGE_TEST_OVERLAY") or KUBERNETES / "overlays/kind").resolve()
REQUEST_GAP_S = WAIT_S / 1000
"""A slow node also gets fewer requests."""


def test_no_job_is_lost_and_no_request_fails_while_pods_are_replaced(tmp_path):
    installation = install_in_context(tmp_path, OVERLAY, CONTEXT) if CONTEXT else install_in_kind(tmp_path, OVERLAY)
    with installation as (cluster, url), httpx.Client(base_url=url, timeout=WAIT_S, trust_env=False) as api:
        say(f"ready: {', '.join(cluster.wait_until_ready())}")
        sign_in(cluster, api)
        run_first_job(api)
        delete_redis_during_a_job(cluster, api)
        roll_out_workers_during_a_long_job(cluster, api)
        roll_out_servers_under_requests(cluster, api)


def sign_in(cluster, api):
    [password] = re.findall(r"^password: (.+)$", cluster.run(CREATE_ADMIN), re.MULTILINE)
    login = {"username": "ada", "password": password}
    wait_for_response(api, "/ready")  # Traefik learns of ready pods a little later

    page = api.post("/console/login", data=login, headers={"Sec-Fetch-Site": "same-origin"}, follow_redirects=True)
    assert (page.status_code, page.url.path) == (200, "/console")
    api.cookies.clear()
    token = api.post("/api/auth/login", json=login).raise_for_status().json()["access_token"]
    api.headers["Authorization"] = f"Bearer {token}"
    say("the first administrator has signed in")


def run_first_job(api):
    job = wait_for_job(api, enqueue(api, "echo", {"hello": "world"}), status="completed")

    assert job["result"] == {"hello": "world"}
    say("the first job has completed")


def delete_redis_during_a_job(cluster, api):
    cluster.follow_logs("leaseforge-redis")
    delayed = [enqueue(api, "echo", number, delay_seconds=60) for number in range(20)]
    running = enqueue(api, "sleep", {"duration_ms": 30_000})
    wait_for_job(api, running, status="running")

    cluster.run(f"{KUBECTL} delete pod leaseforge-redis-0")
    cluster.wait_until_ready()

    jobs = [wait_for_job(api, job_id, status="completed") for job_id in [running, *delayed]]
    assert [job["result"] for job in jobs] == [None, *range(20)]
    redis_replaced_at = cluster.get("pod/leaseforge-redis-0")["metadata"]["creationTimestamp"]
    assert datetime.fromisoformat(jobs[0]["finished_at"]) > datetime.fromisoformat(redis_replaced_at)
    check_no_container_restarted(cluster)
    say(f"Redis was deleted: {len(jobs)} jobs completed, the running one at attempt {jobs[0]['attempts']}")


def roll_out_workers_during_a_long_job(cluster, api):
    job_id = enqueue(api, "sleep", {"duration_ms": 3_600_000}, timeout_seconds=7200)
    wait_for_job(api, job_id, status="running")

    roll_out(cluster, "leaseforge-worker")

    job = wait_for_job(api, job_id, status="running")
    assert {attempt["outcome"] for attempt in job["history"]} == {"released"}
    assert (job["failures"], job["recoveries"]) == (0, 0)
    say(f"the workers rolled out: the long job runs again, at attempt {job['attempts']} with no failure")


def roll_out_servers_under_requests(cluster, api):
    outcomes, job_ids, has_ended = Counter(), [], threading.Event()

    def send_requests(headers):
        with httpx.Client(base_url=api.base_url, headers=headers, timeout=60, trust_env=False) as client:
            while not has_ended.wait(REQUEST_GAP_S):
                try:
                    job_ids.append(enqueue(client, "echo", None))
                    outcomes["succeeded"] += 1
                except httpx.HTTPError as error:
                    outcomes["failed"] += 1
                    say(f"a request failed: {error!r:.80}")

    with ThreadPoolExecutor() as pool:
        # One client keeps its connection, and the other opens a new one for each request.
        clients = pool.map(send_requests, [{**api.headers, "connection": kind} for kind in ("keep-alive", "close")])
        try:
            roll_out(cluster, "leaseforge-server")
        finally:
            has_ended.set()
        list(clients)

    say(f"the servers rolled out: {outcomes['failed']} of {outcomes.total()} requests failed")
    assert list(outcomes) == ["succeeded"]
    for job_id in job_ids:
        wait_for_job(api, job_id, status="completed")
    say(f"their {len(job_ids)} jobs have completed")


def roll_out(cluster, name):
    """Replaces the pods of a Deployment, and waits until the old ones are gone."""
    cluster.follow_logs(name)
    cluster.run(f"{KUBECTL} rollout restart deploy/{name}")
    cluster.run(f"{KUBECTL} rollout status deploy/{name}")
    cluster.wait_until_ready()
    check_no_container_restarted(cluster)


def check_no_container_restarted(cluster):
    for pod in cluster.list_pods():
        assert not any(status["restartCount"] for status in pod["status"]["containerStatuses"]), pod["metadata"]["name"]


def enqueue(api, task, payload, **options):
    body = {"type": task, "payload": payload, "keep_result_seconds": 86_400, **options}
    return api.post("/api/jobs", json=body).raise_for_status().json()["id"]


def wait_for_job(api, job_id, *, status):
    return wait_for_response(api, f"/api/jobs/{job_id}", lambda response: response.json()["status"] == status).json()


def wait_for_response(api, path, is_expected=bool):
    def get():
        # After an outage of Redis, the Service can still be without a ready server.
        with suppress(httpx.TransportError):
            response = api.get(path)
            assert response.is_success, response.text
            assert is_expected(response), response.text
            return response

    return eventually_sync(get, within_s=WAIT_S, every_s=1)


def say(text):
    print(time.strftime("%H:%M:%S", time.gmtime()), text)
