import json
import os
import pty
import re
import signal
import socket
import subprocess
import sys
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

import click
import pytest

from leaseforge import Client
from leaseforge.core.queries.jobs import get_job
from leaseforge.core.queries.queues import list_queues
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.features.embedded.binary import BUNDLED, find_binary
from leaseforge.features.embedded.server import EmbeddedServer
from leaseforge.features.workers.queries import list_workers
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from leaseforge.store.sync_store import SyncStore, connect_sync
from leaseforge_cli.exit_codes import ExitCode
from tests.cli.conftest import Run
from tests.releases.dumps import Release
from tests.support import Process, eventually_sync, free_port, unavailable
from tests.support.leaseforge_processes import PASSWORD
from tests.support.programs import find_program
from tests.support.raw_client import raw_client

pytestmark = pytest.mark.timeout(240)

Start = Callable[..., Process]


@dataclass
class Development:
    """`leaseforge dev` in a folder of its own, started as often as a test wants."""

    folder: Path
    processes: Callable[..., Process]
    port: int
    started: list[Process] = field(default_factory=list)

    def start(self, *options: str, wait_for: str = "Leaseforge is running", **env: str | None) -> Process:
        settings: dict[str, str | None] = {
            "LEASEFORGE_API_ADDR": f"127.0.0.1:{self.port}",
            "LEASEFORGE_METRICS_ADDR": "127.0.0.1:0",
            "LEASEFORGE_DEMO_LOAD": "0",
        }
        command = [sys.executable, "-c", "from leaseforge_cli.main import main; main()", "dev", *options]
        started: Process = self.processes(command, cwd=self.folder, env=settings | env)
        self.started.append(started)
        if wait_for:
            started.wait_for_output(wait_for, within_s=60)
        return started

    @property
    def redis(self) -> EmbeddedServer:
        """A look at the embedded server, without starting or owning it."""
        return EmbeddedServer(self.folder / ".leaseforge" / "redis")

    @contextmanager
    def store(self) -> Iterator[SyncStore]:
        store = connect_sync(self.redis.url)
        try:
            yield store
        finally:
            store.close()

    def worker_pids(self) -> set[int]:
        with self.store() as store:
            return {worker.pid for worker in store.run(list_workers()).items}

    def login(self, password: str) -> int:
        """The status of a login as admin."""
        body = json.dumps({"username": "admin", "password": password}).encode()
        request = urllib.request.Request(
            f"http://127.0.0.1:{self.port}/api/auth/login", body, {"Content-Type": "application/json"}
        )
        try:
            with urllib.request.urlopen(request, timeout=20) as answer:
                return int(answer.status)
        except urllib.error.HTTPError as refusal:
            with refusal:
                return refusal.code


@pytest.fixture
def development(tmp_path: Path, processes: Start) -> Iterator[Development]:
    if find_binary(BUNDLED) is None:
        unavailable("the bundled server (extra 'local') is not installed")
    folder = tmp_path / "project"
    folder.mkdir()
    made = Development(folder, processes, free_port())
    yield made
    for process in made.started:
        process.end()
    # A test that killed `dev` leaves its server up, as it should: the pid is of a server in this test's own folder.
    left = made.redis.pid
    if left is not None:
        os.kill(left, signal.SIGTERM)
        eventually_sync(lambda: made.redis.pid is None)


