"""The Redis users of `leaseforge acl`: each may do its own work, and only the server's may touch accounts."""

import re
import signal
from collections.abc import Callable, Iterator, Mapping
from datetime import UTC, datetime, timedelta
from typing import Any

import httpx
import pytest
import redis
from click.testing import CliRunner
from redis.exceptions import NoPermissionError

from leaseforge import Client, Schedule, StepNotFound
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model import keys
from leaseforge.model.errors import ErrorGroupNotFound, JobNotFound, StoreError
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import connect
from leaseforge.store.scripts import SCRIPTS as ENGINE_SCRIPTS
from leaseforge.store.sync_store import connect_sync
from leaseforge_auth import keys as auth_keys
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.accounts.store import create_account, read_token
from leaseforge_auth.scripts import SCRIPTS
from leaseforge_auth.tokens.api_tokens import ApiTokens
from leaseforge_auth.tokens.jwt import TokenKeys
from leaseforge_cli.commands.acl import acl, user_rules
from tests.security.conftest import Serve
from tests.support import Process, eventually_sync
from tests.support.core_flow import core_flow
from tests.support.leaseforge_processes import LEASEFORGE, PASSWORD, SECRET
from tests.support.live_queue import LiveQueue
from tests.support.servers import DATABASES, OwnServer, chosen_binary, launch_server

pytestmark = pytest.mark.slow

SERVER, WORKER, PRODUCER = "leaseforge-server", "leaseforge-worker", "leaseforge-producer"
GATEWAY, READER = "leaseforge-gateway", "leaseforge-reader"
OF_ACCOUNTS = (
    auth_keys.ACCOUNTS,
    auth_keys.account("admin"),
    auth_keys.session("id"),
    auth_keys.api_token("id"),
    auth_keys.AUDIT,
    auth_keys.AUDIT_HEAD,
)
OF_NO_CLIENT = (
    ("ACL", "LIST"),
    ("ACL", "SETUSER", WORKER, "~*"),
    ("CLIENT", "KILL", "TYPE", "normal"),
    ("CLIENT", "LIST"),
    ("CLIENT", "TRACKING", "ON", "BCAST"),
    ("CONFIG", "GET", "*"),
    ("CONFIG", "SET", "maxmemory", "0"),
    ("DBSIZE",),
    ("DEBUG", "JMAP"),
    ("FLUSHALL",),
    ("FLUSHDB",),
    ("FUNCTION", "FLUSH"),
    ("FUNCTION", "LIST"),
    ("KEYS", "*"),
    ("MODULE", "LIST"),
    ("MONITOR",),
    ("RANDOMKEY",),
    ("REPLICAOF", "NO", "ONE"),
    ("SAVE",),
    ("SCAN", "0"),
    ("SCRIPT", "FLUSH"),
    ("SHUTDOWN", "NOSAVE"),
    ("SLOWLOG", "GET"),
    ("SUBSCRIBE", "__keyspace@0__:*"),
    ("SWAPDB", "0", "1"),
)


@pytest.fixture(scope="module")
def databases(tmp_path_factory: pytest.TempPathFactory) -> Iterator[OwnServer]:
    """A single server for this file, which replaces and deletes users. Other tests may log in with the same names."""
    own = OwnServer(launch_server(tmp_path_factory.mktemp("redis"), chosen_binary(), {"databases": str(DATABASES)}))
    yield own
    own.embedded.stop()


@pytest.fixture
def admin(redis_url: str) -> Iterator[Any]:
    with redis.Redis.from_url(redis_url, decode_responses=True) as connected:
        yield connected


@pytest.fixture
def urls(redis_url: str, admin: Any) -> Iterator[Mapping[str, str]]:
    """The test's database as each user reaches it, made by the command's own output."""
    printed = CliRunner().invoke(acl, ["--generate"])
    for line in printed.stdout.splitlines():
        admin.execute_command(*line.split())
    passwords = dict(line.split(": ") for line in printed.stderr.splitlines())
    admin.acl_log_reset()
    yield {name: redis_url.replace("//", f"//{name}:{word}@") for name, word in passwords.items()}
    admin.acl_deluser(*passwords)


def refusals(admin: Any) -> list[tuple[str, str]]:
    """What Redis refused to whom."""
    return [(entry["username"], entry["object"]) for entry in admin.acl_log()]


