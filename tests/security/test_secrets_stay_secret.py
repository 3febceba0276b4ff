"""Canary secrets are driven through a whole server and a worker; none may come out where people look."""

import json
import subprocess
from collections.abc import Callable

import httpx
import pytest

from tests.security.conftest import Serve
from tests.support import Process, eventually_sync, free_port
from tests.support.leaseforge_processes import LEASEFORGE, PASSWORD, SECRET, ServerProcess
from tests.support.programs import find_program

PAYLOAD_SECRET = "canary-payload-4f7a"
WRONG_PASSWORD = "canary-wrong-password-81bc"
TYPED_AS_NAME = "canary-typed-as-name-77de"
CODE = "canary-code-cc21"


@pytest.mark.system
def test_no_secret_comes_out_of_logs_metrics_trail_errors_or_process_lists(
    serve: Serve, processes: Callable[..., Process], redis_url: str
) -> None:
    server = serve(LOG_LEVEL="debug")
    metrics = f"127.0.0.1:{free_port()}"
    worker = processes(
        [*LEASEFORGE, "worker", "--demo"],
        env={
            "LEASEFORGE_REDIS_URL": redis_url,
            "LEASEFORGE_LOG_LEVEL": "debug",
            "LEASEFORGE_METRICS_ADDR": metrics,
        },
    )
    admin = server.login()
    said, secrets = _use_everything(server, admin)
    with server.client() as client:
        eventually_sync(lambda: _is_over(server, admin, said["job"]), within_s=60)
        done = client.get(f"/api/jobs/{said['job']}", headers=admin).json()
        assert done["result"]["password"] == "[masked]"
        seen = {
            "job": json.dumps(done),
            "metrics": client.get("/metrics").text,
            "worker's metrics": httpx.get(f"http://{metrics}/metrics").text,
            "audit trail": client.get("/api/audit/export", headers=admin).text,
            "an error": client.get("/api/jobs/nowhere", headers=admin).text,
            "a page that is missing": client.get(f"/console/{CODE}x").text.replace(CODE, ""),
            "ps": subprocess.run(
                [find_program("ps"), "axww", "-o", "args"], capture_output=True, text=True, check=True
            ).stdout,
        }
    server.process.end()
    worker.end()
    seen |= {"the server's log": server.process.output(), "the worker's log": worker.output()}

    assert [place for place, text in seen.items() if not text] == []
    for place, text in seen.items():
        for name, secret in secrets.items():
            assert secret not in text, f"{name} is in {place}"


def _is_over(server: ServerProcess, admin: dict[str, str], job_id: str) -> bool:
    with server.client() as client:
        status = client.get(f"/api/jobs/{job_id}", headers=admin).json()["status"]
    return bool(status in ("completed", "dead", "retrying"))


def _use_everything(server: ServerProcess, admin: dict[str, str]) -> tuple[dict[str, str], dict[str, str]]:
    """Every secret this product knows, used once: the id of a job, and the secrets by name."""
    with server.client() as client:
        token = client.post("/api/tokens", json={"name": "t", "role": "viewer"}, headers=admin).json()["token"]
        client.get("/api/queues", headers={"Authorization": f"Bearer {token}"})
        client.get("/api/queues", headers={"Authorization": f"Bearer {token}x"})
        client.post("/api/auth/login", json={"username": "admin", "password": WRONG_PASSWORD})
        client.post("/api/auth/login", json={"username": TYPED_AS_NAME, "password": "x"})
        client.get(f"/api/auth/oidc/callback?code={CODE}&state={CODE}")
        payload = {"password": PAYLOAD_SECRET, "nested": [{"api_key": PAYLOAD_SECRET}]}
        # Another caller enqueues, because the creator of a job gets its real result.
        service = {"name": "shop", "role": "producer", "kind": "service"}
        shop_token = client.post("/api/tokens", json=service, headers=admin).json()["token"]
        shop = {"Authorization": f"Bearer {shop_token}"}
        job = client.post("/api/jobs", json={"type": "echo", "payload": payload}, headers=shop).json()["id"]
        client.post("/api/jobs", json={"type": "echo", "payload": payload, "queue": "a b"}, headers=admin)
        new_user = {"username": "ada", "roles": ["viewer"], "password": WRONG_PASSWORD}
        client.post("/api/users", json=new_user, headers=admin)
        page = client.post(
            "/console/login",
            data={"username": "admin", "password": PASSWORD},
            headers={"Sec-Fetch-Site": "same-origin"},
        )
        cookie = page.headers["set-cookie"].partition(";")[0].partition("=")[2]
        client.get("/console", headers={"Cookie": f"leaseforge={cookie}"})
    secrets = {
        "the signing secret": SECRET,
        "a password": PASSWORD,
        "a wrong password": WRONG_PASSWORD,
        "what was typed as a name": TYPED_AS_NAME,
        "an access token": admin["Authorization"].removeprefix("Bearer "),
        "an API token": token,
        "a session cookie": cookie,
        "a one-time code": CODE,
        "a payload's secret": PAYLOAD_SECRET,
    }
    return {"job": job}, secrets