@contextmanager
def on_terminal(development: Development, *arguments: str) -> Iterator[Callable[[str], str]]:
    """Runs `dev` on a terminal. Yields a function that waits for a text and returns all output without colors."""
    screen, device = pty.openpty()
    os.set_blocking(screen, False)
    shown = bytearray()

    def read_until(text: str) -> str:
        def has_text() -> bool:
            with suppress(BlockingIOError):
                shown.extend(os.read(screen, 65_536))
            return text.encode() in shown

        eventually_sync(has_text, within_s=60)
        return click.unstyle(shown.decode()).replace("\r", "")

    with os.fdopen(screen, "rb"), os.fdopen(device, "rb"):
        script = f'exec "$0" -m leaseforge_cli dev "$@" > {os.ttyname(device)} 2>&1'
        env = {"LEASEFORGE_API_ADDR": f"127.0.0.1:{development.port}", "LEASEFORGE_METRICS_ADDR": "off"}
        process = development.processes(
            ["sh", "-c", script, sys.executable, *arguments], cwd=development.folder, env=env
        )
        try:
            yield read_until
        finally:
            process.signal(signal.SIGTERM)
            process.wait(within_s=60)


def password_in(output: str) -> str:
    [password] = re.findall(r"password  (\S+)   \(shown only once", output)
    return str(password)


@pytest.mark.system
def test_the_first_start_prints_a_login_and_runs_the_demo_on_every_queue(development: Development) -> None:
    find_program("curl")
    output = development.start("--load").output()

    lines = output.split("from another terminal:")[1].split("Ctrl-C")[0]
    pasted = subprocess.run(["bash", "-c", lines], capture_output=True, text=True, timeout=60, check=True)

    job = json.loads(pasted.stdout)
    assert job["type"] == "echo"
    with development.store() as store:
        other = store.run(enqueue_job(new_job("echo", {}, queue="new"))).id
        eventually_sync(lambda: store.run(get_job(job["id"])).state is JobState.COMPLETED)
        eventually_sync(lambda: store.run(get_job(other)).state is JobState.COMPLETED)
        eventually_sync(lambda: sum(queue.size for queue in store.run(list_queues())) > 5, within_s=30)
    kept = development.folder / ".leaseforge"
    assert kept.stat().st_mode & 0o077 == 0
    assert (kept / "auth-secret").stat().st_mode & 0o077 == 0
    eventually_sync(lambda: not (kept / "first-password").exists())


@pytest.mark.slow
def test_after_a_kill_the_next_start_finds_redis_and_login_again_and_stops_in_order(development: Development) -> None:
    first = development.start()
    password = password_in(first.output())
    redis_pid = development.redis.pid
    eventually_sync(lambda: not (development.folder / ".leaseforge" / "first-password").exists())

    first.signal(signal.SIGKILL)

    first.wait()
    eventually_sync(lambda: development.worker_pids() == set(), within_s=30)
    second = development.start()
    assert "redis is already running" in second.output()
    assert development.redis.pid == redis_pid
    assert "password  the same as before" in second.output()
    assert password not in second.output()
    assert development.login(password) == 200
    assert development.login("not the password") == 401

    # Some terminals and process managers send one signal twice. Only another signal stops at once.
    second.signal(signal.SIGTERM)
    second.signal(signal.SIGTERM)

    assert second.wait(within_s=60) == ExitCode.OK
    stopping = second.output().split("stopping: ")[1]
    assert stopping.index("worker_stopped") < stopping.index("redis stopped")
    assert "stopping at once" not in stopping
    assert development.redis.pid is None


@pytest.mark.slow
def test_a_killed_worker_and_a_killed_redis_are_replaced_and_every_job_ends(development: Development) -> None:
    running = development.start()
    [worker] = eventually_sync(development.worker_pids)
    with development.store() as store:
        ids = [store.run(enqueue_job(new_job("sleep", {"duration_ms": 200}))).id for _ in range(40)]
        eventually_sync(lambda: any(store.run(get_job(one)).state is not JobState.READY for one in ids))

    os.kill(worker, signal.SIGKILL)

    running.wait_for_output("worker was ended by SIGKILL; restarting it")
    eventually_sync(lambda: development.worker_pids() - {worker}, within_s=30)
    redis_pid = development.redis.pid
    assert redis_pid is not None
    os.kill(redis_pid, signal.SIGKILL)
    running.wait_for_output("redis died; restarting it with the same data")
    eventually_sync(lambda: development.redis.pid not in (None, redis_pid), within_s=30)
    with development.store() as store:

        def all_completed() -> bool:
            return all(store.run(get_job(one)).state is JobState.COMPLETED for one in ids)

        eventually_sync(all_completed, within_s=90, every_s=0.5)
        assert {store.run(get_job(one)).failures for one in ids} == {0}