def use_accounts(http: httpx.Client) -> None:
    """Makes, changes and removes what only the server may touch."""
    ada = {"username": "ada", "password": "another correct horse", "roles": ["viewer"]}
    http.post("/api/users", json=ada).raise_for_status()
    token = http.post("/api/tokens", json={"name": "ci", "kind": "service", "role": "viewer"}).raise_for_status()
    http.delete(f"/api/tokens/{token.json()['id']}").raise_for_status()
    http.delete("/api/users/ada").raise_for_status()
    assert http.post("/api/auth/login", json={"username": "admin", "password": "wrong"}).status_code == 401
    assert http.get("/api/audit").json()["items"]


def open_every_page(http: httpx.Client) -> None:
    for path in ("queues", "workers", "jobs", "dlq", "delayed", "system/stats", "system/health", "metrics/throughput"):
        http.get(f"/api/{path}").raise_for_status()
    form = {"username": "admin", "password": PASSWORD}
    assert http.post("/console/login", data=form, headers={"Sec-Fetch-Site": "same-origin"}).status_code == 303
    pages = ("account", "audit", "failed", "jobs", "metrics", "operations", "queues", "system")
    for page in (
        "",
        *(f"/{page}" for page in pages),
        "/alerts",
        "/incidents",
        "/schedules",
        "/tokens",
        "/users",
        "/workers",
    ):
        assert http.get(f"/console{page}").status_code == 200, page


def test_server_worker_and_producer_do_all_their_work_as_their_own_users(
    serve: Serve, processes: Callable[..., Process], urls: Mapping[str, str], admin: Any
) -> None:
    server = serve(REDIS_URL=urls[SERVER])
    worker = processes(
        [*LEASEFORGE, "worker", "--demo", "--queues", "*"],
        env={"LEASEFORGE_REDIS_URL": urls[WORKER], "LEASEFORGE_METRICS_ADDR": "off"},
    )
    headers = server.login()
    with Client(urls[PRODUCER]) as producer, server.client() as http:
        done = producer.enqueue("echo", {"a": 1}, queue="mail", unique="once", idempotency_key="once").id
        failed = [producer.enqueue("fail", queue="mail", max_attempts=1).id for _ in range(2)]
        running = producer.enqueue("sleep", {"duration_ms": 60_000}, queue="mail").id
        later = producer.enqueue("echo", queue="mail", at=datetime.now(UTC) + timedelta(hours=1)).id
        eventually_sync(lambda: producer.job(done).state == "completed", within_s=60)
        eventually_sync(lambda: {producer.job(job_id).state for job_id in failed} == {"dead"}, within_s=60)
        eventually_sync(lambda: producer.job(running).state == "running", within_s=60)
        producer.cancel(running, action_id="stop")
        eventually_sync(lambda: producer.job(running).state == "cancelled", within_s=60)

        http.headers.update(headers)
        http.post(f"/api/jobs/{later}/cancel", json={}).raise_for_status()
        made = http.post("/api/bulk", json={"action": "retry", "q": "queue:mail"}).raise_for_status().json()
        operation = f"/api/bulk/{made['id']}"
        eventually_sync(lambda: http.get(operation).json()["state"] == "ready", within_s=60)
        http.post(f"{operation}/run", json={}).raise_for_status()
        eventually_sync(lambda: http.get(operation).json()["state"] == "done", within_s=60)
        use_accounts(http)
        open_every_page(http)

    worker.signal(signal.SIGTERM)
    assert worker.wait(within_s=60) == 0
    assert refusals(admin) == []


