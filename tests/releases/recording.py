"""Uses a running release as its users do, and notes what they must be able to read after an upgrade."""

import json
import re
import signal
import subprocess
import sys
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from typing import Any
from urllib.parse import urlencode

import httpx

from tests.releases.workflows import LATE, SOON, children
from tests.support import Process, eventually_sync
from tests.support.leaseforge_processes import PASSWORD

YEAR_S = 365 * 86_400
STATES = ("scheduled", "ready", "running", "retrying", "completed", "dead", "cancelled")
VOLATILE = frozenset(
    # These depend on the time of the request.
    {"last_used_at", "last_seen_at", "oldest_ready_seconds", "rate", "frozen", "claimed_ahead", "next_runs", "declared"}
    # These describe a page or an estimate. They are no stored data.
    | {"next", "of", "searched", "wait_ms", "run_ms", "hourly", "traceback", "description"}
    # Layout 1 stores these in another form. The tests check their meaning.
    | {"backoff", "filter"}
)
PYTHON_REQUESTS = """
import sys, leaseforge
with leaseforge.Client(sys.argv[1]) as client:
    print(client.enqueue("echo", {"n": 1}, queue="idle", idempotency_key="python-1").id)
    print(client.enqueue("echo", b"raw", queue="idle", idempotency_key="python-2", tags=["a"], max_attempts=2).id)
"""


