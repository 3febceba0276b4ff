"""The stored data of every release opens, whole."""

import re
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any

import httpx
import pytest

from leaseforge import Client
from leaseforge.store.sync_store import connect_sync
from leaseforge_api.settings import ServerSettings
from leaseforge_auth.access.permissions import Role, permissions_of
from leaseforge_auth.accounts.saved_views import list_views_call
from leaseforge_control.alerts.model import AlertRule
from leaseforge_control.alerts.sender import AlertSender
from leaseforge_control.alerts.store import list_rules
from tests.cluster.topologies import running_databases
from tests.releases.dumps import AGE_S, RELEASES, Release, as_cases
from tests.support import eventually_sync
from tests.support.audit import audit_all
from tests.support.index_audit import audit_index
from tests.support.leaseforge_processes import (
    LEASEFORGE,
    PASSWORD,
    SECRET,
    ServerProcess,
    start_api_server,
    start_worker,
)
from tests.support.processes import ProcessGroup
from tests.support.raw_client import raw_client
from tests.support.secure_redis import secure_url


@dataclass
class Upgraded:
    """Today's server on the data of a release. `responses` are from before any test changed something."""

    facts: dict[str, Any]
    redis_url: str
    start: ProcessGroup
    server: ServerProcess
    http: httpx.Client
    shift: timedelta
    responses: dict[str, Any]
    views: dict[str, Any]
    alerts: list[AlertRule]

    def job(self, name: str) -> dict[str, Any]:
        return self.http.get(f"/api/jobs/{self.facts['jobs'][name]}").json()


@pytest.fixture(scope="module", params=as_cases(RELEASES))
def upgraded(request, fork_server, tmp_path_factory) -> Iterator[Upgraded]:
    release: Release = request.param
    facts, folder = release.facts, tmp_path_factory.mktemp(release.commit)
    with running_databases(folder / "redis") as databases, ProcessGroup(folder, fork_server) as start:
        url = databases.clean_database()
        shift = timedelta(seconds=release.load(url))
        migrate = start([*LEASEFORGE, "migrate"], env={"LEASEFORGE_REDIS_URL": secure_url(url, "migrate")})
        assert migrate.wait() == 0, migrate.output()
        with closing(connect_sync(url)) as store:
            alerts = store.run(list_rules())
        with raw_client(url) as client:
            # The server must not send alerts: their destination is gone.
            client.delete("lf:{sys}:alerts")
            for queue in client.zrange("lf:{sys}:queues", 0, -1):
                audit_all(client, queue.decode())
                audit_index(client, queue.decode())
        server = start_api_server(start, url)
        with server.client({"Authorization": f"Bearer {facts['token']}"}) as http, closing(connect_sync(url)) as store:
            responses = {path: http.get(path).json() for path in (*facts["responses"], *facts["searches"])}
            saved = store.run(list_views_call("ada"))
            views = {view.name: http.get(f"/api/{view.list}?{view.query}&limit=100").json() for view in saved}
            yield Upgraded(facts, url, start, server, http, shift, responses, views, alerts)


def differences(old: Any, new: Any, shift: timedelta, path: str) -> Iterator[str]:
    """Yields what the release answered and today's code does not. New fields and new list items are welcome."""
    if path.endswith(".diagnosis") and is_overdue(old, new):
        return  # jobs become due while the dump ages, and no worker runs
    if path.startswith("/api/tokens") and isinstance(old, dict) and old.get("roles") and old.get("permissions"):
        # A token with both is listed with all its permissions in place of the role.
        combined = permissions_of(map(Role, old["roles"])).union(old["permissions"])
        old = old | {"roles": [], "permissions": sorted(combined)}
    if isinstance(old, dict) and isinstance(new, dict):
        for name, value in old.items():
            yield from differences(value, new.get(name, "(missing)"), shift, f"{path}.{name}")
    elif isinstance(old, list) and isinstance(new, list) and new and old and isinstance(old[0], dict):
        for item in old:
            yield from min((list(differences(item, other, shift, f"{path}[]")) for other in new), key=len)
    elif path.endswith(".debt.seconds") and isinstance(new, float) and AGE_S - 1 <= old - new < 2 * AGE_S:
        return  # a debt shrinks while the dump ages
    elif old != new and not is_moved_time(old, new, shift):
        yield f"{path}: {old!r} became {new!r}"


