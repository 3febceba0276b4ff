"""Exports that come back as jobs."""

import json
from datetime import UTC, datetime
from uuid import uuid4

import pytest

from leaseforge.core.queries.jobs import get_job
from leaseforge.core.transitions.enqueue import enqueue_jobs
from leaseforge.core.transitions.job_actions import cancel_job
from leaseforge.model.query import parse_query
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import connect
from leaseforge_cli.exit_codes import ExitCode
from leaseforge_console.jobs.export_file import Format, write_file
from leaseforge_control.jobs.exported_job import imported_id
from tests.cli.conftest import add

pytestmark = pytest.mark.usefixtures("api")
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


async def export(redis_url, queue):
    async def has_ended():
        return False

    async with connect(redis_url) as store:
        query = parse_query(f"queue:{queue}")
        chunks = write_file(store, query, format=Format.JSONL, with_content=True, has_ended=has_ended)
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

    assert (first.code, first.out, first.err) == (0, "imported 4 of 4 jobs\n", "")
    assert (again.code, again.out) == (0, "imported 0 of 4 jobs; 4 imported before\n")
    for job in jobs:
        old, new = api_store.run(get_job(job.id)), api_store.run(get_job(imported_id(job.id)))
        assert [getattr(new, name) for name in KEPT] == [getattr(old, name) for name in KEPT]
        assert (new.state, new.due_at) == (("scheduled", later) if job.at else ("ready", None))


def test_the_new_id_is_the_same_in_every_release():
    assert imported_id("0a1b3010-0789-412a-8cd1-2afe4b10e9d8") == "9a0dfd27-07b5-5039-9dcf-c45daa6faf67"


def test_a_job_that_is_gone_is_not_imported_again(run):
    old_id = str(uuid4())
    run("jobs", "import", "-", stdin=line(id=old_id).encode())
    assert run("jobs", "delete", "--erase", "--yes", imported_id(old_id)).code == 0

    assert "1 imported before" in run("jobs", "import", "-", stdin=line(id=old_id).encode()).out


@pytest.mark.parametrize(
    ("bad", "message"),
    [
        (line(payload_masked=True), "line 3: payload: is masked"),
        (line().replace(', "payload": 1', ""), "line 3: payload: is missing"),
        (line(timeout_seconds=0), "line 3: timeout_seconds: "),
        (line(priority="high"), "$.priority"),
        (line(id="7"), "line 3: id: must be a UUID"),
        (line()[:30], "line 3: not an exported job"),
        (line(payload="deep").replace('"deep"', "[" * 100_000 + "]" * 100_000), "nested deeper than 64"),
    ],
    ids=["masked", "no payload", "option", "type", "id", "cut off", "deep"],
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
