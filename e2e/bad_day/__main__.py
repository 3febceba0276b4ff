"""Runs the trial: `python -m e2e.bad_day RELEASE [--minutes 60]`. Run it alone, because it measures waits.

Logs and the ledger stay in build/bad-day. The exit status is 1 if a count that must be zero is not.
"""

import asyncio
import shutil
import signal
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress

import asyncpg
import click
import redis

from e2e.bad_day.installation import FOLDER, SLOTS, WORKER_QUEUES, Installation, distant_urls, stop
from e2e.bad_day.ledger import Note, read_notes
from e2e.bad_day.report import Timeline, count_faults, report_busy_slots
from e2e.bad_day.tasks import DOCUMENT, QUEUES
from e2e.webdriver import running_webkit
from leaseforge import Client, JobNotFound, JobState
from leaseforge.core.transitions.actions.journal_setting import enable_journal
from leaseforge.features.journal.lag import read_journal_lag
from leaseforge.features.journal.migrate import migrate
from tests.engine.features.journal.postgres import PostgresServer
from tests.releases.add import checkout
from tests.support import eventually_sync, free_port, reset_ignored_signals
from tests.support.audit import audit_all
from tests.support.leaseforge_processes import ADMIN, PASSWORD
from tests.support.processes import ProcessGroup
from tests.support.provider import serving
from tests.support.raw_client import raw_client
from tests.support.secure_redis import take_refusals
from tests.support.servers import running_shipped_redis

UNFINISHED = (JobState.SCHEDULED, JobState.READY, JobState.RUNNING, JobState.RETRYING)


class Day:
    """The events of the trial, at their minutes of an hour. A shorter trial has less memory and a smaller flood."""

    def __init__(self, site: Installation, client: Client, raw, scale: float) -> None:
        self.site, self.client, self.raw, self.scale = site, client, raw, scale
        self.timeline = Timeline()
        self.started = time.monotonic()
        self.memory: list[tuple[int, float]] = []
        """The failures so far, and the share of `maxmemory` in use."""
        self.fewest_ready = sys.maxsize
        self.events = [(time.time(), "the start")]
        self.refusals: list[tuple[str, str]] = []

    def run(self, provider_port: int, old_path: str) -> None:
        with serving(provider_port):
            self.wait_until(5, "upgrade")
            self.site.deploy("")
            self.timeline.upgraded_at = time.time()
            self.wait_until(8, "Redis crashes and restarts")
            self.restart_redis()
            self.wait_until(10, "the provider goes down")
        self.wait_until(14, "a worker's log reader stalls")
        self.site.log_reader.signal(signal.SIGSTOP)
        self.wait_until(18, "flood")
        assert self.site.start_producer(str(round(20_000 * self.scale))).wait(within_s=120) == 0
        self.wait_until(20, "kill a worker with strict order")
        self.kill_worker(0)
        self.wait_until(30, "the provider returns")
        with serving(provider_port):
            self.wait_until(33, "Retry all")
            retry_all(self.site.server.url, self.wait_for_count)
            self.wait_until(35, "kill a worker with weights")
            self.kill_worker(1)
            self.wait_until(45, "the log reader returns")
            self.site.log_reader.signal(signal.SIGCONT)
            self.site.log_reader.wait_for_output("log_lines_dropped")
            self.wait_until(52, "rollback")
            self.timeline.rollback_at = time.time()
            self.site.deploy(old_path)
            self.wait_until(60, "the producer stops")
            stop(self.site.producer)
            eventually_sync(self.is_idle, within_s=600, every_s=0.2)
            for worker in self.site.workers:
                stop(worker)

    def wait_until(self, minute: int, event: str) -> None:
        while time.monotonic() < self.started + minute * 60 * self.scale:
            time.sleep(1)
            self.sample()
        dead = self.client.queue("billing").counts[JobState.DEAD]
        print(f"minute {minute}: {event} (Redis at {self.memory[-1][1]:.0%}, {dead:,} dead jobs)", flush=True)
        self.events.append((time.time(), event))

    def wait_for_count(self) -> None:
        """A bulk operation slows down while Redis answers late. On a busy machine, its count takes minutes."""

        def is_counted() -> bool:
            self.sample()
            return "bulk_ready" in self.site.server.process.output()

        started = time.monotonic()
        eventually_sync(is_counted, within_s=600, every_s=1)
        print(f"Counting the dead jobs took {time.monotonic() - started:.0f} s")

    def sample(self) -> None:
        self.site.check_running()
        memory, billing = self.raw.info("memory"), self.client.queue("billing")
        self.memory.append((billing.totals.get("failed", 0), memory["used_memory"] / memory["maxmemory"]))
        self.fewest_ready = min(self.fewest_ready, self.client.queue("reports").counts[JobState.READY])

    def restart_redis(self) -> None:
        """The report allows no extra wait for it. So Redis first compacts its append-only file, to load it quickly."""

        def is_rewritten() -> bool:
            return not self.raw.info("persistence")["aof_rewrite_in_progress"]

        def is_back() -> bool:
            with suppress(redis.ConnectionError):
                return self.raw.ping() and self.raw.info("server")["run_id"] != before["run_id"]
            return False

        before = self.raw.info()
        self.raw.acl_save()
        with suppress(redis.ResponseError):  # Redis has just begun a rewrite itself
            self.raw.bgrewriteaof()
        eventually_sync(is_rewritten, within_s=120)
        self.refusals += take_refusals()
        crashed_at = time.monotonic()
        with suppress(redis.ConnectionError):
            self.raw.execute_command("DEBUG", "CRASH-AND-RECOVER")
        eventually_sync(is_back, within_s=120)
        self.raw.config_set("maxmemory", before["maxmemory"])
        print(f"Redis was away for {time.monotonic() - crashed_at:.1f} s")

    def kill_worker(self, number: int) -> None:
        self.site.workers[number].signal(signal.SIGKILL)
        self.timeline.kills[self.site.workers[number].pid] = time.time()
        self.site.restart_worker(number)

    def is_idle(self) -> bool:
        return not any(self.client.queue(queue).counts[state] for queue in QUEUES for state in UNFINISHED)

    def print_memory(self) -> None:
        """Extends the growth from 30 to 60 % to all failures, to show whether they would have filled Redis."""
        (failures, share), (more_failures, more) = (
            next(sample for sample in self.memory if sample[1] > level) for level in (0.3, 0.6)
        )
        all_failures, peak = self.memory[-1][0], max(share for _, share in self.memory)
        needed = share + (all_failures - failures) * (more - share) / (more_failures - failures)
        print(f"{all_failures:,} failures would need {needed:.0%} of maxmemory; the peak was {peak:.1%}")