@pytest.mark.slow
def test_a_given_redis_and_password_are_used_and_a_second_signal_stops_at_once(
    development: Development, redis_url: str, sync_store: SyncStore
) -> None:
    (development.folder / "mytasks.py").write_text("from leaseforge import task\n@task\ndef own(ctx): 1 / 0\n")
    running = development.start(
        "mytasks",
        LEASEFORGE_DEMO_LOAD=None,
        LEASEFORGE_REDIS_URL=redis_url,
        LEASEFORGE_ADMIN_PASSWORD="given-by-the-operator",
        LEASEFORGE_DRAIN_SECONDS="600",
    )

    assert "redis started" not in running.output()
    assert not (development.folder / ".leaseforge" / "redis").exists()
    assert "password  as set in LEASEFORGE_ADMIN_PASSWORD" in running.output()
    assert "given-by-the-operator" not in running.output()
    assert development.login("given-by-the-operator") == 200
    sync_store.run(enqueue_job(new_job("own")))
    running.wait_for_output("Traceback")
    long = sync_store.run(enqueue_job(new_job("sleep", {"duration_ms": 600_000}))).id
    eventually_sync(lambda: sync_store.run(get_job(long)).state is JobState.RUNNING, within_s=30)

    running.signal(signal.SIGINT)
    running.wait_for_output("stopping: the worker finishes its running jobs")
    running.signal(signal.SIGTERM)

    assert running.wait(within_s=60) == ExitCode.OK
    assert "stopping at once" in running.output()


@pytest.mark.slow
def test_reload_survives_a_syntax_error_and_runs_an_interrupted_job_with_the_new_code(development: Development) -> None:
    shop = development.folder / "shop.py"
    header = "import asyncio\nfrom leaseforge import task\n\n@task\nasync def charge(ctx):\n    "
    shop.write_text(header + "await asyncio.sleep(600)")
    (development.folder / "resources.py").write_text(
        "import contextlib, leaseforge\n\n@contextlib.asynccontextmanager\nasync def lifespan():\n    yield 42\n\n"
        "app = leaseforge.App(lifespan=lifespan)\n"
    )
    running = development.start("shop", "--app", "resources:app", "--reload")
    with development.store() as store:
        job_id = store.run(enqueue_job(new_job("charge"))).id
        eventually_sync(lambda: store.run(get_job(job_id)).state is JobState.RUNNING, within_s=60)

        shop.write_text(header + "return (")
        running.wait_for_output("fix the error above and save the file", within_s=60)
        (development.folder / "notes.txt").touch()
        shop.write_text(header + "return ctx.state")

        eventually_sync(lambda: store.run(get_job(job_id)).state is JobState.COMPLETED, within_s=60)
        job = store.run(get_job(job_id))
    assert (job.result, job.failures, job.recoveries) == (b"42", 0, 0)
    running.signal(signal.SIGINT)
    assert running.wait(within_s=60) == ExitCode.OK
    assert set(re.findall(r"leaseforge: (.*); restarting", running.output())) == {"shop.py changed"}


@pytest.mark.slow
def test_tasks_that_cannot_be_loaded_end_everything_with_one_clear_line(development: Development) -> None:
    failed = development.start("nowhere", wait_for="")

    assert failed.wait(within_s=60) == ExitCode.TASKS
    assert "leaseforge: no module named 'nowhere'" in failed.output()
    assert development.redis.pid is None


