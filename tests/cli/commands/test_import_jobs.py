"""Exports that come back as jobs."""

import json
from datetime import UTC, datetime
from typing import get_args
from uuid import uuid4

import pytest

from leaseforge.core.queries.jobs import get_job
from leaseforge.core.transitions.actions.jobs import cancel_job, delete_job
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.batches.producer import create_batch
from leaseforge.features.search.counts import count_jobs
from leaseforge.model.jobs import WaitReason
from leaseforge.model.query import parse_query
from leaseforge.model.states import JobState
from leaseforge.model.steps import StepKind
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import connect
from leaseforge_cli.commands.import_file import read_objects
from leaseforge_cli.exit_codes import ExitCode
from leaseforge_console.jobs.export_file import Format, write_file
from leaseforge_control.jobs.exported_job import imported_id
from tests.cli.conftest import add, use_token
from tests.support.generated_json import draw_documents
from tests.support.live_queue import LiveQueue
from tests.support.steps import HOUR_MS, start, start_children, suspend

pytestmark = pytest.mark.usefixtures("api")
LATER = "2035-01-01T00:00:00Z"
SCHEDULED = "1 job scheduled, the last for 2035-01-01 00:00 UTC\n"
KEPT = [
    "queue",
    "type",
    "payload",
    "content_type",
    "priority",
    "tags",
    "options",
    "unique_key",
    "unique_for",
    "key",
    "key_limit",
    "expires_at",
]


async def export(redis_url, queue, **options):
    async def has_ended():
        return False

    async with connect(redis_url) as store:
        query = parse_query(f"queue:{queue}").narrow(state=JobState)
        chunks = write_file(store, query, format=Format.JSONL, with_content=True, has_ended=has_ended, **options)
        return b"".join([chunk async for chunk in chunks])


def line(**fields):
    return json.dumps({"id": str(uuid4()), "queue": "cli.import", "type": "echo", "payload": 1} | fields) + "\n"


async def test_an_export_comes_back_once_with_its_options(run, api, api_store, tmp_path):
    options = {"max_attempts": 0, "timeout_ms": 1500, "backoff_base_ms": 1, "backoff_cap_ms": 9, "keep_result_ms": 9000}
    keys = {"unique_key": "u", "unique_ttl_ms": 5000, "key": "acme", "key_limit": 2, "expires_ms": 60_000}
    later = datetime(2035, 1, 1, tzinfo=UTC)
    jobs = [
        new_job(
            "a", {"n": 10**30, "s": "Zo\u00eb\u2028"}, queue="cli.back", priority=-3, tags=["x"], **options, **keys
        ),
        new_job("b", b"\x00\xff", queue="cli.back", content_type="image/png", at=later),
        new_job("c", b"", queue="cli.back"),
        new_job("d", None, queue="cli.back"),
    ]
    api_store.run(enqueue_jobs(jobs))
    api_store.run(cancel_job(jobs[0].id, action_id="test"))
    content = await export(api.redis_url, "cli.back")
    (tmp_path / "saved.jsonl").write_bytes(content.decode().replace("\n", "\r\n").encode("utf-16"))

    first, again = run("jobs", "import", str(tmp_path / "saved.jsonl")), run("jobs", "import", "-", stdin=content)

    assert (first.code, first.out, first.err) == (0, "imported 4 of 4 jobs\n", SCHEDULED)
    assert (again.code, again.out) == (0, "imported 0 of 4 jobs; 4 imported before\n")
    for job in jobs:
        old, new = api_store.run(get_job(job.id)), api_store.run(get_job(imported_id(job.id)))
        assert [getattr(new, name) for name in KEPT] == [getattr(old, name) for name in KEPT]
        assert (new.state, new.due_at) == (("scheduled", later) if job.at else ("ready", None))


async def test_ordered_jobs_arrive_in_order_with_their_costs(run, api, api_store, monkeypatch):
    jobs = [new_job("a", queue="cli.order", key="acme", ordered=True, cost=number) for number in range(1, 6)]
    api_store.run(enqueue_jobs(jobs))
    lines = (await export(api.redis_url, "cli.order")).splitlines()
    content = b"\n".join(sorted(lines, key=lambda line: -json.loads(line)["order"]))
    monkeypatch.setattr("leaseforge.model.limits.MAX_BULK", 2)

    assert run("jobs", "import", "-", stdin=content).out == "imported 5 of 5 jobs\n"

    with LiveQueue(api.redis_url, "cli.order") as queue:
        stored = [(job.order, job.cost) for job in map(queue.job, queue.ready())]
    assert stored[5:] == stored[:5] == sorted(stored[:5])
    assert "5 imported before" in run("jobs", "import", "-", stdin=content).out
    assert "differs in cost" in run("jobs", "import", "-", stdin=content.replace(b'"cost":5', b'"cost":6')).err