def retry_all(server_url: str, wait_for_count: Callable[[], None]) -> None:
    """Signs in with WebKit, and retries all dead jobs with the mouse."""
    with running_webkit(FOLDER) as window:
        window.goto(f"{server_url}/console/login")
        window.type("//input[@name='username']", ADMIN)
        window.type("//input[@name='password']", PASSWORD)
        window.click("//form//button[normalize-space()='Sign in']")
        window.click("//*[@id='sidebar']//a[starts-with(normalize-space(), 'Dead letters')]")
        window.click("//button[normalize-space()='Retry all…']")
        wait_for_count()
        choice, start = "//dialog[@open]//input[@value='all']", "//a[normalize-space()='Start…']"
        window.find(f"{choice} | {start}")
        if not window.evaluate("() => !!document.querySelector('dialog[open]')"):
            window.click(start)  # after a long count, the operation's page opens instead of the dialog
        window.click(choice)
        window.click("//dialog[@open]//button[normalize-space()='Retry']")
        window.find("//*[@id='operation']//h1")


def count_lost_results(client: Client, notes: list[Note]) -> int:
    ids = {note.what.removeprefix("result ") for note in notes if note.what.startswith("result ")}
    found = 0
    for job_id in ids:
        with suppress(JobNotFound):
            found += client.result(job_id, timeout=60) == DOCUMENT
    print(f"{len(ids):,} results under keep_result")
    return len(ids) - found


async def count_completed_rows(dsn: str) -> int:
    connection = await asyncpg.connect(dsn)
    try:
        return await connection.fetchval("SELECT count(*) FROM leaseforge.jobs WHERE state = 'completed'")
    finally:
        await connection.close()


@click.command()
@click.argument("release")
@click.option("--minutes", type=click.IntRange(min=6), default=60)
def main(release: str, minutes: int) -> None:
    """Upgrades from the commit RELEASE to this checkout, and rolls back."""
    reset_ignored_signals()
    shutil.rmtree(FOLDER, ignore_errors=True)
    FOLDER.mkdir(parents=True)
    ledger, port = FOLDER / "ledger.tsv", free_port()
    with ExitStack() as stack:
        old_path = stack.enter_context(checkout(release))[1]["PYTHONPATH"]
        url = stack.enter_context(running_shipped_redis(FOLDER / "redis"))
        dsn = stack.enter_context(closing(PostgresServer(fsync=True))).dsn()
        raw, client = stack.enter_context(raw_client(url)), stack.enter_context(Client(url, timeout=60))
        raw.config_set("maxmemory", 2**30 * minutes // 60)
        asyncio.run(migrate(dsn))
        client.run(enable_journal(max_entries=1_000_000, when_full="refuse"))
        env = {"PYTHONPATH": old_path, "LEDGER": str(ledger), "PROVIDER": f"http://127.0.0.1:{port}"}
        urls = stack.enter_context(distant_urls(url))
        day = Day(Installation(stack.enter_context(ProcessGroup(FOLDER)), urls, dsn, env), client, raw, minutes / 60)

        day.run(port, old_path)

        eventually_sync(lambda: client.run(read_journal_lag()).waiting == 0, within_s=120)
        completed = sum(client.queue(queue).totals["completed"] for queue in QUEUES)
        print(day.timeline)
        print(f"{completed:,} jobs completed; at least {day.fewest_ready:,} were ready at all times")
        notes = read_notes(ledger)
        faults = count_faults(notes, day.timeline) | {
            "kept results that are gone": count_lost_results(client, notes),
            "completed jobs that the journal lacks": completed - asyncio.run(count_completed_rows(dsn)),
            "dead jobs": sum(client.queue(queue).counts[JobState.DEAD] for queue in QUEUES),
            "commands that Redis refused": len(day.refusals + take_refusals()),
            "backlogs that ran out": int(day.fewest_ready == 0),
        }
        print(*(f"{count} {name}" for name, count in faults.items()), sep="\n")
        report_busy_slots(notes, day.events, SLOTS * len(WORKER_QUEUES))
        day.print_memory()
        for queue in QUEUES:
            audit_all(raw, queue)
    sys.exit(any(faults.values()))


if __name__ == "__main__":
    main()