def is_overdue(old: Any, new: Any) -> bool:
    """True if overdue jobs explain the new diagnosis. They come before a paused key."""
    if not isinstance(new, dict) or new["cause"] != "no_worker":
        return False
    if old is None:
        return bool(re.fullmatch(r"No worker runs this queue, and (1 job is|\d+ jobs are) overdue", new["text"]))
    return (old["cause"], new["text"]) == ("key_paused", "No worker runs this queue")


def is_moved_time(old: Any, new: Any, shift: timedelta) -> bool:
    try:
        return datetime.fromisoformat(new) - datetime.fromisoformat(old) == shift
    except TypeError, ValueError:
        return False


def ids(page: dict[str, Any]) -> list[str]:
    return sorted(job["id"] for job in page["items"])


def test_the_api_answers_as_the_release_did(upgraded):
    found = [
        difference
        for path, old in upgraded.facts["responses"].items()
        for difference in differences(old, upgraded.responses[path], upgraded.shift, path)
    ]

    assert upgraded.facts["responses"]
    assert not found, "\n".join(found)


def test_searches_and_saved_views_find_the_same_jobs(upgraded):
    assert {path: ids(upgraded.responses[path]) for path in upgraded.facts["searches"]} == upgraded.facts["searches"]
    assert {name: ids(page) for name, page in upgraded.views.items()} == upgraded.facts["views"]


def test_run_times_keep_their_size(upgraded):
    types = upgraded.responses["/api/metrics/types?seconds=86400&queue=mail"]["items"]

    [median] = [row["run_ms"]["p50"] for row in types if row["type"] == "render"]
    assert median == pytest.approx(upgraded.facts["render_ms"], rel=0.3)


def test_passwords_sessions_and_tokens_still_work(upgraded):
    cookie = "; ".join(f"{name}={value}" for name, value in upgraded.facts["cookies"].items())
    personal = {"Authorization": f"Bearer {upgraded.facts['personal_token']}"}

    with upgraded.server.client() as http:
        assert "Declined" in http.get("/console/views", headers={"Cookie": cookie}).text
        assert http.get("/api/jobs", headers=personal).status_code == 200
        assert http.get("/api/users", headers=personal).status_code == 403
        assert http.get("/api/auth/me", headers=upgraded.server.login("ada")).json()["roles"] == ["operator"]


def test_limited_and_ended_accounts_get_no_further(upgraded):
    if "limited_token" not in upgraded.facts:
        users = upgraded.responses["/api/users"]["items"]
        assert {("queues" in user, user["ends_at"]) for user in users} == {(False, None)}
        return
    with upgraded.server.client() as http:
        for caller in (upgraded.server.login("mia"), {"Authorization": f"Bearer {upgraded.facts['limited_token']}"}):
            paths = [f"/api/jobs/{upgraded.facts['jobs'][name]}" for name in ("small", "ready")]
            assert ["payload" in http.get(path, headers=caller).json() for path in paths] == [True, False]
        logins = [
            http.post("/api/auth/login", json={"username": name, "password": PASSWORD}) for name in ("lena", "sam")
        ]
    assert [login.status_code for login in logins] == [200, 401]


def test_token_with_a_role_and_permissions_keeps_both(upgraded):
    if "mixed_token" not in upgraded.facts:
        names = [token["name"] for token in upgraded.responses["/api/tokens?user=*"]["items"]]
        assert names
        assert "both" not in names
        return
    with upgraded.server.client({"Authorization": f"Bearer {upgraded.facts['mixed_token']}"}) as http:
        answers = [http.get("/api/workers"), http.post("/api/queues/billing/resume"), http.get("/api/users")]

    assert [answer.status_code for answer in answers] == [200, 200, 403]