async def test_an_ordered_job_without_a_number_arrives_last(run, api, api_store):
    jobs = [new_job("a", queue="cli.last", key="acme", ordered=True, cost=cost) for cost in (2, 3)]
    api_store.run(enqueue_jobs(jobs))
    first, second = map(json.loads, (await export(api.redis_url, "cli.last")).splitlines())
    del first["order"]

    run("jobs", "import", "-", stdin=f"{json.dumps(first)}\n{json.dumps(second)}".encode())

    with LiveQueue(api.redis_url, "cli.last") as queue:
        assert [job.cost for job in map(queue.job, queue.ready()[2:])] == [second["cost"], first["cost"]]


async def test_jobs_with_secrets_come_back_whole_from_a_file_that_includes_them(run, api, api_store):
    contents = [({"password": "hunter2"}, {}), ({"n": 1}, {"tags": ["token:hunter2hunter2"]}), ({"n": 2}, {})]
    contents.append((b"password=hunter2", {"content_type": "text/plain"}))
    jobs = [new_job("echo", payload, queue="cli.secrets", **fields) for payload, fields in contents]
    api_store.run(enqueue_jobs(jobs))
    masked, whole = [await export(api.redis_url, "cli.secrets", with_secrets=each) for each in (False, True)]

    assert "Include secrets, for import" in run("jobs", "import", "-", stdin=masked).err
    assert run("jobs", "import", "--skip-masked", "-", stdin=masked).out == "imported 1 of 1 job\n"
    assert run("jobs", "import", "-", stdin=whole).out == "imported 3 of 4 jobs; 1 imported before\n"
    for job in jobs:
        new = api_store.run(get_job(imported_id(job.id)))
        assert (new.payload, new.tags) == (job.payload, job.tags)


def test_a_repeated_import_refuses_deleted_jobs_and_prints_how_to_restore_them(run, api_store):
    old_ids = [str(uuid4()) for _ in range(3)]
    lines, deleted = [line(id=old_id) for old_id in old_ids], [imported_id(old_id) for old_id in old_ids[:2]]
    import_lines(run, *lines)
    run("jobs", "delete", "--yes", *deleted)

    again = import_lines(run, *lines)

    assert (again.code, again.out) == (ExitCode.CONFLICT, "imported 0 of 3 jobs; 1 imported before\n")
    assert "line 2: not imported: it was imported before, and that job was deleted" in again.err
    [command] = [text.split() for text in again.err.splitlines() if text.startswith("  leaseforge ")]
    assert run(*command[1:]).code == 0
    assert [api_store.run(get_job(job_id)).state for job_id in deleted] == ["ready"] * 2
    assert import_lines(run, *lines).code == 0


def test_the_new_id_is_the_same_in_every_release():
    assert imported_id("0a1b3010-0789-412a-8cd1-2afe4b10e9d8") == "9a0dfd27-07b5-5039-9dcf-c45daa6faf67"


def test_a_job_that_is_gone_is_named_and_not_imported_again(run):
    old_id = str(uuid4())
    lines = [line(), line(id=old_id)]
    import_lines(run, *lines)
    assert run("jobs", "delete", "--erase", "--yes", imported_id(old_id)).code == 0

    again = import_lines(run, *lines)

    assert (again.code, again.out) == (0, "imported 0 of 2 jobs; 1 imported before; 1 skipped and no longer stored\n")
    [message] = again.err.splitlines()
    assert message.startswith("line 2: not imported: it was imported in the last 24 h, and that job is no longer")


