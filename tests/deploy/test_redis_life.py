"""The shipped Redis keeps its data through restarts, crashes, rewrites, and the procedures of the manual."""

import json
import os
import shutil
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest
import redis

from leaseforge import Client, StoreFull, StoreUnavailable
from tests.deploy.kubernetes_rendering import ROOT
from tests.deploy.platforms import CommandFailed, Compose, Kubernetes
from tests.support import eventually_sync
from tests.support.docs import code_blocks
from tests.support.leaseforge_processes import LEASEFORGE, PASSWORD
from tests.support.programs import find_program

pytestmark = [pytest.mark.system, pytest.mark.linux]

OLD = "a3c1c647"
# A text that identifies each procedure's block in the documentation.
PROCEDURES = {
    Compose: {
        "back up": "./back-up",
        "restore": "< redis-backup.tar.gz",
        "fix": "redis-before-fix.tar.gz",
        "keep latest": "KEEP_LATEST=1 docker",
        "keep all": "--entrypoint touch",
    },
    Kubernetes: {
        "back up": "kind: VolumeSnapshot\nmetadata",
        "restore": "delete persistentvolumeclaim",
        "fix": "--selector",
        "keep latest": "KEEP_LATEST-",
        "keep all": "--copy-to",
    },
}
both_platforms = pytest.mark.parametrize("kind", [Compose, Kubernetes])


def block(text):
    pages = ("operations/backup.md", "operations/kubernetes.md", "operations/restart-data-loss.md")
    [found] = [each.source for page in pages for each in code_blocks(ROOT / "docs" / page) if text in each.source]
    return found


def follow(platform, procedure):
    platform.paste(block(PROCEDURES[type(platform)][procedure]))


def restore(platform, **options):
    check = block("check-backup.yaml") if isinstance(platform, Kubernetes) else ""
    return platform.paste(check + block(PROCEDURES[type(platform)]["restore"]), **options)


def finish_upgrade(platform):
    """Steps 3 and 5 of the upgrade."""
    if isinstance(platform, Compose):
        platform.paste("./make-secrets\ndocker compose up --build --detach --force-recreate")
    else:
        platform.paste(block("delete secret leaseforge-redis"))
        platform.paste("kubectl apply -k $OVERLAY")


@pytest.fixture
def install(tmp_path, processes):
    platforms = []

    def install(kind, release=None):
        platforms.append(kind(tmp_path, processes, release))
        platforms[-1].install()
        return platforms[-1]

    yield install
    for platform in platforms:
        platform.stop_leaseforge()
        platform.redis.stop()


def use(platform, name):
    """Adds jobs, accounts and tokens, and removes some again. Returns the credentials to check later."""
    with platform.server.client(platform.server.login()) as http, Client(platform.url("producer")) as client:
        waiting = [client.enqueue("echo", number, queue=f"idle-{name}") for number in range(20)]
        client.cancel(waiting[0].id)
        client.enqueue("echo", name, queue="served", delay=3600)
        assert client.result(client.enqueue("echo", name, queue="served").id, timeout=60) == name
        credentials = {}
        for use in ("kept", "removed"):
            account = {"username": f"{name}-{use}", "roles": ["viewer"], "password": PASSWORD}
            http.post("/api/users", json=account).raise_for_status()
            credentials[f"login of {name}-{use}"] = platform.server.login(account["username"])
            token = {"name": f"{name}-{use}", "kind": "service", "role": "viewer"}
            made = http.post("/api/tokens", json=token).raise_for_status().json()
            credentials[f"token {name}-{use}"] = {"Authorization": f"Bearer {made['token']}"}
        http.delete(f"/api/users/{name}-removed").raise_for_status()
        http.delete(f"/api/tokens/{made['id']}").raise_for_status()
        credentials[f"logout of {name}, removed"] = platform.server.login(f"{name}-kept")
        http.post("/api/auth/logout", headers=credentials[f"logout of {name}, removed"]).raise_for_status()
    return credentials


def observe(platform, credentials):
    """Returns what users see: jobs, accounts, and which credentials work."""
    eventually_sync(lambda: is_ready(platform))
    with platform.server.client(platform.server.login()) as http:
        jobs = http.get("/api/jobs", params={"q": "-tag:load", "limit": 100}).raise_for_status().json()["items"]
        return {
            "jobs": {job["id"]: (job["queue"], job["status"]) for job in jobs},
            "accounts": sorted(account["username"] for account in http.get("/api/users").json()["items"]),
            "valid": [
                name for name, headers in credentials.items() if http.get("/api/jobs", headers=headers).is_success
            ],
        }