def test_a_producer_may_call_every_client_method_except_bulk(urls: Mapping[str, str], admin: Any) -> None:
    with LiveQueue(urls[WORKER], "events") as queue:
        retrying_id = queue.add()
        queue.settle(queue.claim_one(), Outcome.FAIL, delay_ms=60_000)
    with Client(urls[PRODUCER]) as client:
        job_id = client.enqueue("work", queue="mail").id
        calls: dict[str, Callable[[], Any]] = {
            "enqueue": lambda: client.enqueue("work", queue="mail", unique="one", idempotency_key="one"),
            "enqueue_many": lambda: client.enqueue_many([new_job("work", queue="mail")]),
            "batch": lambda: client.batch([], then=new_job("work", queue="mail")),
            "add_to_batch": lambda: client.add_to_batch(
                client.batch([new_job("work")], then=new_job("work", queue="mail")), [new_job("work", queue="mail")]
            ),
            "job": lambda: client.job(job_id),
            "queue": lambda: client.queue("mail"),
            "queues": lambda: client.queues(),
            "family": lambda: client.family(job_id),
            "held_keys": lambda: client.held_keys("mail"),
            "composition": lambda: client.composition("mail"),
            "pause": lambda: client.pause("mail"),
            "resume": lambda: client.resume("mail"),
            "cancel": lambda: client.cancel(job_id, action_id="1"),
            "wait": lambda: client.wait(job_id, timeout=0),
            "stream": lambda: list(client.stream(job_id, timeout=5)),
            "watch": lambda: list(client.watch(job_id, timeout=0)),
            "jobs": lambda: list(client.jobs("queue:mail state:ready")) + list(client.jobs("4711")),
            "count_jobs": lambda: [client.count_jobs(query) for query in ("type:work", "order:4711 state:dead")],
            "signal": lambda: client.signal(client.enqueue("work", queue="mail"), "paid"),
            "steps": lambda: client.steps(job_id),
            "job_log": lambda: client.job_log(job_id),
            "error_groups": lambda: client.error_groups(),
            "reprioritise": lambda: client.reprioritise(client.enqueue("work", queue="mail"), 1),
            "reschedule": lambda: client.reschedule(client.enqueue("work", queue="mail"), delay=60),
            "run_now": lambda: client.run_now(client.enqueue("work", queue="mail", delay=60)),
            "set_limits": lambda: client.set_limits("mail", rate=5),
            "purge": lambda: client.purge("mail"),
            "purge_dead": lambda: client.purge_dead("mail"),
            "requeue": lambda: client.requeue(job_id, action_id="2"),
            "delete": lambda: client.delete(job_id),
            "schedule": lambda: client.schedule("daily", new_job("work", queue="mail"), Schedule("0 8 * * *")),
            "schedules": lambda: client.schedules(),
            "get_schedule": lambda: client.get_schedule("daily"),
            "pause_schedule": lambda: client.pause_schedule("daily"),
            "resume_schedule": lambda: client.resume_schedule("daily"),
            "skip_next_run": lambda: client.skip_next_run("daily"),
            "run_schedule": lambda: client.run_schedule("daily"),
            "delete_schedule": lambda: client.delete_schedule("daily"),
        }
        for call in calls.values():
            call()
        with pytest.raises(JobNotFound):
            client.retry(job_id, action_id="3")
        with pytest.raises(JobNotFound):
            client.result(job_id)
        with pytest.raises(ErrorGroupNotFound):
            client.mark_error_known("mail", "missing")
        assert client.restore(job_id)
        assert client.edit(retrying_id, {"mended": True})
        with pytest.raises(StepNotFound):
            client.decide(job_id, "check", approved=True)
        assert refusals(admin) == []
        with pytest.raises(StoreError):
            client.prepare_bulk("delete", "queue:mail", timeout=0)

    methods = {name for name in dir(Client) if not name.startswith("_")} - {"run", "close"}
    bulk = {name for name in methods if "bulk" in name}
    assert methods - bulk == calls.keys() | {"retry", "result", "mark_error_known", "restore", "edit", "decide"}


def test_a_reader_sees_jobs_and_has_no_command_that_writes(urls: Mapping[str, str], admin: Any) -> None:
    with Client(urls[PRODUCER]) as producer, Client(urls[READER]) as reader:
        job_id = producer.enqueue("work", queue="mail").id
        producer.schedule("daily", new_job("report", queue="reports"), Schedule("0 8 * * *"))

        assert [job.id for job in reader.jobs("type:work state:ready")] == [job_id]
        for read in (reader.queues, reader.schedules, reader.error_groups):
            read()
        for read_job in (reader.job, reader.job_log, reader.family, reader.steps):
            read_job(job_id)
        for read_queue in (reader.queue, reader.held_keys, reader.composition, reader.count_jobs):
            read_queue("mail")
        assert refusals(admin) == []
        with pytest.raises(StoreError):
            reader.cancel(job_id)
        assert reader.job(job_id).state == "ready"

    assert {f"+{name}" for name in admin.acl_cat("write")} & set(user_rules()[READER].split()) == set()


def test_a_worker_may_make_every_transition(urls: Mapping[str, str], admin: Any) -> None:
    with connect_sync(urls[WORKER]) as store:
        store.check()
        store.run(core_flow("flow"))

    assert refusals(admin) == []