async def test_a_job_with_steps_is_imported_only_on_request(run, api):
    with LiveQueue(api.redis_url, "cli.steps") as queue:
        suspend(queue, workflow := start(queue), StepKind.SLEEP)
        queue.settle(plain := start(queue), Outcome.FAIL, max_attempts=1)
    content = await export(api.redis_url, "cli.steps")

    refused = run("jobs", "import", "-", stdin=content)
    repeated = run("jobs", "import", "--repeat-steps", "-", stdin=content)

    jobs = map(json.loads, content.splitlines())
    assert {job["id"]: job["has_steps"] for job in jobs} == {workflow.id: True, plain.id: False}
    assert refused.code == ExitCode.USAGE
    assert all(text in refused.err for text in ("1 invalid line", "Restore and Retry", "--repeat-steps"))
    assert (repeated.code, repeated.out) == (0, "imported 2 of 2 jobs\n")


@pytest.mark.parametrize(
    ("fields", "code"),
    [
        ({"attempts": 1, "reason": "bad_payload"}, ExitCode.USAGE),
        ({"attempts": 0, "replays": 1}, ExitCode.USAGE),
        ({"attempts": 0, "replays": 0}, ExitCode.OK),
    ],
)
def test_without_has_steps_a_job_that_has_run_is_refused(run, fields, code):
    ran = import_lines(run, line(**fields))

    assert (ran.code, "--repeat-steps" in ran.err) == (code, code == ExitCode.USAGE)


@pytest.mark.parametrize(
    ("bad", "message"),
    [
        (line(payload_masked=True), "line 3: payload: is masked"),
        (line(payload={"password": "[masked]"}), "line 3: payload: still has [masked]"),
        (
            line(payload=None, payload_base64="cGFzc3dvcmQ9W21hc2tlZF0=", content_type="text/plain"),
            "still has [masked]",
        ),
        (line(payload_base64="AA=="), "line 3: payload: cannot be combined"),
        (line().replace(', "payload": 1', ""), "line 3: payload: is missing"),
        (line(timeout_seconds=0), "line 3: timeout_seconds: "),
        (line(priority="high"), "$.priority"),
        (line(id="7"), "line 3: id: must be a UUID"),
        (line()[:30], "line 3: not an exported job"),
        (line(payload="deep").replace('"deep"', "[" * 100_000 + "]" * 100_000), "nested deeper than 128"),
    ],
    ids=["masked", "mask", "mask in text", "two payloads", "no payload", "option", "type", "id", "cut off", "deep"],
)
def test_one_bad_line_stops_the_import_and_is_named(run, bad, message):
    good_id = str(uuid4())

    failed = run("jobs", "import", "-", stdin=f"{line(id=good_id)}\n{bad}".encode())

    assert (failed.code, failed.out) == (ExitCode.USAGE, "")
    assert message in failed.err
    assert run("jobs", "show", imported_id(good_id)).code == ExitCode.NOT_FOUND


@pytest.mark.parametrize(
    ("content", "advice"), [(b"id,queue\r\n1,a\r\n", "JSON Lines with payloads"), (b"", "no jobs")]
)
def test_another_file_is_refused_with_advice(run, content, advice):
    assert advice in run("jobs", "import", "-", stdin=content).err


@pytest.mark.parametrize(
    "stored", [{"payload": {"password": "[masked]"}}, {"payload": b"password=[masked]", "content_type": "text/plain"}]
)
async def test_a_job_that_was_stored_with_a_mask_can_be_left_out_of_a_file_with_secrets(run, api, api_store, stored):
    queue = f"cli.copied.{len(stored)}"
    jobs = [new_job("echo", queue=queue, **stored), new_job("echo", {"password": "hunter2"}, queue=queue)]
    api_store.run(enqueue_jobs(jobs))
    whole = await export(api.redis_url, queue, with_secrets=True)

    assert "--skip-masked" in run("jobs", "import", "-", stdin=whole).err
    ran = run("jobs", "import", "--skip-masked", "-", stdin=whole)

    assert ran.out == "imported 1 of 1 job\n"
    assert "skipped: the payload is masked" in ran.err


def test_jobs_that_are_left_out_are_named_by_their_lines(run, api_store):
    holder = add(api_store, "cli.import", unique_key="held")
    lines = [
        *(line(priority=3.0) for _ in range(1000)),
        line(payload_masked=True),
        line(unique_key="held"),
        '{"cut": {}}',
    ]

    ran = run("jobs", "import", "-", "--skip-masked", stdin="".join(lines).encode())

    assert (ran.code, ran.out) == (ExitCode.CONFLICT, "imported 1,000 of 1,001 jobs\n")
    assert ran.err.splitlines() == [
        "line 1001: skipped: the payload is masked",
        "line 1003: warning: the export is incomplete and ends here",
        f"line 1002: not imported: the unfinished job {holder} has its unique key",
    ]


