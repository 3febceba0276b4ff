"""Queues from the command line."""

import pytest

from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.model.validation import new_job
from leaseforge.store.sync_store import SyncStore
from leaseforge_cli.exit_codes import ExitCode
from tests.cli.conftest import Run

pytestmark = pytest.mark.usefixtures("api")


def fill(store: SyncStore, queue: str, jobs: int) -> None:
    store.run(enqueue_jobs([new_job("echo", queue=queue) for _ in range(jobs)]))


def test_a_list_is_a_table_with_a_line_for_each_queue(run: Run, api_store: SyncStore) -> None:
    fill(api_store, "cli.list.a", 3)
    fill(api_store, "cli.list.b", 1)

    ended = run("queues", "list", "--limit", "1000")

    header, *lines = ended.out.splitlines()
    assert header.split()[:3] == ["queue", "paused", "ready"]
    assert [line.split()[:3] for line in lines if line.startswith("cli.list.")] == [
        ["cli.list.a", "no", "3"],
        ["cli.list.b", "no", "1"],
    ]
    assert ended.err == ""


def test_a_list_that_is_cut_says_so_apart_from_the_table(run: Run, api_store: SyncStore) -> None:
    fill(api_store, "cli.cut.a", 1)
    fill(api_store, "cli.cut.b", 1)

    ended = run("queues", "list", "--limit", "1")

    assert len(ended.out.splitlines()) == 2
    assert "use --limit for more" in ended.err


def test_a_queue_is_shown_as_fields_or_as_the_server_answers(run: Run, api_store: SyncStore) -> None:
    fill(api_store, "cli.show", 2)

    assert ["ready", "2"] in [line.split() for line in run("queues", "show", "cli.show").out.splitlines()]
    shown = run("queues", "show", "cli.show", "--json").json()
    assert (shown["name"], shown["counts"]["ready"]) == ("cli.show", 2)


def test_a_queue_is_shown_with_the_reason_why_its_jobs_wait(run: Run, api_store: SyncStore) -> None:
    fill(api_store, "cli.why", 1)

    assert "why jobs wait No worker runs this queue" in " ".join(run("queues", "show", "cli.why").out.split())


def test_a_queue_is_paused_and_resumed(run: Run, api_store: SyncStore) -> None:
    fill(api_store, "cli.pause", 1)

    assert run("queues", "pause", "cli.pause", "--reason", "printer on fire").out == "cli.pause is paused\n"
    assert run("queues", "pause", "cli.pause", "--json").json()["paused"] is True
    assert run("queues", "resume", "cli.pause").out == "cli.pause is running\n"


def test_a_purge_is_not_done_where_nobody_can_be_asked(run: Run, api_store: SyncStore) -> None:
    fill(api_store, "cli.ask", 1200)

    refused = run("queues", "purge", "cli.ask")

    assert refused.code == ExitCode.USAGE
    assert "Delete 1,200 ready jobs of cli.ask?" in refused.err
    assert run("queues", "show", "cli.ask", "--json").json()["counts"]["ready"] == 1200


def test_a_purge_removes_what_was_counted(run: Run, api_store: SyncStore) -> None:
    fill(api_store, "cli.purge", 3)

    assert run("queues", "purge", "cli.purge", "--yes").out == "deleted 3 jobs\n"
    assert run("queues", "purge", "cli.purge", "--yes", "--json").json()["removed"] == 0


@pytest.mark.parametrize("verb", ["show", "pause", "purge"])
@pytest.mark.parametrize("name", ["nowhere", "../jobs", "a/b?c"])
def test_a_queue_nobody_has_is_not_found(run: Run, verb: str, name: str) -> None:
    failed = run("queues", verb, name)

    assert failed.code in (ExitCode.NOT_FOUND, ExitCode.FAILED)
    assert failed.err.count("\n") == 1


def test_questions_are_asked_on_a_terminal(run: Run, api_store: SyncStore, monkeypatch: pytest.MonkeyPatch) -> None:
    fill(api_store, "cli.terminal", 1)
    asked: list[str] = []

    def decline(question: str, **_: object) -> bool:
        asked.append(question)
        return False

    monkeypatch.setattr("leaseforge_cli.api_client.output.is_interactive", lambda: True)
    monkeypatch.setattr("click.confirm", decline)

    declined = run("queues", "purge", "cli.terminal")

    assert declined.code == ExitCode.FAILED
    assert declined.err == "leaseforge: cancelled, nothing was changed\n"
    assert asked == ["Delete 1 ready job of cli.terminal?"]


def test_limits_are_set_kept_and_removed_before_the_first_job(run: Run) -> None:
    first = run("queues", "limit", "cli.limit", "--rate", "0.5", "--max-running", "3")
    second = run("queues", "limit", "cli.limit", "--max-running", "off", "--burst", "2", "--json").json()["limits"]

    assert (
        " ".join(first.out.split()) == "queue cli.limit burst off key_limit off key_rate_per_second off max_running 3 "
        "rate_per_second 0.5 stuck_after_seconds off"
    )
    assert (second["rate_per_second"], second["burst"], second["max_running"]) == (0.5, 2, None)


