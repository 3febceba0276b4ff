"""Dead letters from the command line."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.features.bulk.actions import list_operations
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from leaseforge.store.sync_store import SyncStore
from leaseforge_cli.api_client import bulk
from leaseforge_cli.api_client.client import ApiClient
from leaseforge_cli.exit_codes import ExitCode
from tests.cli.conftest import Run, add, kill, state
from tests.support.bulk_rounds import TOMORROW

pytestmark = pytest.mark.usefixtures("api")


@pytest.mark.slow
def test_an_error_without_dead_jobs_is_listed_and_marked_as_known(run: Run, api_store: SyncStore) -> None:
    queue = ("--queue", "cli.known")
    run("dlq", "retry", kill(api_store, "cli.known"))
    [group] = run("dlq", "groups", "--all", "--json", *queue).json()["items"]

    for options, status in (((), "known"), (("--undo",), "new")):
        assert run("dlq", "mark-known", group["key"], *queue, *options).code == ExitCode.OK
        assert status in run("dlq", "groups", "--all", *queue).out.split()
    assert run("dlq", "mark-known", "missing", *queue).code == ExitCode.NOT_FOUND


def test_dead_jobs_are_listed_and_grouped(run: Run, api_store: SyncStore) -> None:
    first = kill(api_store, "cli.dlq", message="order 17 is lost")
    second = kill(api_store, "cli.dlq", message="order 18 is lost")
    other = kill(api_store, "cli.dlq", message="no such address")

    listed = run("dlq", "list", "--queue", "cli.dlq")
    groups = run("dlq", "groups", "--queue", "cli.dlq", "--json").json()["items"]

    assert {line.split()[0] for line in listed.out.splitlines()[1:]} == {first, second, other}
    assert "ValueError: no such address" in listed.out
    assert [group["size"] for group in groups] == [2, 1]
    of_group = run("dlq", "list", "--queue", "cli.dlq", "--group", groups[0]["key"], "--json").json()
    assert {job["id"] for job in of_group["items"]} == {first, second}
    assert groups[0]["key"] in run("dlq", "groups", "--queue", "cli.dlq").out


def test_dead_jobs_are_retried_and_deleted(run: Run, api_store: SyncStore) -> None:
    retried, deleted = kill(api_store, "cli.dlq.act"), kill(api_store, "cli.dlq.act.too")
    ready = add(api_store, "cli.dlq.act.ready")

    assert run("dlq", "retry", retried).out == f"{retried} is ready\n"
    assert state(api_store, retried) is JobState.READY
    assert run("dlq", "delete", deleted, ready, "--yes").code == ExitCode.CONFLICT
    assert run("jobs", "show", deleted).code == ExitCode.NOT_FOUND
    assert state(api_store, ready) is JobState.READY


def test_a_purge_counts_first_and_keeps_to_its_queue(run: Run, api_store: SyncStore) -> None:
    kill(api_store, "cli.dlq.purge")
    kill(api_store, "cli.dlq.purge", message="another")
    kept = kill(api_store, "cli.dlq.kept")

    refused = run("dlq", "purge", "--queue", "cli.dlq.purge")

    assert refused.code == ExitCode.USAGE
    assert "Delete 2 dead jobs of cli.dlq.purge?" in refused.err
    assert run("dlq", "purge", "--queue", "cli.dlq.purge", "--yes", "--reason", "test").out == "deleted 2 jobs\n"
    assert state(api_store, kept) is JobState.DEAD
    assert run("dlq", "purge", "--queue", "nowhere", "--yes").code == ExitCode.NOT_FOUND


def test_jobs_of_a_query_are_changed_only_after_their_count_is_confirmed(run: Run, api_store: SyncStore) -> None:
    ids = [kill(api_store, "cli.bulk", message=message) for message in ("no answer", "declined")]
    command = ("jobs", "bulk", "retry", 'queue:cli.bulk error:"no answer"')

    unconfirmed = run(*command)
    assert (unconfirmed.code, "Retry 1 job?" in unconfirmed.err) == (ExitCode.USAGE, True)
    assert api_store.run(list_operations(limit=1)).items[0].state == "aborted"

    assert run(*command, "--yes").out.endswith("changed 1 of 1 job\n")
    assert [state(api_store, id_) for id_ in ids] == ["ready", "dead"]


def test_command_says_which_jobs_it_left_out_and_exits_with_0(run: Run, api_store: SyncStore, monkeypatch) -> None:
    def claim(number):
        api_store.run(exchange_call("cli.left", run_id="w", number=number, lease_ms=60_000, want=1, settlements=[]))

    for _ in range(3):
        add(api_store, "cli.left")
    claim(1)
    monkeypatch.setattr(bulk, "confirm", lambda *_, **__: claim(2))

    ended = run("jobs", "bulk", "delete", "queue:cli.left")

    assert (ended.code, "1 running job is not included" in ended.err) == (0, True)
    skipped = "skipped 1 job: running at that moment; pause the queue and repeat the action"
    assert ended.out.endswith(f"changed 1 of 2 jobs\n{skipped}\n")


def test_waiting_job_gets_another_priority_time_and_queue(run: Run, api_store: SyncStore) -> None:
    job_id, _ = kill(api_store, "cli.old"), kill(api_store, "cli.new")
    query, at = f"id:{job_id}", TOMORROW.strftime("%Y-%m-%dT%H:%M:%S")
    steps = [
        (("retry", job_id), "status", "ready"),
        (("reprioritise", job_id, "--priority", "-2"), "priority", "-2"),
        (("reschedule", job_id, "--delay", "10m"), "status", "scheduled"),
        (("bulk", "reprioritise", query, "--priority", "0", "--yes"), "priority", "0"),
        (("bulk", "reschedule", query, "--at", f"{at}Z", "--yes"), "scheduled_at", at),
        (("bulk", "move", query, "--to-queue", "cli.new", "--yes"), "queue", "cli.new"),
    ]
    for command, field, expected in steps:
        assert run("jobs", *command).code == 0
        assert str(run("jobs", "show", job_id, "--json").json()[field]).startswith(expected)


def largest_group(run: Run, queue: str) -> str:
    return str(run("dlq", "groups", "--queue", queue, "--json").json()["items"][0]["key"])


def test_a_group_is_retried_in_one_queue_or_in_all(run: Run, api_store: SyncStore) -> None:
    members = [kill(api_store, "cli.group", message=f"card {number} declined") for number in (17, 18)]
    other_error = kill(api_store, "cli.group")
    other_queue = kill(api_store, "cli.group.other", message="card 19 declined")
    key = largest_group(run, "cli.group")

    retried = run("dlq", "retry", "--group", key, "--queue", "cli.group", "--rate", "500", "--reason", "fixed")

    assert (retried.code, retried.out, retried.err) == (ExitCode.OK, "retried 2 of 2 jobs\n", "")
    assert [state(api_store, id_) for id_ in (*members, other_error, other_queue)] == ["ready", "ready", "dead", "dead"]
    [operation] = api_store.run(list_operations(offset=0, limit=1)).items
    assert (operation.order.rate_per_second, operation.run_reason) == (500, "fixed")
    assert run("dlq", "retry", "--group", key).out == "retried 1 of 1 job\n"


@pytest.mark.parametrize("code", [ExitCode.INTERRUPTED, ExitCode.FAILED], ids=["ctrl-c", "another operator"])
def test_an_aborted_group_retry_leaves_the_remaining_jobs_dead(
    run: Run, api_store: SyncStore, monkeypatch: pytest.MonkeyPatch, code: ExitCode
) -> None:
    queue = f"cli.aborted.{code}"
    members = [kill(api_store, queue) for _ in range(30)]
    key = largest_group(run, queue)
    get = ApiClient.get

    def abort_when_running(client: ApiClient, path: str) -> Any:
        operation = get(client, path)
        if operation["state"] != "running":
            return operation
        if code is ExitCode.INTERRUPTED:
            raise KeyboardInterrupt
        return client.post(f"{path}/abort")

    monkeypatch.setattr(ApiClient, "get", abort_when_running)

    aborted = run("dlq", "retry", "--group", key, "--queue", queue, "--rate", "1")

    assert aborted.code == code
    assert "aborted" in aborted.err
    assert api_store.run(list_operations(offset=0, limit=1)).items[0].state == "aborted"
    assert JobState.DEAD in {state(api_store, id_) for id_ in members}


@pytest.mark.parametrize(
    ("arguments", "code", "message"),
    [
        ("", ExitCode.USAGE, "either job ids or --group"),
        ("an-id --group key", ExitCode.USAGE, "either job ids or --group"),
        ("an-id --rate 5", ExitCode.USAGE, "need --group"),
        ("--group key --rate 0", ExitCode.USAGE, "--rate"),
        ("--group unknown", ExitCode.NOT_FOUND, "no dead jobs in group 'unknown'"),
    ],
)
def test_an_invalid_retry_is_rejected(run: Run, arguments: str, code: ExitCode, message: str) -> None:
    failed = run("dlq", "retry", *arguments.split())

    assert failed.code == code
    assert message in failed.err


def test_command_warns_before_it_asks(run: Run, api_store: SyncStore) -> None:
    api_store.run(enqueue_job(new_job("close_account", queue="cli.early", delay_ms=30 * 86_400_000)))
    at = (datetime.now(UTC) + timedelta(days=1)).isoformat()

    warning, question = run("jobs", "bulk", "reschedule", "queue:cli.early", "--at", at).err.splitlines()[:2]

    assert warning.startswith("warning: 1 job would run earlier than planned.")
    assert "Reschedule 1 job?" in question
