"""Each interface and each action of an operator waits for a replica, with the shipped Redis users."""

import os
import subprocess
from contextlib import contextmanager

import grpc
import httpx
import pytest

from leaseforge import AsyncClient, Client, Schedule, Steps, named_job, task
from leaseforge.store.scripts import SCRIPTS
from leaseforge_api.grpc.queue_pb2 import EnqueueTaskRequest
from leaseforge_api.grpc.queue_pb2_grpc import QueueServiceStub
from leaseforge_auth.scripts import SCRIPTS as AUTH_SCRIPTS
from tests.cluster.documented_redis import DocumentedRedis
from tests.cluster.replicated_redis import replicated_redis
from tests.cluster.topologies import paused
from tests.console.browsing import Visitor, words
from tests.support.leaseforge_processes import ADMIN, LEASEFORGE, PASSWORD, start_api_server, start_gateway
from tests.support.processes import ProcessGroup
from tests.support.proxy import never
from tests.support.waiting import eventually, eventually_sync
from tests.worker.workers import a_worker

pytestmark = pytest.mark.system


class Site:
    """A server on a primary that requires its replica."""

    def __init__(self, redis, folder, start):
        self.redis = redis
        self.replica = redis.add_replica()
        redis.require_replica()
        self._users = DocumentedRedis(folder, start)
        for line in self._users.users.read_text().splitlines():
            if line.startswith("user leaseforge-"):
                redis.primary.client.execute_command("ACL", "SETUSER", *line.split()[1:])
        self.server = start_api_server(start, self.url("server"))

    def url(self, role):
        return self.redis.url.replace("//", f"//leaseforge-{role}:{self._users.passwords[role]}@")

    def check(self):
        env = os.environ | {"LEASEFORGE_REDIS_URL": self.url("worker")}
        return subprocess.run([*LEASEFORGE, "check"], env=env, capture_output=True, text=True, check=True).stdout

    @contextmanager
    def expect_wait(self, script):
        """Asserts that the block calls this script, and that WAIT follows each call."""
        requests = []
        sha = (AUTH_SCRIPTS if script in AUTH_SCRIPTS.names() else SCRIPTS).load(script).sha.encode()
        self.redis.address.blocks = requests.append
        yield
        self.redis.address.blocks = never
        assert {b"WAIT" in request for request in requests if sha in request} == {True}
        assert ":guard" not in str(self.redis.primary.client.acl_log())


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    folder = tmp_path_factory.mktemp("site")
    with replicated_redis(folder) as redis, ProcessGroup(folder) as start:
        yield Site(redis, folder, start)


@pytest.fixture(scope="module")
def api(site):
    with site.server.client(site.server.login()) as api:
        yield api


@pytest.fixture
def client(site):
    with Client(site.url("producer")) as client:
        client.schedule("tick", named_job("echo"), Schedule(every=3600))
        yield client


ACTIONS = {
    "enqueue_plain": lambda client, job: client.enqueue("echo"),
    "enqueue": lambda client, job: client.enqueue_many([named_job("echo", priority=1)]),
    "start_batch": lambda client, job: client.batch([named_job("echo")], then=named_job("echo")),
    "add_members": lambda client, job: client.batch([named_job("echo")], then=named_job("echo")),
    "set_batch_producer": lambda client, job: client.batch([named_job("echo")], then=named_job("echo")),
    "signal_job": lambda client, job: client.signal(job, "paid"),
    "cancel": lambda client, job: client.cancel(job),
    "delete": lambda client, job: client.delete(job),
    "reprioritise": lambda client, job: client.reprioritise(job, 5),
    "pause": lambda client, job: client.pause("default"),
    "pause_key": lambda client, job: client.pause("default", key="acme"),
    "resume": lambda client, job: client.resume("default"),
    "configure": lambda client, job: client.set_limits("default", rate=5),
    "purge": lambda client, job: client.purge("default"),
    "purge_dead": lambda client, job: client.purge_dead("default"),
    "write_schedule": lambda client, job: client.pause_schedule("tick"),
    "fire_schedule": lambda client, job: client.run_schedule("tick"),
    "delete_schedule": lambda client, job: client.delete_schedule("tick"),
}


@pytest.mark.parametrize("script", ACTIONS)
def test_a_call_of_the_client_waits(site, client, script):
    job = client.enqueue("echo")

    with site.expect_wait(script):
        ACTIONS[script](client, job)


async def test_a_retry_and_an_approval_wait(site, client):
    @task(queue="work", max_attempts=1)
    def refund():
        Steps().approval("review", "Refund?")
        raise ValueError("declined")

    async with a_worker(site.url("worker"), refund, queues="work", lease_s=15.0):
        job = client.enqueue(refund)
        await eventually(lambda: client.job(job).waits_for)
        with site.expect_wait("answer_wait"):
            client.decide(job, "review", approved=True)
        await eventually(lambda: client.job(job).state == "dead")

    with site.expect_wait("retry"):
        assert client.retry(job)