@pytest.mark.parametrize(
    ("options", "code", "message"),
    [
        ("", ExitCode.USAGE, "give at least one of --rate"),
        ("--rate 0", ExitCode.USAGE, "must be a number from 0.001"),
        ("--rate nan", ExitCode.USAGE, "must be a number from 0.001 to 1,000,000, or off"),
        ("--max-running 1.5", ExitCode.USAGE, "must be a whole number from 1 to 1,000,000, or off"),
    ],
)
def test_invalid_limits_are_rejected(run: Run, options: str, code: ExitCode, message: str) -> None:
    failed = run("queues", "limit", "nowhere", *options.split())

    assert failed.code == code
    assert message in failed.err


def test_a_key_limit_holds_jobs_and_lists_their_key(run: Run, api_store: SyncStore) -> None:
    for _ in range(3):
        run("enqueue", "work", "--queue", "cli.keys", "--key", "acme", "--key-limit", "5")
    run("queues", "limit", "cli.keys", "--key-limit", "2")
    api_store.run(exchange_call("cli.keys", run_id="w", number=1, lease_ms=60_000, want=3, settlements=()))

    assert run("queues", "held-keys", "cli.keys").out.splitlines()[1].split() == ["acme", "1", "2", "2", "no"]
    assert "held by key limits" in run("queues", "show", "cli.keys").out


def test_show_names_a_debt_its_job_and_the_command_that_forgives_it(run: Run, api_store: SyncStore) -> None:
    run("queues", "limit", "cli.debt", "--rate", "2.5")
    job = run("enqueue", "ask", "--queue", "cli.debt", "--cost", "4575", "--json").json()
    api_store.run(exchange_call("cli.debt", run_id="w", number=1, lease_ms=60_000, want=1, settlements=()))

    shown = " ".join(run("queues", "show", "cli.debt").out.split())

    forgive = "queues forgive cli.debt"
    assert f"starts in 30m caused by ask {job['id']}, cost 4,575 to forgive it leaseforge {forgive} " in shown
    assert run("queues", "limit", "cli.debt", "--rate", "2.5").err == ""
    assert run(*forgive.split(), "--key", "acme").out == "the key acme of cli.debt has no debt\n"
    assert run(*forgive.split()).out == "forgave the debt of cli.debt\n"
    assert run(*forgive.split()).out == "cli.debt has no debt. For the debt of a key, add --key\n"
    assert "forgive" not in run("queues", "show", "cli.debt").out


def test_ordered_jobs_are_enqueued_and_their_key_names_the_first(run: Run, api_store: SyncStore) -> None:
    enqueue = ("enqueue", "work", "--queue", "cli.ordered", "--ordered")
    first, _ = (run(*enqueue, "--key", "acme", "--cost", "2.5", "--json").json() for _ in range(2))
    api_store.run(exchange_call("cli.ordered", run_id="w", number=1, lease_ms=60_000, want=3, settlements=()))

    for job in (first, run("jobs", "show", first["id"], "--json").json()):
        assert (job["ordered"], job["key_limit"], job["cost"]) == (True, 1, 3)
    assert first["id"] in run("queues", "held-keys", "cli.ordered").out
    assert "needs the option key" in run(*enqueue).err
    assert run(*enqueue, "--key", "acme", "--cost", "nan").code == ExitCode.USAGE


def test_composition_marks_only_sampled_counts_as_estimates(run: Run, api_store: SyncStore) -> None:
    fill(api_store, "cli.composition", 401)

    rows = run("queues", "composition", "cli.composition").out.splitlines()[1:]

    assert [" ".join(row.split()) for row in rows] == ["type echo 401 100%", "priority 0 about 401 100%"]


def test_pausing_a_key_counts_its_jobs_so_that_a_typo_shows(run: Run, api_store: SyncStore) -> None:
    api_store.run(enqueue_jobs([new_job("echo", queue="cli.typo", key="acme") for _ in range(2)]))

    typo, right = (run("queues", "pause", "cli.typo", "--key", key) for key in ("Acme", "acme"))

    assert (typo.err, right.err) == ("it holds back 0 jobs\n", "it holds back 2 jobs\n")


def test_a_key_is_paused_resumed_and_given_a_rate(run: Run) -> None:
    limits = run("queues", "limit", "cli.pause", "--key-rate", "0.5", "--json").json()["limits"]
    paused = run("queues", "pause", "cli.pause", "--key", "acme")

    assert (limits["key_rate_per_second"], paused.out) == (0.5, "the key acme of cli.pause is paused\n")
    assert "paused no" in (shown := " ".join(run("queues", "show", "cli.pause").out.split()))
    assert "paused keys acme" in shown
    assert run("queues", "resume", "cli.pause", "--key", "acme", "--json").json()["paused_keys"] == []


def test_enqueue_debounces_and_sets_a_time_to_expire(run: Run) -> None:
    options = ("--queue", "cli.burst", "--unique-key", "u", "--debounce", "1h", "--debounce-for", "2 h")
    first = run("enqueue", "work", "1", *options, "--expires", "5m")
    job = run("enqueue", "work", "2", *options, "--expires-at", "2100-01-01T00:00Z", "--json").json()

    assert (job["id"], job["payload"], job["expires_at"][:10]) == (first.out.strip(), 2, "2100-01-01")