def is_ready(platform):
    with platform.server.client() as http:
        return http.get("/ready").is_success


def info(platform):
    with redis.Redis.from_url(platform.url("server")) as client:
        return client.info()


def kill_under_load(platform):
    """Kills Redis while jobs arrive and run, and starts it. Returns the jobs that it had accepted."""
    # Otherwise Redis answers before it writes while the disk is busy, which the kill below would show only by chance.
    with redis.Redis.from_url(platform.url("server"), decode_responses=True) as server:
        assert server.config_get("appendfsync") == {"appendfsync": "always"}
    accepted, is_killed = [], threading.Event()

    def produce():
        with Client(platform.url("producer"), timeout=1) as client, suppress(StoreUnavailable):
            while not is_killed.is_set():
                accepted.append(client.enqueue("echo", queue="served", tags=["load"]).id)

    with ThreadPoolExecutor() as pool:
        producer = pool.submit(produce)
        try:
            eventually_sync(lambda: len(accepted) >= 200)
            platform.redis.stop(signal.SIGKILL)
        finally:
            is_killed.set()
        producer.result()
    platform.restart_redis()
    return accepted


def fill_until_rewrite(platform):
    """No shipped user may ask for a rewrite. Redis starts one when its file reaches 64 MB."""
    with Client(platform.url("producer")) as client:
        for _ in range(70):
            client.delete(client.enqueue("echo", "x" * 1_000_000, queue="large").id, erase=True)
    eventually_sync(lambda: (now := info(platform))["aof_rewrites"] and not now["aof_rewrite_in_progress"])


def assert_refuses_anonymous_clients(platform):
    for login in ({}, {"password": "any"}, {"username": "default", "password": "any"}):
        with redis.Redis("127.0.0.1", platform.redis.port, **login) as client, pytest.raises(redis.AuthenticationError):
            client.ping()


def assert_waiting_jobs_run(platform, name):
    platform.start_worker(f"idle-{name}")
    with Client(platform.url("producer")) as client:
        eventually_sync(lambda: len(list(client.jobs(f"queue:idle-{name} state:completed"))) == 19)


@both_platforms
def test_data_outlives_restart_crash_rewrite_and_restore(install, kind):
    platform = install(kind)
    credentials = use(platform, "first")
    before = observe(platform, credentials)
    assert len(before["jobs"]) == 22
    assert before["accounts"] == ["admin", "first-kept"]
    assert before["valid"] == ["login of first-kept", "token first-kept"]

    platform.restart_redis()
    assert observe(platform, credentials) == before

    accepted = kill_under_load(platform)
    assert observe(platform, credentials) == before
    with Client(platform.url("producer")) as client:
        assert [client.result(job_id, timeout=90) for job_id in accepted] == [None] * len(accepted)

    fill_until_rewrite(platform)
    credentials |= use(platform, "second")
    before = observe(platform, credentials)
    platform.restart_redis()
    assert observe(platform, credentials) == before

    follow(platform, "back up")
    assert observe(platform, credentials) == before
    use(platform, "after-backup")
    restore(platform)
    assert observe(platform, credentials) == before
    assert info(platform)["unexpected_error_replies"] == 0
    assert_refuses_anonymous_clients(platform)


def test_redis_8_opens_the_files_of_redis_7_and_keeps_the_data(install):
    platform = install(Compose)
    credentials = use(platform, "in-the-snapshot")
    fill_until_rewrite(platform)
    credentials |= use(platform, "after-the-snapshot")
    before = observe(platform, credentials)

    platform.redis.program = Path(find_program("redis-server"))
    platform.restart_redis()
    assert observe(platform, credentials) == before
    assert info(platform)["redis_version"].startswith("8.")

    accepted = kill_under_load(platform)
    assert observe(platform, credentials) == before
    with Client(platform.url("producer")) as client:
        assert [client.result(job_id, timeout=90) for job_id in accepted] == [None] * len(accepted)
    assert info(platform)["unexpected_error_replies"] == 0
    assert_refuses_anonymous_clients(platform)


