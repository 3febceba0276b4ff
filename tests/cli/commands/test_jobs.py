"""Jobs from the command line."""

import re
from dataclasses import replace
from functools import partial

import httpx
import pytest

from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.features.workers.registration import deregister_worker, register_worker
from leaseforge.model.job_request import Parent
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from leaseforge.store.sync_store import SyncStore
from leaseforge_cli.exit_codes import ExitCode
from tests.api.support import worker_report
from tests.cli.conftest import Run, add, kill, state

pytestmark = pytest.mark.usefixtures("api")
GONE = "00000000-0000-4000-8000-000000000000"


def test_a_job_is_shown_with_its_failed_attempts(run: Run, api_store: SyncStore) -> None:
    job_id = kill(api_store, "cli.shown")

    shown = run("jobs", "show", job_id)

    fields = [line.split(maxsplit=1) for line in shown.out.splitlines()]
    assert ["status", "dead"] in fields
    assert ["payload", '{"a":1}'] in fields
    assert any(field[0] == "attempt" for field in fields if field)
    assert "ValueError: no such address" in shown.out
    assert run("jobs", "show", job_id, "--json").json()["history"][0]["outcome"] == "failed"


def test_show_says_that_the_caller_may_not_read_the_payload(run, api, api_store, monkeypatch):
    job_id = kill(api_store, "cli.foreign")
    body = {"name": "cli-foreign", "role": "viewer"}
    made = httpx.post(f"{api.url}/api/tokens", json=body, headers={"Authorization": f"Bearer {api.token}"})
    monkeypatch.setenv("LEASEFORGE_TOKEN", made.json()["token"])

    shown = run("jobs", "show", job_id)

    assert "payload" not in shown.out
    assert shown.err == "You may not read the payload and the result of this job.\n"


def test_an_abandoned_attempt_may_still_be_running_until_its_worker_is_gone(run, api_store):
    job_id, worker = add(api_store, "cli.abandoned"), "cli-abandons"
    exchange = partial(exchange_call, "cli.abandoned", run_id=worker, lease_ms=60_000)
    [claim] = api_store.run(exchange(number=1, want=1)).claimed
    api_store.run(register_worker(worker_report(worker)))
    api_store.run(
        exchange(number=2, want=0, settlements=[Settlement(job_id, claim.token, Outcome.CANCELLED, abandoned=True)])
    )

    assert run("jobs", "show", job_id, "--json").json()["stop_state"] == "may_still_run"
    assert "may still be running" in run("jobs", "show", job_id).err
    api_store.run(deregister_worker(worker, ()))
    assert "stop_state" not in run("jobs", "show", job_id, "--json").json()


def test_jobs_are_listed_by_what_is_asked_for(run: Run, api_store: SyncStore) -> None:
    dead = kill(api_store, "cli.listed", message="no such \x1b[2J\x9b31m\u202eaddress")
    ready = [add(api_store, "cli.listed", tags=["blue"]) for _ in range(3)]

    def ids(*arguments: str) -> list[str]:
        return [
            line.split()[0] for line in run("jobs", "list", "--queue", "cli.listed", *arguments).out.splitlines()[1:]
        ]

    assert ids() == [*ready, dead]
    assert ids("--state", "dead") == [dead]
    assert ids("--state", "ready", "--state", "dead") == [*ready, dead]
    assert len(set(ids("--tag", "blue", "--limit", "2")) & set(ready)) == 2
    assert ids("--error", "ADDRESS") == [dead]
    assert ids("--type", "other") == []
    assert "\x1b" not in run("jobs", "list", "--queue", "cli.listed").out
    assert run("jobs", "list", "--queue", "cli.listed", "--json").out.isascii()
    assert (
        run("jobs", "list", "--queue", "cli.listed", "--limit", "1").err == "1 of 4 jobs shown; use --limit for more\n"
    )
    assert run("jobs", "list", "--queue", "cli.listed", "--json").json()["total"] == 4
    assert run("jobs", "list", "--json", "--", "-type:none queue:cli.listed").json()["total"] == 4
    assert run("jobs", "list", "queue:cli.listed order:1", "--json").json()["total"] == 0


def test_dead_jobs_are_retried_each_for_itself(run: Run, api_store: SyncStore) -> None:
    dead = kill(api_store, "cli.retry")
    ready = add(api_store, "cli.retry.ready")

    ended = run("jobs", "retry", GONE, ready, dead, "--reason", "fixed")

    assert ended.code == ExitCode.NOT_FOUND
    assert ended.out == f"{dead} is ready\n"
    assert [line.partition(":")[0] for line in ended.err.splitlines()] == [GONE, ready]
    assert state(api_store, dead) is JobState.READY