@pytest.mark.parametrize(
    ("name", "value", "code", "said"),
    [
        ("API_ADDR", "nonsense", ExitCode.SETTINGS, "LEASEFORGE_API_ADDR: must be host:port"),
        ("AUTH_SECRET", "short", ExitCode.SETTINGS, "LEASEFORGE_AUTH_SECRET: must be at least"),
        ("REDIS_URL", "ftp://x", ExitCode.SETTINGS, "LEASEFORGE_REDIS_URL: must begin with"),
        ("REDIS_URL", "unix:///nowhere", ExitCode.STORE_UNAVAILABLE, "Redis"),
    ],
)
def test_a_mistake_is_reported_in_one_line(
    run: Run, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, name: str, value: str, code: ExitCode, said: str
) -> None:
    monkeypatch.setenv("LEASEFORGE_API_ADDR", f"127.0.0.1:{free_port()}")
    monkeypatch.setenv(f"LEASEFORGE_{name}", value)

    failed = run("dev", "--data-dir", str(tmp_path / "data"))

    assert failed.code == code
    [line] = failed.err.splitlines()
    assert line.startswith("leaseforge: ")
    assert said in line


@pytest.mark.slow
def test_second_dev_in_a_folder_warns_before_the_advice_on_its_port_and_still_starts(development: Development) -> None:
    first = development.start(LEASEFORGE_CONCURRENCY="2")

    refused = development.start(wait_for="is in use")
    second = development.start(LEASEFORGE_API_ADDR=f"127.0.0.1:{free_port()}")

    assert re.search("already runs in this folder.*is in use", refused.output(), re.DOTALL)
    assert ["already runs in this folder" in each.output() for each in (first, second)] == [False, True]
    assert first.output().count("Did you mean") == 1


def test_a_port_in_use_is_reported_before_anything_is_started(
    run: Run, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        monkeypatch.setenv("LEASEFORGE_API_ADDR", f"127.0.0.1:{port}")

        failed = run("dev", "--data-dir", str(tmp_path / "data"))

    assert failed.code == ExitCode.ADDRESS_IN_USE
    assert failed.err.startswith(f"leaseforge: port {port} is in use")
    assert failed.err.count("\n") == 1
    assert not (tmp_path / "data").exists()


@pytest.mark.slow
def test_data_of_an_earlier_release_is_copied_aside_and_migrated(development: Development) -> None:
    release = Release("c396510e")
    with development.redis as old:
        release.load(old.url)

    development.start()

    assert development.login(PASSWORD) == 200
    with development.store() as store:
        assert store.run(get_job(release.facts["jobs"]["small"])).state is JobState.COMPLETED
    with EmbeddedServer(development.folder / ".leaseforge" / "redis-layout-1") as copy, raw_client(copy.url) as client:
        assert (client.get("lf:{sys}:schema"), client.scard("lf:{sys}:accounts")) == (b"1", 4)


@pytest.mark.slow
@pytest.mark.parametrize("has_shop", [False, True])
def test_terminal_shows_only_the_login_and_own_jobs(development: Development, has_shop: bool) -> None:
    (development.folder / "mytasks.py").write_text("from leaseforge import task\n@task\ndef generate_pdf(): ...\n")

    with on_terminal(development, "mytasks", *["--load"] * has_shop) as read_until:
        read_until("Ctrl-C stops everything")
        read_until("worker started with generate_pdf")
        with Client(development.redis.url) as client:
            if has_shop:
                eventually_sync(lambda: list(client.jobs("state:dead")), within_s=60)
            schedules = [schedule.name for schedule in client.schedules()]
            client.enqueue("generate_pdf")
        output = read_until("completed")

    lines = re.findall(r"^\d\d:.*", output, re.MULTILINE)
    assert re.fullmatch(r"\d\d:\d\d:\d\d generate_pdf completed +<?[\d.]+ m?s", "\n".join(lines)), output
    assert "{" not in output
    assert schedules == ["shop-export"] * has_shop
