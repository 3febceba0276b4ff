"""No failure shows a password of the URLs of Redis and Postgres. Each password here contains MARK."""

import asyncio
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial

import grpc
import pytest
import redis

from leaseforge import AsyncClient, Client, LeaseforgeError
from leaseforge.features.journal.migrate import migrate
from leaseforge_api.grpc.queue_pb2 import EnqueueTaskRequest
from leaseforge_api.grpc.queue_pb2_grpc import QueueServiceStub
from tests.cluster.redis_cluster import running_node
from tests.support.leaseforge_processes import (
    ADMIN,
    LEASEFORGE,
    PASSWORD,
    start_api_server,
    start_gateway,
    start_worker,
)
from tests.support.ports import free_port
from tests.support.servers import chosen_binary
from tests.support.waiting import eventually_sync

MARK = "canary"
REDIS_PASSWORD, SENTINEL_PASSWORD = f"{MARK}-of-redis", f"{MARK}-of-sentinel"
LOG_ALL = "debug,redis=debug,asyncio=debug"
PAGES = ("/console", "/console/system", "/api/system/health", "/api/queues", "/api/jobs/history", "/ready", "/metrics")


class Servers:
    """Redis behind a Sentinel, and a Redis without HELLO and AUTH, which quotes their arguments as some proxies do."""

    def __init__(self, stack, processes, folder):
        self.primary = stack.enter_context(running_node(folder / "primary", chosen_binary(), {}))
        self.primary.client.execute_command("ACL", "SETUSER", "jobs", "on", f">{REDIS_PASSWORD}", "~*", "&*", "+@all")
        self.quoting, self.sentinel, self.closed = free_port(), free_port(), free_port()
        for port, config, arguments in (
            (self.quoting, 'rename-command HELLO ""\nrename-command AUTH ""\nsave ""', []),
            (self.sentinel, f"requirepass {SENTINEL_PASSWORD}", ["--sentinel"]),
        ):
            file = folder / f"{port}.conf"
            file.write_text(f"bind 127.0.0.1\nport {port}\n{config}\n")
            server = processes([chosen_binary().path, file, *arguments], cwd=folder)
            server.wait_for_output("Sentinel ID" if arguments else "Ready to accept")
        self._tell_sentinel("MONITOR", "jobs", "127.0.0.1", self.primary.port, 1)
        self.url = self.sentinel_url(self.sentinel, self.closed, self.sentinel)  # twice, for a busy machine

    def sentinel_url(self, *ports):
        hosts = ",".join(f"127.0.0.1:{port}" for port in ports)
        return f"sentinel://jobs:{REDIS_PASSWORD}@{hosts}/jobs?sentinel_password={SENTINEL_PASSWORD}"

    def change_password(self):
        self.primary.client.execute_command("ACL", "SETUSER", "jobs", "resetpass", ">changed")
        self.primary.client.client_kill_filter(user="jobs")

    def forget_primary(self):
        self._tell_sentinel("REMOVE", "jobs")

    def name_quoting_server(self):
        self._tell_sentinel("MONITOR", "jobs", "127.0.0.1", self.quoting, 1)

    def _tell_sentinel(self, *words):
        with redis.Redis("127.0.0.1", self.sentinel, password=SENTINEL_PASSWORD) as client:
            client.execute_command("SENTINEL", *words)


def failing_redis_urls(servers):
    for scheme in ("redis", "rediss", "cluster"):
        yield f"{scheme}://jobs:{REDIS_PASSWORD}@127.0.0.1:{servers.closed}"
    for protocol in (2, 3):
        yield f"redis://jobs:{MARK}-wrong@127.0.0.1:{servers.primary.port}?protocol={protocol}"
        for password in (MARK, MARK * 50):  # Redis cuts what it quotes
            yield f"redis://:{password}@127.0.0.1:{servers.quoting}?protocol={protocol}"
    yield f"cluster://:{MARK}@127.0.0.1:{servers.quoting}"
    yield servers.sentinel_url(servers.quoting, servers.closed)
    yield f"{servers.url}-wrong"
    yield f"{servers.url}&{MARK}=the-rest"
    yield servers.url.replace("?", "&")