def import_lines(run, *lines, options=()):
    return run("jobs", "import", *options, "-", stdin="".join(lines).encode())


def fill_with_every_state(queue):
    """Returns the ids of jobs by what they do."""
    ids = {}
    for kind in (StepKind.SLEEP, StepKind.SIGNAL, StepKind.APPROVAL):
        suspend(queue, job := start(queue), kind)
        ids[kind.value] = job.id
    start_children(queue, job := start(queue), ["cli.children"])
    ids["children"] = job.id
    queue.settle(job := start(queue), Outcome.COMPLETE)
    ids["completed"] = job.id
    queue.settle(job := start(queue), Outcome.FAIL, max_attempts=1)
    ids["dead"] = job.id
    queue.settle(job := start(queue), Outcome.SNOOZE, delay_ms=HOUR_MS)
    ids["snoozed"] = job.id
    queue.settle(job := start(queue, backoff_base_ms=HOUR_MS, backoff_cap_ms=HOUR_MS), Outcome.FAIL, delay_ms=HOUR_MS)
    ids["retrying"] = job.id
    ids["running"] = start(queue, key="acme", key_limit=1).id
    ids["key"] = queue.add(key="acme", key_limit=1)
    assert not queue.claim()
    then = new_job("report", queue=queue.name)
    ids["batch"] = queue.run(create_batch([new_job("a", queue="cli.children")], then, within_ms=HOUR_MS)).id
    for name in ("scheduled", "cancelled", "deleted"):
        ids[name] = queue.add(delay_ms=HOUR_MS)
    queue.run(cancel_job(ids["cancelled"], action_id="test"))
    queue.run(delete_job(ids["deleted"]))
    return ids | {"ready": queue.add()}


async def test_a_job_keeps_its_time_to_start_but_not_the_deadline_of_its_wait(run, api):
    with LiveQueue(api.redis_url, "cli.states") as queue:
        ids = fill_with_every_state(queue)
        old = {name: queue.run(get_job(job_id, with_deleted=True)) for name, job_id in ids.items()}

        ran = run("jobs", "import", "--repeat-steps", "-", stdin=await export(api.redis_url, queue.name))

        due = {name: queue.job(imported_id(job_id)).due_at for name, job_id in ids.items()}
    assert {job.state for job in old.values()} == set(JobState)
    assert {job.waits_for for job in old.values()} == {None, *get_args(WaitReason)}
    assert {name: time for name, time in due.items() if time} == {
        name: old[name].due_at or old[name].scheduled_at
        for name in ("snoozed", "retrying", "scheduled", "cancelled", "deleted")
    }
    warning, summary = ran.err.splitlines()
    assert warning.endswith("warning: the job does not wait for its batch any more")
    assert summary.startswith("5 jobs scheduled")


@pytest.mark.parametrize(
    ("fields", "state", "message"),
    [
        ({"state": "scheduled", "attempts": 1, "due_at": LATER}, "ready", "due_at may be the deadline of a wait"),
        ({"state": "scheduled", "key": "acme", "due_at": LATER}, "ready", "due_at may be the deadline of a wait"),
        ({"state": "scheduled", "attempts": 1, "due_at": LATER, "waits_for": None}, "scheduled", SCHEDULED),
        ({"state": "scheduled", "key": "acme", "due_at": LATER, "scheduled_at": LATER}, "scheduled", SCHEDULED),
        ({"state": "scheduled", "waits_for": "signal", "due_at": LATER}, "scheduled", SCHEDULED),
        ({"scheduled_at": LATER}, "ready", "line 1: warning: scheduled_at is ignored"),
        ({"expires_at": "2020-01-01T00:00:00Z"}, "ready", "line 1: warning: the job has expired"),
        (
            {"Priority": 1},
            "ready",
            "the unknown field 'Priority' is ignored; did you mean 'priority'?",
        ),
        ({"delay_seconds": 5}, "ready", "line 1: warning: the unknown field 'delay_seconds' is ignored"),
        ({"payload": {"note": "[masked]", "password": "x"}}, "ready", ""),
    ],
)
def test_older_and_edited_lines_say_what_happens(run, api_store, fields, state, message):
    old_id = str(uuid4())

    ran = import_lines(run, line(id=old_id, **fields), options=["--repeat-steps"])

    assert (ran.code, api_store.run(get_job(imported_id(old_id))).state) == (0, state)
    assert message in ran.err