def damaged_backups(platform):
    """Damages the backup in another way before each turn."""
    folder = platform.deploy / "redis-before-upgrade"
    archive = platform.deploy / "compose" / "redis-backup.tar.gz"
    if isinstance(platform, Compose):
        folder.mkdir()
        subprocess.run(["tar", "-C", folder, "-xzf", archive], check=True)
        os.truncate(archive, archive.stat().st_size // 2)
        yield "truncated archive"
    [changes] = folder.glob("appendonlydir/*.incr.aof")
    for name, damage in (
        ("damaged file", lambda: changes.write_bytes(changes.read_bytes().replace(b"EXEC\r\n", b"?", 1))),
        ("no data", lambda: shutil.rmtree(changes.parent)),
    ):
        damage()
        subprocess.run(["tar", "-C", folder, "-czf", archive, "."], check=True)
        yield name


@both_platforms
def test_restore_of_a_damaged_backup_deletes_nothing(install, kind):
    platform = install(kind)
    follow(platform, "back up")
    credentials = use(platform, "first")
    before = observe(platform, credentials)

    for damage in damaged_backups(platform):
        assert restore(platform, goes_on=True), damage
        assert observe(platform, credentials) == before, damage
        assert not list(platform.redis.data.glob(".*")), damage


@both_platforms
def test_upgrade_keeps_a_volume_that_was_never_restarted(install, kind):
    platform = install(kind, OLD)
    credentials = use(platform, "first")
    with Client(platform.url("producer")) as client:
        client.enqueue("report", b"-- a query, not a restart\r\nSELECT\r\n1", queue="idle")
    before = observe(platform, credentials)

    platform.pull()
    follow(platform, "fix")
    finish_upgrade(platform)

    assert observe(platform, credentials) == before
    assert_refuses_anonymous_clients(platform)


def lose_data(platform):
    """Restarts the Redis of the old release, and everything else with it."""
    platform.stop_leaseforge()
    platform.restart_redis()
    platform.start_leaseforge()
    assert observe(platform, {})["jobs"] == {}


def try_fix(platform):
    platform.pull()
    with pytest.raises(CommandFailed, match="An earlier restart lost data"):
        follow(platform, "fix")


@both_platforms
def test_upgrade_brings_back_a_volume_that_was_restarted_and_not_used(install, kind):
    platform = install(kind, OLD)
    credentials = use(platform, "first")
    before = observe(platform, credentials)
    lose_data(platform)

    try_fix(platform)
    follow(platform, "keep all")
    finish_upgrade(platform)

    assert observe(platform, credentials) == before
    assert_waiting_jobs_run(platform, "first")


@both_platforms
def test_upgrade_keeps_the_latest_data_of_a_volume_that_was_restarted_and_used(install, kind):
    platform = install(kind, OLD)
    credentials = use(platform, "first")
    lose_data(platform)
    credentials |= use(platform, "second")
    before = observe(platform, credentials)

    try_fix(platform)
    follow(platform, "keep latest")
    finish_upgrade(platform)

    assert observe(platform, credentials) == before
    assert_waiting_jobs_run(platform, "second")


def test_jobs_that_the_first_restart_lost_can_be_read_in_a_second_redis(install):
    platform = install(Compose, OLD)
    use(platform, "first")
    lost = observe(platform, {})["jobs"]
    lose_data(platform)
    use(platform, "second")
    try_fix(platform)
    follow(platform, "keep latest")
    platform.redis.stop()

    shutil.rmtree(platform.redis.data / "appendonlydir")
    (platform.redis.data / "before-fix").rename(platform.redis.data / "appendonlydir")
    subprocess.run([sys.executable, "-c", block("write_bytes")], cwd=platform.redis.data, check=True)
    platform.paste("docker compose up --detach")

    assert observe(platform, {})["jobs"] == lost


def test_latest_data_of_a_killed_redis_is_kept_only_after_its_snapshot_is_accepted(install):
    platform = install(Compose, OLD)
    use(platform, "first")
    snapshot = observe(platform, {})
    lose_data(platform)
    platform.redis.stop(signal.SIGKILL)
    try_fix(platform)

    with pytest.raises(CommandFailed, match="not stopped cleanly"):
        follow(platform, "keep latest")
    platform.paste("docker compose run --rm --no-deps --entrypoint touch redis /data/dump.rdb")
    follow(platform, "keep latest")
    finish_upgrade(platform)

    assert observe(platform, {}) == snapshot


def test_check_and_console_warn_before_and_after_a_loss(install):
    platform = install(Compose, OLD)
    use(platform, "first")

    def warnings():
        env = os.environ | {"LEASEFORGE_REDIS_URL": platform.url("server")}
        report = json.loads(subprocess.check_output([*LEASEFORGE, "check", "--json"], env=env))
        return {finding["check"] for finding in report["findings"] if finding["level"] != "ok"} - {"latency"}

    def system_page():
        with platform.server.client({"Sec-Fetch-Site": "same-origin"}) as browser:
            browser.post("/console/login", data={"username": "admin", "password": PASSWORD})
            return browser.get("/console/system").text

    # The users of the old release may not ask for the setting.
    assert warnings() == set()
    users = platform.deploy / "compose" / "secrets" / "redis_acl"
    users.chmod(0o644)
    users.write_text(users.read_text().replace("+slowlog|get", "+slowlog|get +acl|dryrun"))
    lose_data(platform)

    assert warnings() == {"replay", "dropped"}
    page = system_page()
    assert "Redis can lose data at a restart" in page
    assert "Redis may have dropped writes" in page

    try_fix(platform)
    follow(platform, "keep latest")
    finish_upgrade(platform)

    assert warnings() == set()
    assert "data at a restart" not in system_page()


def limit_disk(platform, *options):
    """Starts Redis again, with room for 200 KB more in its append-only file."""
    size = sum(file.stat().st_size for file in platform.redis.data.glob("appendonlydir/*.incr.aof"))
    platform.redis.stop()
    limit = ["prlimit", f"--fsize={size + 200_000}", "sh", "-c", 'trap "" XFSZ; exec "$@"', "sh"]
    platform.redis.start(replace(platform.container, command=[*limit, *platform.container.command, *options]))
    eventually_sync(lambda: is_ready(platform))


def test_full_disk_stops_redis_and_loses_no_accepted_job(install):
    platform = install(Compose)
    limit_disk(platform)

    with Client(platform.url("producer"), timeout=1) as client:
        accepted = client.enqueue("echo", queue="idle")
        with pytest.raises(StoreUnavailable):
            client.enqueue("echo", "x" * 500_000)
    eventually_sync(lambda: not platform.redis.is_running)
    assert "AOF write error" in platform.redis.process.output()

    assert platform.redis.start(platform.container)
    with Client(platform.url("producer")) as client:
        assert client.job(accepted.id).state == "ready"


def test_failing_disk_is_not_reported_as_full_memory(install):
    platform = install(Compose)
    limit_disk(platform, "--appendfsync", "everysec")

    with platform.server.client(platform.server.login()) as http, Client(platform.url("producer")) as client:
        with suppress(StoreFull):
            client.enqueue("echo", "x" * 500_000)
        eventually_sync(lambda: info(platform)["aof_last_write_status"] == "err")
        with pytest.raises(StoreFull, match="cannot write to its disk"):
            client.enqueue("echo")
        refused = http.post("/api/jobs", json={"type": "echo"})

    assert (refused.status_code, refused.json()["type"]) == (503, "urn:leaseforge:problem:store-full")
    assert "disk" in refused.json()["detail"]
    platform.redis.stop(signal.SIGKILL)


def test_old_container_does_not_start_with_the_new_files(install):
    platform = install(Compose, OLD)
    platform.pull()

    platform.restart_redis()

    with pytest.raises(CommandFailed, match=r"users\.acl"):
        platform.wait_for_redis()


def test_snapshot_is_restored_without_an_administrator(install):
    platform = install(Compose)
    credentials = use(platform, "first")
    before = observe(platform, credentials)
    platform.restart_redis()
    snapshot = (platform.redis.data / "dump.rdb").read_bytes()
    use(platform, "later")
    platform.redis.stop()

    (platform.redis.data / "appendonly.aof").write_bytes(snapshot)
    (platform.redis.data / "appendonlydir").rename(platform.redis.data / "away")
    platform.restart_redis()

    assert observe(platform, credentials) == before


def test_printed_acl_file_keeps_data_without_the_start_script(install):
    platform = install(Compose)
    credentials = use(platform, "first")
    before = observe(platform, credentials)

    command = ["redis-server", "/etc/redis/redis.conf", "--aclfile", "/run/secrets/redis_acl"]
    platform.container = replace(platform.container, command=command)
    platform.restart_redis()

    assert observe(platform, credentials) == before
    assert_refuses_anonymous_clients(platform)