def test_jobs_are_cancelled_requeued_and_deleted(run: Run, api_store: SyncStore) -> None:
    job_id = add(api_store, "cli.life")

    assert run("jobs", "cancel", job_id, "--yes").code == ExitCode.OK
    assert state(api_store, job_id) is JobState.CANCELLED
    assert run("jobs", "requeue", job_id).code == ExitCode.OK
    assert state(api_store, job_id) is JobState.READY
    assert run("jobs", "delete", job_id).code == ExitCode.USAGE
    assert state(api_store, job_id) is JobState.READY
    assert run("jobs", "delete", job_id, "--yes", "--reason", "test").out == f"{job_id} deleted\n"
    assert run("jobs", "show", job_id).code == ExitCode.NOT_FOUND
    assert run("jobs", "restore", job_id).code == ExitCode.OK
    assert state(api_store, job_id) is JobState.READY
    assert run("jobs", "delete", job_id, "--yes", "--erase").code == ExitCode.OK
    assert run("jobs", "restore", job_id).code == ExitCode.NOT_FOUND


def test_the_command_that_a_purge_prints_restores_only_its_jobs(run: Run, api_store: SyncStore) -> None:
    earlier, purged = add(api_store, "cli.undo"), add(api_store, "cli.undo")
    run("jobs", "delete", earlier, "--yes")
    command = run("queues", "purge", "cli.undo", "--yes").err.partition("leaseforge ")[2]

    assert run(*command.split(), "--yes").code == ExitCode.OK

    assert state(api_store, purged) is JobState.READY
    assert run("jobs", "show", earlier).code == ExitCode.NOT_FOUND


@pytest.mark.parametrize(("outcome", "has_parts"), [(Outcome.CONTINUE, True), (Outcome.SNOOZE, False)])
def test_requeue_says_that_earlier_parts_do_not_run_again(run, api_store, outcome, has_parts):
    queue = f"cli.{outcome}"
    job_id = add(api_store, queue)
    exchange = partial(exchange_call, queue, run_id="parts", lease_ms=60_000)
    [job] = api_store.run(exchange(number=1, want=1)).claimed
    api_store.run(exchange(number=2, want=0, settlements=[Settlement(job.id, job.token, outcome)]))
    run("jobs", "cancel", job_id, "--yes")

    ended = run("jobs", "requeue", job_id)

    assert (ended.out, "Earlier parts do not run again." in ended.err) == (f"{job_id} is ready\n", has_parts)


def test_a_job_that_cannot_be_requeued_is_a_conflict(run: Run, api_store: SyncStore) -> None:
    job_id = add(api_store, "cli.conflict")

    failed = run("jobs", "requeue", job_id)

    assert failed.code == ExitCode.CONFLICT
    assert "invalid-transition, request " in failed.err


def test_the_log_of_a_job_is_printed(run: Run, api_store: SyncStore) -> None:
    job_id = add(api_store, "cli.log")

    assert run("jobs", "log", job_id).out.split() == ["at", "line"]
    assert run("jobs", "log", job_id, "--json").json()["items"] == []


def test_line_breaks_of_an_error_are_kept_in_fields_and_are_spaces_in_tables(run: Run, api_store: SyncStore) -> None:
    job_id = kill(api_store, "cli.lines", message="2 problems\r\nname\tis missing")

    fields, table = run("jobs", "show", job_id).out.split("\n\n")

    assert re.search(r"^error +ValueError: 2 problems\n +name is missing$", fields, re.MULTILINE)
    assert table.endswith("ValueError: 2 problems name is missing\n")


def test_family_prints_a_follow_up_below_its_parent(run: Run, api_store: SyncStore) -> None:
    parent = Parent(new_job("charge").id, "payments", "charge")
    job = replace(new_job("mail", queue="cli.family"), parent=parent, root=parent.id)
    api_store.run(enqueue_jobs([job]))

    rows = run("jobs", "family", job.id).out.splitlines()[1:]

    assert [" ".join(row.split()[1:]) for row in rows] == ["charge payments removed", "> mail cli.family ready"]


def test_jobs_are_listed_by_their_arguments(run, api_store):
    payloads = ({"customer": 7003}, {"customer": 7004, "password": "7003"}, "7003" * 20_000)
    wanted, *_ = api_store.run(enqueue_jobs([new_job("notify", each, queue="cli.arguments") for each in payloads]))

    listed = run("jobs", "list", "queue:cli.arguments", "--arguments", "7003")

    assert [line.split()[0] for line in listed.out.splitlines()] == ["id", wanted.id]
    assert listed.err == "searched the arguments of 3 jobs; skipped 1 with a payload over 64 KiB\n"