async def test_an_enqueue_of_the_asyncio_client_waits(site):
    async with AsyncClient(site.url("producer")) as client:
        with site.expect_wait("enqueue_plain"):
            await client.enqueue("echo")


@pytest.mark.parametrize("options", [{}, {"durability": "auto"}, {"durability": "replicated"}])
def test_an_enqueue_over_http_waits(site, api, options):
    job = {"type": "echo", **options}

    with site.expect_wait("enqueue_plain"):
        api.post("/api/jobs", json=job).raise_for_status()
    with site.expect_wait("enqueue_plain"):
        api.post("/api/jobs/bulk", json={"jobs": [job]}).raise_for_status()


def test_a_silent_replica_fails_a_request_unless_it_is_local(site, api):
    job, headers = {"type": "echo"}, {"Idempotency-Key": "order-7"}

    with paused(site.replica.pid):
        local = api.post("/api/jobs", json=job | {"durability": "local"})
        refused = api.post("/api/jobs", json=job, headers=headers)
    repeated = api.post("/api/jobs", json=job, headers=headers)

    assert [response.status_code for response in (local, refused, repeated)] == [201, 503, 200]
    assert "Idempotency-Key" in refused.json()["detail"]


async def test_the_console_says_that_an_unconfirmed_change_may_have_taken_effect(site, client):
    client.enqueue("echo")
    async with httpx.AsyncClient(base_url=site.server.url, timeout=60) as browser:
        admin = Visitor(browser)
        await admin.post("/console/login", username=ADMIN, password=PASSWORD)
        await admin.get("/console/account/password")
        with paused(site.replica.pid):
            page = await admin.post("/console/queues/default/resume")

    assert page.status_code == 503
    assert "check whether your change took effect" in words(page.text)


def test_an_enqueue_over_grpc_waits(site, api, processes):
    gateway = start_gateway(processes, site.url("gateway"))
    metadata = [("authorization", api.headers["Authorization"])]

    with grpc.insecure_channel(gateway.address) as channel, site.expect_wait("enqueue"):
        QueueServiceStub(channel).EnqueueTask(EnqueueTaskRequest(task_type="echo"), metadata=metadata, timeout=30)


def test_each_end_of_access_waits(site, api):
    api.post("/api/users", json={"username": "ada", "password": PASSWORD, "roles": ["viewer"]}).raise_for_status()
    token = api.post("/api/tokens", json={"name": "ci", "permissions": ["jobs:read"]}).raise_for_status().json()

    with site.server.client(site.server.login("ada")) as ada, site.expect_wait("token_spend"):
        ada.post("/api/auth/logout").raise_for_status()
    for script, method, path, body in [
        ("api_token_revoke", "DELETE", f"/api/tokens/{token['id']}", None),
        ("account_change", "POST", "/api/users/ada/logout", None),
        ("account_change", "PATCH", "/api/users/ada", {"disabled": True}),
        ("account_change", "PATCH", "/api/users/ada", {"disabled": True}),  # a repeat, as after a 503
        ("account_delete", "DELETE", "/api/users/ada", None),
    ]:
        with site.expect_wait(script):
            api.request(method, path, json=body).raise_for_status()


@pytest.mark.parametrize(
    ("script", "path"), [("api_token_revoke", "/api/tokens/0123456789abcdef"), ("account_count", "/api/users/gone")]
)
def test_a_repeated_deletion_waits_before_it_says_that_the_access_is_gone(site, api, script, path):
    with site.expect_wait(script):
        assert api.delete(path).status_code == 404


def test_a_silent_replica_does_not_cost_a_program_its_login(site):
    with site.server.client(site.server.login()) as program, paused(site.replica.pid):
        assert program.post("/api/auth/refresh").is_success


@pytest.mark.parametrize(
    ("change", "undo", "expected"),
    [
        ("PING", "PING", ["loses no accepted job"]),
        (
            "CONFIG SET min-replicas-to-write 0",
            "CONFIG SET min-replicas-to-write 1",
            ["failover can lose accepted jobs", "set min-replicas-to-write to 1"],
        ),
        ("ACL SETUSER {user} -wait", "ACL SETUSER {user} +wait", ["failover can lose accepted jobs", "allow wait"]),
    ],
)
def test_the_check_and_the_system_page_say_whether_a_failover_can_lose_jobs(site, change, undo, expected):
    def send(command):
        for role in ("server", "worker"):
            site.redis.primary.client.execute_command(*command.format(user=f"leaseforge-{role}").split())

    with site.server.client({"Sec-Fetch-Site": "same-origin"}) as browser:
        browser.post("/console/login", data={"username": ADMIN, "password": PASSWORD})
        send(change)
        try:
            report = site.check().lower()
            eventually_sync(
                lambda: all(text in words(browser.get("/console/system").text).lower() for text in expected)
            )
        finally:
            send(undo)

    assert all(text in report for text in expected)