class Recording:
    """Fills an installation. `facts` grows with every step."""

    def __init__(self, http: httpx.Client, layout: int) -> None:
        self.http = http
        self.layout = layout
        self.routes = self.send("GET", "/api/openapi.json")["paths"]
        self.has_steps = "/api/approvals" in self.routes
        self.facts: dict[str, Any] = {"requests": [], "views": {}, "jobs": {}}

    def send(self, method: str, path: str, body: Any = None, headers: Mapping[str, str] | None = None) -> Any:
        response = self.http.request(method, path, json=body, headers=headers)
        assert response.is_success, f"{method} {path}: {response.text}"
        return response.json() if response.content else None

    def enqueue(self, name: str, job_type: str, queue: str, *, until: str = "", **options: Any) -> str:
        """Enqueues a job that the tests know by `name`. Waits until it has the state `until`."""
        job_id = self.send("POST", "/api/jobs", {"type": job_type, "queue": queue, **options})["id"]
        self.facts["jobs"][name] = job_id
        if until:
            self.wait(f"/api/jobs/{job_id}", lambda job: job["status"] == until)
        return job_id

    def wait(self, path: str, condition: Callable[[Any], Any]) -> None:
        eventually_sync(lambda: condition(self.http.get(path).json()), within_s=90, every_s=0.1)

    def fixed_delay(self, seconds: int) -> dict[str, Any]:
        if self.layout == 1:
            return {"backoff": {"kind": "fixed", "base_seconds": seconds, "cap_seconds": max(seconds, 60)}}
        return {"retry_delay_seconds": seconds, "max_retry_delay_seconds": seconds}

    def add_accounts(self) -> None:
        for name, role in (("ada", "operator"), ("vera", "viewer"), ("gone", "producer")):
            self.send("POST", "/api/users", {"username": name, "roles": [role], "password": PASSWORD})
        self.send("PATCH", "/api/users/gone", {"disabled": True})
        service = {"name": "upgrade", "kind": "service", "role": "admin", "expires_in_seconds": None}
        self.facts["token"] = self.send("POST", "/api/tokens", service)["token"]
        personal = {"name": "laptop", "permissions": ["jobs:read"]}
        self.facts["personal_token"] = self.send("POST", "/api/tokens", personal)["token"]
        self.http.post("/api/auth/login", json={"username": "vera", "password": "wrong"})
        login = self.send("POST", "/api/auth/login", {"username": "vera", "password": PASSWORD})
        self.send("POST", "/api/auth/logout", headers={"Authorization": f"Bearer {login['access_token']}"})

    def add_jobs(self) -> None:
        """Needs a worker for the queues `mail` and `billing`. No worker serves `idle` and `paused`."""
        self.enqueue("small", "echo", "mail", until="completed", payload={"to": "ada"}, tags=["vip", "order:7"])
        self.enqueue("large", "echo", "mail", until="completed", payload={"text": "ü" * 100}, priority=5)
        for number in range(5):
            self.enqueue(f"render-{number}", "render", "mail", until="completed")
        self.enqueue("parent", "order", "mail", until="completed")
        for number in range(3):
            self.enqueue(f"declined-{number}", "decline", "billing", until="dead", tags=["vip"] * (number > 0))
        self.enqueue("exhausted", "fail", "mail", until="dead", max_attempts=2, **self.fixed_delay(1))
        self.enqueue("retrying", "fail", "mail", until="retrying", max_attempts=5, **self.fixed_delay(3600))
        self.enqueue("scheduled", "echo", "mail", payload=1, delay_seconds=YEAR_S, tags=["vip"])
        self.enqueue("ready", "echo", "idle", payload=[1, 2], priority=-3, timeout_seconds=30)
        self.enqueue("unique", "echo", "idle", unique_key="report-7")
        self.enqueue("fixed", "fail", "idle", max_attempts=5, **self.fixed_delay(40))
        self.send("POST", f"/api/jobs/{self.enqueue('cancelled', 'echo', 'idle')}/cancel", {"reason": "a mistake"})
        self.send("DELETE", f"/api/jobs/{self.enqueue('deleted', 'echo', 'idle')}")
        self.enqueue("paused", "echo", "paused")
        self.send("POST", "/api/queues/paused/pause", {"reason": "maintenance"})
        self.send("PATCH", "/api/queues/paused", {"max_running": 3, "rate_per_second": 50, "dead_keep": 500})
        if self.layout > 1:
            self.enqueue("kept", "echo", "mail", until="completed", keep_result_seconds=YEAR_S)
            self.enqueue("keyed", "echo", "idle", key="acme", key_limit=1)

    def add_idempotent_requests(self, redis_url: str, env: Mapping[str, str]) -> None:
        job = {"type": "echo", "queue": "idle", "payload": {"order": 17}}
        options = {"priority": 2, "tags": ["x"], "max_attempts": 4, "timeout_seconds": 9, "delay_seconds": YEAR_S}
        requests = {
            "plain": ("/api/jobs", job),
            "options": ("/api/jobs", job | options | {"unique_key": "once"}),
            "delay": ("/api/jobs", job | self.fixed_delay(40)),
            "several": ("/api/jobs/bulk", {"jobs": [job, job | {"priority": 1}]}),
        }
        for key, (path, body) in requests.items():
            reply = self.send("POST", path, body, {"Idempotency-Key": key})
            ids = reply.get("ids") or [reply["id"]]
            self.facts["requests"].append({"key": key, "path": path, "body": body, "ids": ids})
        program = [sys.executable, "-c", PYTHON_REQUESTS, redis_url]
        self.facts["python_ids"] = subprocess.check_output(program, env=env, text=True).split()[-2:]

    def add_schedules_and_batches(self) -> None:
        if "/api/batches" not in self.routes:
            return
        digest = {"type": "echo", "queue": "mail", "payload": "acme", "tags": ["digest"], "max_attempts": 2}
        self.send("PUT", "/api/schedules/digest", {"cron": "0 8 29 2 *", "timezone": "Europe/Berlin", "job": digest})
        run = self.send("POST", "/api/schedules/digest/run")
        self.wait(f"/api/jobs/{run['job_id']}", lambda job: job["status"] == "completed")
        poll = {"every_seconds": 86_400, "overlap": "queue", "job": {"type": "echo", "queue": "idle"}}
        self.send("PUT", "/api/schedules/poll", poll | {"jitter_seconds": 60, "missed": "skip"})
        self.send("POST", "/api/schedules/poll/pause", {})
        then = {"type": "echo", "queue": "mail", "payload": "report"}
        members = [{"type": "echo", "queue": "mail"}, {"type": "decline", "queue": "billing"}]
        ended = self.send("POST", "/api/batches", {"jobs": members, "then": then})["id"]
        self.wait(f"/api/jobs/{ended}", lambda job: job["status"] == "completed")
        members = [{"type": "echo", "queue": "mail"}, {"type": "echo", "queue": "idle"}]
        waiting = self.send("POST", "/api/batches", {"jobs": members, "then": then})["id"]
        self.wait(f"/api/jobs/{waiting}", lambda job: job["members"]["completed"] == 1)
        self.facts["jobs"] |= {"ended-batch": ended, "open-batch": waiting}

    def add_bulk_operations(self) -> None:
        """One is done. The other is counted and waits to be run."""
        self.enqueue("bulk-cancelled", "echo", "idle", tags=["spam"])
        for action, terms in (("cancel", {"queue": "idle", "tag": "spam"}), ("retry", {"tag": "vip", "error": "card"})):
            query = {"q": " ".join(f"{name}:{value}" for name, value in terms.items())}
            request = {"action": action, "reason": "clean up"} | ({"filter": terms} if self.layout == 1 else query)
            path = f"/api/bulk/{self.send('POST', '/api/bulk', request)['id']}"
            self.wait(path, lambda operation: operation["state"] == "ready")
            if action == "cancel":
                self.send("POST", f"{path}/run", {})
                self.wait(path, lambda operation: operation["state"] == "done")
        self.facts["open_operation"] = path

    def add_alert(self, url: str) -> None:
        if "/api/alerts" in self.routes:
            self.send("PUT", "/api/alerts/on-call", {"url": url, "filter": {"queues": ["unused*"]}})
            self.facts["alert_url"] = url

    def add_running_job(self, worker: Process) -> None:
        """Kills the worker in the middle of a job."""
        self.wait(f"/api/jobs/{self.enqueue('running', 'hang', 'stuck')}", lambda job: job["progress"])
        worker.signal(signal.SIGKILL)

    def add_workflows(self) -> None:
        """Needs workers for the queues `flows` and `flows-stuck`."""
        jobs = self.facts["jobs"]
        for kind in ("sleep", "long-sleep", "signal", "early", "timeout", "approval", "call", "map"):
            self.enqueue(f"trip-{kind}", "trip", "flows", until="scheduled", payload={"kind": kind})
        self.enqueue("trip-dead-parent", "trip", "flows", until="dead", payload={"kind": "dead-parent"})
        self.enqueue("trip-unstarted", "trip", "flows-idle", payload={"kind": "unstarted"})
        self.enqueue("dead-step", "part", "flows", until="dead", payload={"name": "dead-step", "fault": "die"})
        self.send("POST", f"/api/jobs/{jobs['trip-early']}/signals", {"name": "second", "value": "early"})
        self.send("POST", f"/api/jobs/{jobs['trip-unstarted']}/signals", {"name": "wait", "value": "early"})
        for parent, names in (("trip-call", ["called"]), ("trip-map", children())):
            started = self.send("GET", f"/api/jobs/{jobs[parent]}/steps")["items"][-1]["children"]
            jobs |= {f"child-{name}": child["id"] for name, child in zip(names, started, strict=True)}
        for name in ("completed", "dead", "retrying", "scheduled", "ready"):
            self.wait(f"/api/jobs/{jobs[f'child-{name}']}", lambda job, name=name: job.get("status") == name)
        for name in ("called", "waiting"):
            self.wait(f"/api/jobs/{jobs[f'child-{name}']}", lambda job: job.get("waits_for") == "signal")
        self.wait(f"/api/jobs/{jobs['child-running']}", lambda job: job.get("progress"))
        self.send("POST", f"/api/jobs/{jobs['child-cancelled']}/cancel", {})
        self.send("DELETE", f"/api/jobs/{jobs['child-deleted']}")

    def add_expiry_and_key_limits(self) -> None:
        """Needs a worker for the queue `flows`."""
        self.enqueue("expired", "echo", "flows", until="cancelled", expires_at="2026-01-01T00:00:00Z")
        self.enqueue("expires-soon", "echo", "flows-idle", expires_seconds=SOON.total_seconds())
        self.enqueue("expires-late", "echo", "flows-idle", expires_seconds=LATE.total_seconds())
        for payload in ("first", "last"):
            self.enqueue("debounced", "echo", "flows", payload=payload, unique_key="burst", debounce_seconds=86_400)
        self.send("PATCH", "/api/queues/flows", {"key_rate_per_second": 5, "key_limit": 2})
        self.send("POST", "/api/queues/flows/pause", {"key": "acme", "reason": "legal hold"})
        until = (datetime.now(UTC) + LATE).isoformat()
        self.send("POST", "/api/queues/flows/pause", {"key": "globex", "until": until})
        self.enqueue("held", "echo", "flows", until="scheduled", key="acme")

    def add_celery_jobs(self, env: Mapping[str, str]) -> None:
        """Needs a worker for the queue `celery`. A retry and the open chain then wait."""
        self.facts["jobs"] |= json.loads(subprocess.check_output([sys.executable, "-m", "release_celery_app"], env=env))

        def is_settled(queue: Any) -> bool:
            counts = queue["counts"]
            return counts["ready"] + counts["running"] == 0 and counts["retrying"] + counts["scheduled"] == 2

        self.wait("/api/queues/celery", is_settled)

    def add_changed_retry_and_foreign_job(self) -> None:
        """Needs a worker that guards the queue `pages`."""
        self.enqueue("changed-retry", "crawl", "pages", until="retrying", payload={"page": 1})
        self.enqueue("foreign", "echo", "pages", until="dead")

    def add_lines_parts_and_debts(self, env: Mapping[str, str]) -> None:
        """Needs a worker for the queues `events` and `tokens`."""
        jobs = self.facts["jobs"]
        jobs |= json.loads(subprocess.check_output([sys.executable, "-m", "release_events"], env=env))
        self.wait(f"/api/jobs/{jobs['event-1']}", lambda job: job["status"] == "retrying")
        self.wait(f"/api/jobs/{jobs['event-3']}", lambda job: job.get("waits_for") == "key")
        self.wait(f"/api/jobs/{jobs['pages']}", lambda job: job["payload"] == {"pages": [1, 2]})
        self.wait(f"/api/jobs/{jobs['costly']}", lambda job: job["status"] == "completed")

    def add_typed_values(self, env: Mapping[str, str]) -> None:
        """Needs a worker for the queue `values`."""
        jobs = self.facts["jobs"]
        jobs |= json.loads(subprocess.check_output([sys.executable, "-m", "release_values"], env=env))
        self.wait(f"/api/jobs/{jobs['bill-all']}/steps", lambda steps: len(steps["items"]) == 5)
        self.wait(f"/api/jobs/{jobs['celery-progress']}", lambda job: job["status"] == "retrying")
        self.wait("/api/queues/values", lambda queue: queue["counts"]["ready"] + queue["counts"]["running"] == 0)

    def add_reused_names(self) -> None:
        """Adds a second account with one name, a revoked service token, and a token with a role and permissions."""
        account = {"username": "twice", "roles": ["viewer"], "password": PASSWORD}
        self.send("POST", "/api/users", account)
        self.send("DELETE", "/api/users/twice")
        self.send("POST", "/api/users", account)
        ended = self.send("POST", "/api/tokens", {"name": "ended", "kind": "service", "role": "producer"})
        self.send("DELETE", f"/api/tokens/{ended['id']}")
        both = {"name": "both", "kind": "service", "role": "viewer", "permissions": ["queues:write"]}
        mixed = self.http.post("/api/tokens", json=both | {"expires_in_seconds": None})
        if mixed.status_code != 400:  # releases after 2.0.0 refuse it
            self.facts["mixed_token"] = mixed.json()["token"]

    def add_limited_accounts(self) -> None:
        account = {"roles": ["operator"], "password": PASSWORD}
        self.send("POST", "/api/users", account | {"username": "mia", "queues": ["mail"]})
        for name, left in (("lena", LATE), ("sam", SOON)):
            ends_at = (datetime.now(UTC) + left).isoformat()
            self.send("POST", "/api/users", account | {"username": name, "ends_at": ends_at})
        token = {"name": "mail", "kind": "service", "role": "operator", "queues": ["mail"], "expires_in_seconds": None}
        self.facts["limited_token"] = self.send("POST", "/api/tokens", token)["token"]

    def add_views(self) -> None:
        """Saves views in the console as `ada`, and notes the jobs that each one shows."""
        views = {
            "Declined": ({"list": "dead", "text": "was declined", "within": 86_400}, 'state:dead error:"was declined"'),
            "Later": ({"list": "delayed", "queue": "mail"}, "queue:mail state:scheduled state:retrying"),
            "VIP": ({"list": "jobs", "tag": "vip", "type": "echo"}, "tag:vip type:echo"),
        }
        lists = ("/api/dlq?error=was+declined", "/api/delayed?queue=mail", "/api/jobs?tag=vip&type=echo")
        with httpx.Client(base_url=self.http.base_url, headers={"Sec-Fetch-Site": "same-origin"}) as browser:
            browser.post("/console/login", data={"username": "ada", "password": PASSWORD})
            self.facts["cookies"] = dict(browser.cookies)
            token = re.findall(r'name="_csrf" value="(\w+)"', browser.get("/console/views").text)[0]
            for (name, (old_form, query)), path in zip(views.items(), lists, strict=True):
                form = old_form if self.layout == 1 else {"q": query}
                assert browser.post("/console/views", data={"name": name, "_csrf": token, **form}).status_code == 303
                self.facts["views"][name] = sorted(job["id"] for job in self.send("GET", path)["items"])

    def note_responses(self) -> None:
        """Notes the answer to each request that reads stored data."""
        searches = [{"state": state} for state in STATES] + [{"tag": "vip"}, {"type": "fail"}, {"created_by": "admin"}]
        self.facts["searches"] = {
            path: sorted(job["id"] for job in self.send("GET", path)["items"])
            for path in (f"/api/jobs?{urlencode(search)}&limit=100" for search in searches)
        }
        ids = [job["id"] for job in self.send("GET", "/api/jobs?limit=100")["items"]]
        paths = [f"/api/jobs/{job_id}" for job_id in ids]
        paths += [f"/api/jobs/{self.facts['jobs'][name]}/log" for name in ("small", "large")]
        paths += ["/api/queues", "/api/users", "/api/users/ada/sessions", "/api/tokens?user=*", "/api/bulk"]
        paths += ["/api/dlq/groups", "/api/metrics/types?seconds=86400&queue=mail", "/api/audit?limit=100"]
        if "/api/schedules" in self.routes:
            paths += ["/api/schedules/digest", "/api/schedules/poll", "/api/jobs?state=deleted"]
            paths += [f"/api/jobs/{self.facts['jobs']['parent']}/family"]
        if self.has_steps:
            paths += [f"/api/jobs/{job_id}/steps" for job_id in ids] + ["/api/queues/flows/held-keys", "/api/approvals"]
        self.facts["responses"] = {path: _stable(self.send("GET", path)) for path in paths}
        types = self.send("GET", "/api/metrics/types?seconds=86400&queue=mail")["items"]
        self.facts["render_ms"] = next(row["run_ms"]["p50"] for row in types if row["type"] == "render")


def _stable(value: Any) -> Any:
    if isinstance(value, dict):
        kept = {name: item for name, item in value.items() if name not in VOLATILE}
        return {name: item if name in ("payload", "result") else _stable(item) for name, item in kept.items()}
    return [_stable(item) for item in value] if isinstance(value, list) else value
