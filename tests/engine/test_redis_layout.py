"""docs/redis-layout.md, held to what a server really holds after everything has happened once."""

import re
from dataclasses import replace
from pathlib import Path

import pytest
from msgspec import structs

from leaseforge.alerts.calls import save_rule_call
from leaseforge.batches.producer import create_batch
from leaseforge.bulk.actions import create_operation
from leaseforge.bulk.model import BulkChange
from leaseforge.incidents.calls import save_incident_call
from leaseforge.jobs import Parent
from leaseforge.journal.changes import disable_journal, enable_journal, read_changes, trim_changes
from leaseforge.limits import MIN_JOURNAL_ENTRIES
from leaseforge.retry_policy import RetryPolicy
from leaseforge.schedules.actions import run_schedule, save_schedule
from leaseforge.schedules.timing import Schedule
from leaseforge.search.fields import publish_search_fields
from leaseforge.statistics.history import roll_up_all
from leaseforge.statistics.trends import record_history
from leaseforge.store.call import Plan
from leaseforge.store.server_check import layout_call
from leaseforge.transitions.enqueue import enqueue_job
from leaseforge.transitions.operator import cancel_job, configure_queue, delete_job, pause_queue, retry_job
from leaseforge.transitions.worker import Outcome, log_call, progress_call
from leaseforge.validation import new_job
from leaseforge.workers.registration import command_worker, register_worker
from leaseforge.workers.stacks import request_stack_call, save_stack_call
from leaseforge.workers.task_info import publish_payload_schemas, publish_task_defaults
from tests.support.bulk_steps import Runner, order
from tests.support.live_queue import LiveQueue
from tests.support.sample_calls import REPORT

PAGE = Path(__file__).parents[2] / "docs" / "redis-layout.md"
NEVER_THERE = {"guard", "job:<id>:corrupt", "bulk:<id>:seen"}
"""`guard` never exists; `corrupt` has a test of its own, because it needs damage; `seen` goes with the walk."""


def table(heading: str) -> dict[str, str]:
    """The names of a section's table in backquotes, each with its row's second cell."""
    section = PAGE.read_text("utf-8").split(f"## {heading}")[1].split("\n## ")[0]
    rows = [row.split("|") for row in section.splitlines() if row.startswith("| `")]
    return {name: cells[2].strip() for cells in rows for name in re.findall(r"`([^`]+)`", cells[1])}


def pattern(name: str) -> re.Pattern[str]:
    """A documented key name with its <parts> as a pattern."""
    return re.compile(re.sub(r"<[^>]+>", "[^:]+", name) + r"\Z")


def documented(name: str, names: dict[str, str]) -> list[str]:
    """Which documented names a real one matches; the plain ones first."""
    return [known for known in names if pattern(known).match(name)]


def turn_journal_on() -> Plan[None]:
    return enable_journal(max_entries=MIN_JOURNAL_ENTRIES, when_full="refuse")


