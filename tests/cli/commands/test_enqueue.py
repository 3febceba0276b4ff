"""A job from the command line."""

from pathlib import Path

import pytest

from leaseforge import Members, task
from leaseforge.core.queries.jobs import get_job
from leaseforge.store.sync_store import SyncStore
from leaseforge_cli.exit_codes import ExitCode
from tests.cli.conftest import Api, Run
from tests.support import eventually_sync
from tests.support.every_option import JOURNAL_REFUSAL, JOURNAL_REQUEST, REQUESTS, for_api, read_back
from tests.support.published_tasks import publish

pytestmark = pytest.mark.usefixtures("api")


def test_it_prints_the_id_of_a_job_as_it_was_asked_for(run: Run, api_store: SyncStore) -> None:
    options = "--queue cli.all --priority -3 --delay 5m --max-attempts 0 --timeout 30 --unique-key k --unique-ttl 1h"

    ended = run("enqueue", "echo", '{ "a":1.10 }', *options.split(), "--tag", "x", "--tag", "y")

    assert (ended.code, ended.err) == (ExitCode.OK, "")
    job = api_store.run(get_job(ended.out.strip()))
    assert (job.queue, job.type, job.priority, job.state, job.tags) == ("cli.all", "echo", -3, "scheduled", ("x", "y"))
    assert job.payload == b'{ "a":1.10 }'
    assert (job.options.max_attempts, job.options.timeout_ms, job.unique_key) == (0, 30_000, "k")
    assert job.created_by == "admin"


def as_flags(options):
    for field, value in for_api(options).items():
        flag = "--" + {"scheduled_at": "at", "tags": "tag"}.get(field, field.removesuffix("_seconds").replace("_", "-"))
        for each in value if isinstance(value, list) else [value]:
            yield from [flag] if each is True else [flag, str(each)]


def test_it_passes_every_option(run: Run, api_store: SyncStore) -> None:
    ids = [run("enqueue", "echo", *as_flags(options)).out.strip() for options in REQUESTS]

    stored = [read_back(api_store.run(get_job(job_id)), options) for job_id, options in zip(ids, REQUESTS, strict=True)]
    assert stored == list(REQUESTS)
    assert JOURNAL_REFUSAL in run("enqueue", "echo", *as_flags(JOURNAL_REQUEST)).err


def test_the_payload_may_come_from_the_input_or_a_file(run: Run, api_store: SyncStore, tmp_path: Path) -> None:
    file = tmp_path / "payload.json"
    file.write_bytes(b'{"from": "\xc3\xa9"}\n')

    ids = [
        run("enqueue", "echo", "-", "--queue", "cli.input", stdin=b"[1,\n 2]\n").out.strip(),
        run("enqueue", "echo", f"@{file}", "--queue", "cli.input").out.strip(),
        run("enqueue", "echo", "--queue", "cli.input").out.strip(),
    ]

    assert [api_store.run(get_job(one)).payload for one in ids] == [b"[1,\n 2]", b'{"from": "\xc3\xa9"}', b"null"]


def test_json_is_the_answer_of_the_server(run: Run) -> None:
    job = run("enqueue", "echo", "7", "--queue", "cli.json", "--json").json()

    assert (job["status"], job["payload"]) == ("ready", 7)


def test_a_repeat_with_its_key_prints_the_first_id(run: Run) -> None:
    first, again = (run("enqueue", "echo", "--queue", "cli.key", "--idempotency-key", "k") for _ in range(2))

    assert (first.code, again.code) == (ExitCode.OK, ExitCode.OK)
    assert first.out == again.out
    assert "already enqueued" in again.err
    assert "already enqueued" not in first.err


@pytest.mark.parametrize(
    ("arguments", "code", "said"),
    [
        (["{bad"], ExitCode.USAGE, "the payload is not JSON"),
        (["@/nowhere.json"], ExitCode.USAGE, "cannot read /nowhere.json"),
        (["--delay", "soon"], ExitCode.USAGE, "must be a duration from 0 s to"),
        (["--queue", "a b"], ExitCode.FAILED, "queue: must be 1 to 64 of the characters"),
        (["--max-attempts", "-1"], ExitCode.FAILED, "max_attempts: must be a whole number"),
    ],
)
def test_a_mistake_is_one_line(run: Run, arguments: list[str], code: ExitCode, said: str) -> None:
    failed = run("enqueue", "echo", *arguments)

    assert (failed.code, failed.out) == (code, "")
    [line] = failed.err.splitlines()
    assert said in line


def test_another_job_under_a_used_key_is_a_conflict(run: Run, api: Api) -> None:
    run("enqueue", "echo", "1", "--queue", "cli.conflict", "--idempotency-key", "k")

    failed = run("enqueue", "echo", "2", "--queue", "cli.conflict", "--idempotency-key", "k")

    assert failed.code == ExitCode.CONFLICT
    assert "idempotency-conflict, request " in failed.err


def test_a_batch_is_created_and_extended(run: Run, api_store: SyncStore) -> None:
    job = '{"type": "echo", "queue": "cli.batch"}'

    batch_id = run("batch", f'{{"jobs": [{job}], "then": {job}}}').out.strip()
    added = run("batch", f'{{"jobs": [{job}]}}', "--add-to", batch_id)

    assert added.code == ExitCode.OK
    assert api_store.run(get_job(batch_id)).members == Members(open=2)


@pytest.mark.parametrize(
    ("arguments", "payload", "warning"),
    [
        (["--ordered", "false"], False, "--ordered takes no value"),
        (["false", "--ordered"], False, ""),
        (["--ordered", "--json", "0"], 0, ""),
        (["--ordered", "--json", "false"], False, ""),
        (["--ordered", "--unique-ttl", "60"], None, ""),
    ],
)
def test_value_with_another_meaning_only_warns(run: Run, arguments, payload, warning) -> None:
    result = run("enqueue", "work", "--queue", "cli.flags", "--key", "acme", *arguments, "--json")

    job = run("jobs", "show", result.json()["id"], "--json").json()
    assert (job["ordered"], job["payload"]) == (True, payload)
    assert (bool(result.err), warning in result.err) == (bool(warning), True)


def test_job_gets_the_options_of_its_task_unless_the_command_declines_them(run: Run, api_store) -> None:
    @task(name="cli.event", queue="cli.events", key=lambda account: account, ordered=True)
    def apply_event(account: str) -> None: ...

    api_store.run(publish(apply_event))

    def enqueue(*arguments):
        job = run("enqueue", "cli.event", '{"account": "a"}', *arguments, "--json").json()
        return job["queue"], job["key"], job["ordered"]

    eventually_sync(lambda: enqueue() == ("cli.events", "a", True))
    assert enqueue("--no-ordered") == ("cli.events", "a", False)
    assert enqueue("--key", "") == ("cli.events", None, False)


def test_half_of_an_emoji_is_named(run: Run) -> None:
    assert r"the lone surrogate \ud83d" in run("enqueue", "echo", r'"cut \ud83d"').err