def test_alert_rules_keep_their_destination(upgraded):
    settings = ServerSettings.read({"LEASEFORGE_REDIS_URL": upgraded.redis_url, "LEASEFORGE_AUTH_SECRET": SECRET})

    rules = [(AlertSender(settings).decrypt(rule.encrypted_url), rule.filter.queues) for rule in upgraded.alerts]

    assert rules == ([(upgraded.facts["alert_url"], ("unused*",))] if "alert_url" in upgraded.facts else [])


def test_the_audit_trail_verifies(upgraded):
    env = {"LEASEFORGE_REDIS_URL": secure_url(upgraded.redis_url, "server"), "LEASEFORGE_AUTH_SECRET": SECRET}

    process = upgraded.start([*LEASEFORGE, "audit", "verify"], env=env)

    assert process.wait() == 0, process.output()
    assert "from 1 to" in process.output()


def test_a_repeated_request_returns_the_first_job(upgraded):
    admin = upgraded.server.login()
    assert upgraded.facts["requests"]
    for request in upgraded.facts["requests"]:
        headers = admin | {"Idempotency-Key": request["key"]}
        if "backoff" in request["body"]:
            # Only 0.1.0 has this field, so the request cannot be repeated. Its key still prevents a second job.
            body = {name: value for name, value in request["body"].items() if name != "backoff"}
            refused = upgraded.http.post(request["path"], json=body, headers=headers)
            assert (refused.status_code, request["ids"][0] in refused.text) == (422, True), refused.text
            continue
        reply = upgraded.http.post(request["path"], json=request["body"], headers=headers).json()
        assert (reply.get("ids") or [reply.get("id")]) == request["ids"], (request["key"], reply)

    with Client(upgraded.redis_url) as client:
        first = client.enqueue("echo", {"n": 1}, queue="idle", idempotency_key="python-1")
        second = client.enqueue("echo", b"raw", queue="idle", idempotency_key="python-2", tags=["a"], max_attempts=2)
    assert [first.id, second.id] == upgraded.facts["python_ids"]


def test_unfinished_work_goes_on(upgraded):
    expected = {"ready": "completed", "unique": "completed", "fixed": "retrying", "paused": "ready"}
    expected |= {name: "completed" for name in ("keyed", "open-batch") if name in upgraded.facts["jobs"]}
    operation = upgraded.facts["open_operation"]

    assert upgraded.http.post(f"{operation}/run").is_success
    arguments = ("tests.releases.tasks", "--queues", "idle,mail,paused,stuck", "--drain", "0", "--lease", "2")
    with start_worker(upgraded.start, upgraded.redis_url, *arguments):
        eventually_sync(lambda: {name: upgraded.job(name)["status"] for name in expected} == expected, within_s=30)
        eventually_sync(lambda: upgraded.job("running")["recoveries"] == 1, within_s=30)
    eventually_sync(lambda: upgraded.http.get(operation).json()["counts"]["done"] == 2, within_s=30)

    assert upgraded.job("ready")["result"] == [1, 2]
    assert [upgraded.job(f"declined-{number}")["status"] for number in range(3)] == ["dead", "ready", "ready"]
    fixed = upgraded.job("fixed")
    assert (fixed["retry_delay_seconds"], fixed["max_retry_delay_seconds"]) == (40, 40)
    with raw_client(upgraded.redis_url) as client:
        assert not client.exists("lf:{idle}:unique:report-7")


def test_a_changed_retry_runs_with_its_new_payload(upgraded):
    if "changed-retry" not in upgraded.facts["jobs"]:
        assert upgraded.http.get("/api/queues/pages").status_code == 404
        return
    with start_worker(upgraded.start, upgraded.redis_url, "tests.releases.tasks", "--queues", "pages"):
        eventually_sync(lambda: upgraded.job("changed-retry")["status"] == "completed", within_s=30)

    job = upgraded.job("changed-retry")
    assert (job["result"], job["attempts"]) == (2, 2)