@pytest.fixture
def lived(line: LiveQueue, redis_url: str) -> LiveQueue:
    """A queue to which everything has happened that leaves a trace, and a server beside it."""
    line.run(layout_call())
    full = new_job(
        "full",
        b"x" * 20_000,
        queue=line.name,
        priority=3,
        max_attempts=1,
        tags=("t",),
        traceparent="00-" + "a" * 32 + "-" + "b" * 16 + "-01",
        tracestate="vendor=1",
        created_by="me",
        unique_key="only",
        idempotency_key="once",
    )
    line.run(enqueue_job(full))
    line.run(enqueue_job(new_job("work", {"b": 1, "a": 2}, queue=line.name, delay_ms=60_000, idempotency_key="any")))
    related = new_job("work", queue=line.name, delay_ms=60_000)
    line.run(
        enqueue_job(
            replace(related, parent=Parent(full.id, line.name, "full"), root=full.id, batch=full.id, search=("t",))
        )
    )
    with LiveQueue(redis_url, "earlier") as earlier:
        earlier.add(tags=("moves",), delay_ms=60_000)
        Runner(earlier).do("move", change=BulkChange(line.name), tag="moves")
    for home in (line.name, "elsewhere"):
        line.run(create_batch([new_job("work", queue=line.name, delay_ms=60_000)], new_job("then", queue=home)))
    for switch in (turn_journal_on, disable_journal, turn_journal_on):
        line.run(switch())
    line.run(trim_changes(line.name, line.run(read_changes(line.name, "")).cursor))
    line.add(delay_ms=60_000)
    line.run(configure_queue(line.name, {"max_running": 50, "rate": 1000.0, "burst": 100, "keep": 5}))
    line.run(configure_queue(line.name, {"keep_ms": 60_000, "dead_keep": 5, "dead_keep_ms": 60_000}))
    line.run(configure_queue(line.name, {"stuck_after_ms": 60_000}))

    claimed = line.claim_one()
    line.run(progress_call(line.name, claimed.id, claimed.token, percent=5))
    line.run(log_call(line.name, claimed.id, claimed.token, first=1, lines=["a line"]))
    line.settle(claimed, Outcome.FAIL, error_kind="Broken", error_message="no", max_attempts=1)
    line.run(retry_job(full.id, action_id="op"))
    line.settle(line.claim_one(), Outcome.RELEASE)
    line.expire(line.claim_one().id)
    line.sweep_stopped(ago_ms=60_000)
    line.sweep()
    line.raw.hdel(line.key("meta"), "recover_from")
    line.sweep()
    line.settle(line.claim_one(), Outcome.FAIL, error_kind="Broken", max_attempts=1)

    crashing = line.add()
    line.raw.hset(line.key(f"job:{crashing}"), "recoveries", 1)
    line.settle(line.claim_one(), Outcome.CRASH, error_kind="crash", delay_ms=60_000)
    line.run(save_rule_call("on-call", b"", b"{}"))
    for is_closed in (True, False):
        line.run(save_incident_call("eviction", b"", b"{}", is_closed=is_closed))

    later = line.add()
    line.settle(line.claim_one(), Outcome.FAIL, error_kind="Broken", max_attempts=9, delay_ms=60_000)
    line.raw.hset(line.record_key(later), "spared", 1)
    assert line.state(later) == "retrying"
    line.add()
    elsewhere = new_job("next", queue="elsewhere")
    line.settle(line.claim_one(), Outcome.COMPLETE, result=b"out", follow_ups=(elsewhere,), keep_result_ms=60_000)
    line.run(cancel_job(line.add(), action_id="op"))
    line.run(delete_job(line.add(delay_ms=60_000)))
    running = line.add(unique_key="other")
    token = line.claim_one().token
    line.run(progress_call(line.name, running, token, percent=5))
    line.run(cancel_job(running, action_id="op"))
    line.add()
    line.sweep_stopped(ago_ms=60_000)
    line.sweep()
    begin_bulk_operation(line)
    line.run(configure_queue(line.name, {"key_limit": 1}))
    line.add_many(2, priority=20, key="acme", key_limit=1)
    line.add(priority=20, key="other")
    line.add(priority=19)
    line.claim(3)
    line.run(cancel_job(line.add(key="acme"), action_id="op"))
    line.run(pause_queue(line.name))
    line.run(save_schedule("nightly", new_job("work", queue=line.name), Schedule("0 3 * * *")))
    line.run(run_schedule("nightly"))
    line.run(register_worker(structs.replace(REPORT, release="4f2a")))
    line.run(record_history())
    line.run(publish_search_fields({"work": ["order"]}))
    line.run(publish_task_defaults({"work": RetryPolicy()}))
    line.run(publish_payload_schemas({"work": b'{"type":"integer"}'}))
    line.run(command_worker(REPORT.id, "quiet"))
    line.run(save_stack_call(REPORT.id, full.id, "stack"))
    line.run(request_stack_call(REPORT.id, full.id))
    line.run(roll_up_all(holder="one", missed_s=7200))
    return line


def begin_bulk_operation(line: LiveQueue) -> None:
    """One that has acted on a job and waits for what becomes of it."""
    for _ in range(2):
        line.add(priority=9, tags=("many",))
        line.settle(line.claim_one(), Outcome.FAIL, error_kind="Broken", permanent="told_so")
    runner = Runner(line)
    asked = order("retry", {"tag": "many"}, stop_at_failure_rate=0.5)
    made = runner.start(runner.collect(line.run(create_operation("0" * 32, asked))))
    assert made.counts.total > 1
    runner.act(made, limit=1)


def test_every_key_of_a_queue_is_on_the_page_and_every_one_on_the_page_exists(lived: LiveQueue) -> None:
    names = table("Keys of a queue")
    prefix = lived.key("")
    found = {key.decode().removeprefix(prefix): key for key in lived.raw.keys(f"{prefix}*")}

    assert [name for name in found if not documented(name, names)] == []
    seen = {known for name in found for known in documented(name, names)}
    assert set(names) - seen == NEVER_THERE
    for name, key in found.items():
        assert {names[known] for known in documented(name, names)} == {lived.raw.type(key).decode()}, name


def test_every_field_of_a_record_is_on_the_page_and_every_one_on_the_page_exists(lived: LiveQueue) -> None:
    found = {
        field.decode()
        for key in lived.raw.keys(lived.key("job:*"))
        if key.count(b":") == 3
        for field in lived.raw.hgetall(key)
    }

    assert found | {"content_type", "options"} == set(table("The record"))


def test_every_field_of_meta_is_on_the_page_and_every_one_on_the_page_exists(lived: LiveQueue) -> None:
    assert {field.decode() for field in lived.raw.hgetall(lived.key("meta"))} == set(table("A queue's `meta`"))


def test_every_key_of_no_queue_is_on_the_page_and_every_one_on_the_page_exists(lived: LiveQueue) -> None:
    names = table("Keys of no queue")
    found = {key.decode().removeprefix("lf:{sys}:"): key for key in lived.raw.keys("lf:{sys}:*")}

    assert [name for name in found if not documented(name, names)] == []
    assert {known for name in found for known in documented(name, names)} == set(names)
    for name, key in found.items():
        assert {names[known] for known in documented(name, names)} == {lived.raw.type(key).decode()}, name


def test_what_stood_in_the_place_of_a_record_is_kept_where_the_page_says(line: LiveQueue) -> None:
    job_id = line.add()
    line.raw.delete(line.record_key(job_id))
    line.raw.rpush(line.record_key(job_id), "foreign")

    line.claim(1)

    assert line.raw.lrange(line.record_key(job_id, ":corrupt"), 0, -1) == [b"foreign"]
    line.raw.delete(line.record_key(job_id, ":corrupt"))