def test_each_user_may_run_every_command_that_its_scripts_name(urls: Mapping[str, str], admin: Any) -> None:
    """Also those that scripts choose while they run."""
    known = {name.upper() for name in admin.command_list()}
    for user in (SERVER, WORKER, PRODUCER, GATEWAY):
        libraries = (ENGINE_SCRIPTS, SCRIPTS) if user == SERVER else (ENGINE_SCRIPTS,)
        texts = [library.load(name).text for library in libraries for name in library.names()]
        named = {word for text in texts for word in re.findall(r"'([A-Z]+)'", text)} & known
        granted = {rule[1:].upper() for rule in user_rules()[user].split() if rule.startswith("+")}

        assert "HSET" in named
        assert named - granted == set()


@pytest.mark.parametrize("user", [WORKER, PRODUCER])
def test_workers_and_producers_cannot_make_an_administrator(urls: Mapping[str, str], admin: Any, user: str) -> None:
    call = create_account("eve", password_hash="x", roles=[Role.ADMIN], origin="cli")

    with connect_sync(urls[user]) as store, pytest.raises(StoreError):
        store.run(call)

    assert admin.keys("lf-auth:*") == []


@pytest.mark.parametrize("user", [WORKER, PRODUCER, READER])
def test_workers_and_clients_can_neither_read_nor_write_accounts(urls: Mapping[str, str], user: str) -> None:
    with redis.Redis.from_url(urls[user]) as client:
        for key in OF_ACCOUNTS:
            for words in (
                ("TYPE", key),
                ("GET", key),
                ("SET", key, "1"),
                ("UNLINK", key),
                ("RENAME", key, "lf:{a}:job:1"),
            ):
                with pytest.raises(NoPermissionError):
                    client.execute_command(*words)
                script = f"return redis.call({', '.join(repr(word) for word in words)})"
                with pytest.raises(redis.ResponseError, match=r"NOPERM|ermission|can't"):
                    client.eval(script, 0)


@pytest.mark.parametrize("user", [WORKER, PRODUCER, GATEWAY, READER])
def test_only_the_server_may_ask_about_redis(urls: Mapping[str, str], user: str) -> None:
    with redis.Redis.from_url(urls[user]) as client:
        for words in OF_NO_CLIENT:
            with pytest.raises(NoPermissionError):
                client.execute_command(*words)
            with pytest.raises(redis.ResponseError):
                client.eval(f"return redis.call({', '.join(repr(word) for word in words)})", 0)


async def test_a_gateway_checks_tokens_and_enqueues(serve: Serve, urls: Mapping[str, str], admin: Any) -> None:
    server = serve(REDIS_URL=urls[SERVER])
    with server.client() as http:
        http.headers.update(server.login())
        access_token = http.headers["Authorization"].removeprefix("Bearer ")
        made = [
            http.post("/api/tokens", json={"name": "ci", "kind": kind, "role": "producer"}).raise_for_status().json()
            for kind in ("service", "personal")
        ]

    async with connect(urls[GATEWAY]) as store:
        await store.check()
        claims = TokenKeys((SECRET,)).read(access_token)
        assert await store.run(read_token(claims.username, claims.jti)) is not None
        names = [(await ApiTokens(store).identify(token["token"]))[0].username for token in made]
    with Client(urls[GATEWAY]) as client:
        job = client.enqueue("echo", queue="mail", unique="once", idempotency_key="once")
        assert client.job(job.id).state == "ready"

    assert names == ["service:ci", "admin"]
    assert refusals(admin) == []


def test_a_gateway_cannot_use_sessions_or_the_audit_trail(urls: Mapping[str, str]) -> None:
    with redis.Redis.from_url(urls[GATEWAY]) as client:
        for key in (auth_keys.ACCOUNTS, auth_keys.session("id"), auth_keys.AUDIT, auth_keys.AUDIT_HEAD):
            with pytest.raises(NoPermissionError):
                client.type(key)


@pytest.mark.parametrize("user", [PRODUCER, GATEWAY])
def test_a_client_cannot_speak_to_workers_or_act_as_the_server(urls: Mapping[str, str], user: str) -> None:
    of_others = (
        keys.worker_key("w1"),
        keys.worker_command_key("w1"),
        keys.system_key("bulk"),
        keys.bulk_key("mail", "1"),
    )
    with redis.Redis.from_url(urls[user]) as client:
        for key in of_others:
            with pytest.raises(NoPermissionError):
                client.set(key, "1")