def failing_postgres_urls(postgres, closed):
    server = f"127.0.0.1:{postgres.port}/postgres"
    yield f"postgresql://postgres:{MARK}@{server}"
    yield f"postgresql://postgres:{MARK}@127.0.0.1:{closed}/postgres"
    yield f"postgresql://postgres:{MARK}/{MARK}@{server}"
    yield f"postgresql://{server}?user=postgres&password={MARK}"
    yield f"postgresql://{server}?user=postgres;password={MARK}"
    yield f"postgresql://{server}?target_session_attrs=any?password={MARK}"
    yield f"postgresql://{server}?sslmode=require&sslcert={postgres.ca_file}&sslpassword={MARK}"
    yield f"postgresql://{server}?sslmode=require&sslrootcert={postgres.ca_file}?password={MARK}"


def traceback_of(call):
    with pytest.raises(LeaseforgeError) as caught:
        call()
    return "".join(traceback.format_exception(caught.value))


def client_tracebacks(url):
    def enqueue():
        with Client(url, timeout=0) as client:
            client.enqueue("echo")

    async def enqueue_async():
        async with AsyncClient(url, timeout=0) as client:
            await client.enqueue("echo")

    return [traceback_of(enqueue), traceback_of(lambda: asyncio.run(enqueue_async()))]


def read_stream(client, path, lines):
    with client.stream("GET", path, headers={"Accept": "text/event-stream"}) as response:
        assert response.status_code == 200
        for line in response.iter_lines():
            lines.append(line)


def grpc_error(gateway, login):
    with grpc.insecure_channel(gateway.address) as channel, pytest.raises(grpc.RpcError) as caught:
        QueueServiceStub(channel).EnqueueTask(
            EnqueueTaskRequest(task_type="echo"), metadata=[("authorization", login["Authorization"])], timeout=30
        )
    return str(caught.value)


def test_no_failure_shows_a_password(postgres, processes, tmp_path):
    with ExitStack() as stack:
        servers = Servers(stack, processes, tmp_path)
        dsns = list(failing_postgres_urls(postgres, servers.closed))
        seen = {
            "Redis's exceptions": [text for url in failing_redis_urls(servers) for text in client_tracebacks(url)],
            "Postgres's exceptions": [traceback_of(lambda dsn=dsn: asyncio.run(migrate(dsn))) for dsn in dsns],
        }
        worker = start_worker(processes, servers.url, "--demo", LOG_LEVEL=LOG_ALL)
        server = start_api_server(processes, servers.url, LOG_LEVEL=LOG_ALL, PG_DSN=dsns[4])
        gateway = start_gateway(processes, servers.url, LOG_LEVEL=LOG_ALL)
        running, login = [worker, server.process, gateway.process], server.login()
        api = stack.enter_context(server.client(login))
        browser = stack.enter_context(server.client({"Sec-Fetch-Site": "same-origin"}))
        browser.post("/console/login", data={"username": ADMIN, "password": PASSWORD})
        threads = stack.enter_context(ThreadPoolExecutor(len(PAGES) + 3))
        stack.callback(server.process.end)  # ends the streams
        for name, client, path in (("an open page", browser, "/console/queues"), ("API events", api, "/api/events")):
            threads.submit(read_stream, client, path, seen.setdefault(name, []))
            eventually_sync(partial(seen.get, name))

        def read_page(path):
            return (browser if path.startswith("/console") else api).get(path).text

        server.process.wait_for_output("password authentication failed")
        seen["pages"] = list(threads.map(read_page, PAGES))
        for fail, cause in (
            (servers.change_password, "refuses our credentials"),
            (servers.forget_primary, f"127.0.0.1:{servers.closed}"),
            (servers.name_quoting_server, "unknown command"),
        ):
            fail()
            env = {"LEASEFORGE_REDIS_URL": servers.url, "LEASEFORGE_TRACEBACK": "1"}
            commands = [processes([*LEASEFORGE, *words], env=env) for words in (["check"], ["worker", "--demo"])]
            refusal = threads.submit(grpc_error, gateway, login)
            seen["pages"] += [*threads.map(read_page, PAGES), refusal.result()]
            eventually_sync(lambda cause=cause: cause in str(seen["an open page"]))
            for command in commands:
                assert command.wait() != 0
                assert cause in command.output()
            running += commands
        seen["logs"] = [process.output() for process in running]

    lines = (f"{place}: {line}" for place, texts in seen.items() for line in "\n".join(texts).splitlines())
    leaks = sorted({line for line in lines if MARK in line})
    assert not leaks, "\n".join(leaks)