def test_a_repeated_warning_is_counted(run):
    ran = import_lines(run, *(line(note=1) for _ in range(23)))

    assert ran.err.splitlines()[20:] == ["3 more lines: warning: the unknown field 'note' is ignored"]


@pytest.mark.parametrize("edit", [{"queue": "cli.other"}, {"payload": 2}, {"due_at": LATER}, {"priority": 1}])
@pytest.mark.parametrize("in_one_file", [True, False])
def test_an_edited_line_with_a_used_id_is_refused_by_its_number(run, api_store, edit, in_one_file):
    old_id = str(uuid4())
    if not in_one_file:
        import_lines(run, line(id=old_id))

    ran = import_lines(run, line(id=old_id), line(id=old_id, **edit), line(id=old_id))

    assert ran.code == ExitCode.CONFLICT
    [message] = ran.err.splitlines()
    assert message.startswith("line 2: not imported: ")
    assert f"differs in {next(iter(edit))};" in message
    assert api_store.run(count_jobs(parse_query(f"id:{imported_id(old_id)}"))).total == 1


def test_a_wrong_queue_can_be_corrected_after_deleting_the_job(run, api_store):
    old_id = str(uuid4())
    import_lines(run, line(id=old_id))
    run("jobs", "delete", "--yes", imported_id(old_id))

    assert import_lines(run, line(id=old_id, queue="cli.other")).code == 0
    assert api_store.run(get_job(imported_id(old_id))).queue == "cli.other"


def test_indented_json_is_the_same_job(run, api_store):
    text = line(payload={"to": ["a"], "cc": {"b": "}"}})
    indented = json.dumps(json.loads(text), indent=2) + "\n"

    ran = import_lines(run, indented, text, '{\n  "id": 7\n}\n')
    assert ran.err.startswith(f"line {indented.count(chr(10)) + 2}: not an exported job")
    assert import_lines(run, indented, text).out == "imported 1 of 2 jobs; 1 imported before\n"


def test_a_limited_token_gets_advice_that_helps_and_learns_nothing(run, api, monkeypatch):
    old_id = str(uuid4())
    import_lines(run, line(id=old_id, queue="cli.other"))
    use_token(api, monkeypatch, "jobs:enqueue", queues=["cli.import"])

    refused, guessed = import_lines(run, line(queue="cli.other")), import_lines(run, line(id=old_id, payload=2))

    assert refused.code == ExitCode.NOT_PERMITTED
    assert refused.err.rstrip().endswith("use a token that may enqueue these jobs, or remove their lines")
    assert guessed.err == "line 1: not imported: another user imported a job with this id\n"


def test_an_importer_cannot_test_guesses_of_a_masked_value(run, api_store):
    old_id = str(uuid4())
    payload = {"to": "ada", "password": "right"}
    api_store.run(enqueue_jobs([new_job("echo", payload, id=imported_id(old_id), queue="cli.import")]))

    right, wrong, visible = (
        import_lines(run, line(id=old_id, payload=payload | change)) for change in ({}, {"password": "x"}, {"to": "x"})
    )

    assert (wrong.code, wrong.out, wrong.err) == (right.code, right.out, right.err)
    assert "differs in payload" in visible.err


def test_generated_objects_are_read_back_however_they_are_indented(chance):
    objects = [{"payload": json.loads(text)} for text in draw_documents(chance)]
    texts = [json.dumps(each, indent=chance.choice((None, 1, 2, "\t")), ensure_ascii=False) for each in objects]

    found = read_objects("\n".join(texts).split("\n"))

    assert [json.loads(text) for _, text in found] == objects


async def test_the_deepest_payload_is_exported_imported_and_printed(run, api, api_store):
    job = new_job("a", json.loads("[" * 128 + "]" * 128), queue="cli.deep")
    api_store.run(enqueue_jobs([job]))

    imported = run("jobs", "import", "-", stdin=await export(api.redis_url, "cli.deep"))

    assert imported.code == 0, imported.err
    assert job.payload.decode() in "".join(run("jobs", "show", imported_id(job.id), "--json").out.split())
