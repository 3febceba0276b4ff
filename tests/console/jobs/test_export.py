"""ExportLimiter are complete, safe for spreadsheets, masked, limited and audited."""

import asyncio
import csv
import gc
import io
import itertools
import json
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextvars import ContextVar
from typing import Any, cast

import pytest
from litestar import Litestar
from structlog.testing import capture_logs

from leaseforge.common.redaction import redact
from leaseforge.core.transitions.enqueue.calls import enqueue_job, enqueue_jobs
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.search.export import export_jobs
from leaseforge.model.validation import new_job
from leaseforge.observability import log_events
from leaseforge.store.async_store import Store
from leaseforge.store.call import Plan
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.audit.search import Filter, search
from leaseforge_auth.sessions.sessions import Sessions
from leaseforge_console.jobs import export_file, export_limits
from leaseforge_console.jobs.export_file import COLUMNS, CONTENTS
from tests.api.support import claim_job, claim_next, kill_job, settle
from tests.console.browsing import Visitor, hidden_fields, words

EVIL = ["=cmd|' /C calc'!A0", "+1+1", "-2+3", "@SUM(1)", "\tx", "\rx", "  =1", "\uff1d1"]


async def enqueue(
    store: Store, *, count: int = 1, queue: str = "mail", payload: Any = None, **fields: Any
) -> list[str]:
    jobs = [
        new_job(fields.get("type", "send_email"), payload or {"to": "ada"}, queue=queue, **_rest(fields))
        for _ in range(count)
    ]
    return [enqueued.id for enqueued in await store.run(enqueue_jobs(jobs))]


def _rest(fields: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if name != "type"}


def rows(text: str) -> list[dict[str, str]]:
    return list(csv.DictReader(io.StringIO(text, newline="")))


async def exported(visitor: Visitor, path: str) -> list[dict[str, Any]]:
    answer = await visitor.get(f"/console/export/{path}")
    assert answer.status_code == 200, answer.text
    return [json.loads(line) for line in answer.text.splitlines()]


async def test_everything_that_matches_is_in_the_file_and_nothing_else(operator: Visitor, store: Store) -> None:
    ids = await enqueue(store, count=230, tags=("vip",))
    await enqueue(store, count=3)
    await enqueue(store, queue="other", tags=("vip",))

    answer = await operator.get("/console/export/jobs.csv?q=queue:mail+tag:vip")

    assert answer.headers["content-type"] == "text/csv; charset=utf-8"
    assert answer.headers["content-disposition"].startswith('attachment; filename="jobs-')
    assert answer.headers["cache-control"] == "no-store"
    found = rows(answer.text)
    assert list(found[0]) == list(COLUMNS)
    assert {row["id"] for row in found} == set(ids)
    assert len(found) == 230
    assert answer.text.count("\r\n") == 231
    assert {row["id"] for row in await exported(operator, "jobs.jsonl?q=queue:mail+tag:vip")} == set(ids)


async def test_each_list_exports_what_it_shows(operator: Visitor, store: Store) -> None:
    await enqueue(store)
    [later] = await enqueue(store, delay_ms=60_000)
    dead = await kill_job(store, "mail")

    assert [row["id"] for row in await exported(operator, "jobs.jsonl?q=state:scheduled")] == [later]
    [row] = await exported(operator, "jobs.jsonl?q=state:dead")
    assert (row["id"], row["state"], row["error_kind"], row["tags"]) == (dead, "dead", "ValueError", [])
    assert row["finished_at"].endswith("Z")
    assert len(await exported(operator, "jobs.jsonl")) == 3
    assert await exported(operator, "jobs.jsonl?q=state:running") == []
    assert rows((await operator.get("/console/export/jobs.csv?q=state:running")).text) == []


@pytest.mark.parametrize("text", EVIL)
async def test_a_spreadsheet_takes_no_text_for_a_formula(operator: Visitor, store: Store, text: str) -> None:
    await enqueue(store, priority=-7)
    claimed = await claim_job(store, "mail")
    await settle(store, claimed, Outcome.FAIL, error_kind="E", error_message=text, max_attempts=1)

    [dead, ready] = sorted(rows((await operator.get("/console/export/jobs.csv")).text), key=lambda row: row["state"])

    assert dead["error_message"] == f"'{text}"
    assert ready["priority"] == "-7"
    [plain] = await exported(operator, "jobs.jsonl?q=state:dead")
    assert plain["error_message"] == text


@pytest.mark.parametrize("between", [";", "; ", "\n", ';"'])
async def test_no_formula_begins_where_a_spreadsheet_ends_cells_otherwise(
    operator: Visitor, store: Store, between: str
) -> None:
    await enqueue(store)
    claimed = await claim_job(store, "mail")
    text = f"no{between}=cmd|' /C calc'!A0"
    await settle(store, claimed, Outcome.FAIL, error_kind="E", error_message=text, max_attempts=1)

    [row] = rows((await operator.get("/console/export/jobs.csv?q=state:dead")).text)

    assert row["error_message"] == f"no{between}'=cmd|' /C calc'!A0"


async def test_texts_survive_commas_quotes_and_lines(operator: Visitor, store: Store) -> None:
    text = 'a, "b" \N{PILE OF POO} ; \N{LATIN SMALL LETTER E WITH ACUTE}'
    await enqueue(store, payload={"note": f"{text}\r\n", "password": "hunter2"}, tags=(text, "x"))

    [row] = rows((await operator.get("/console/export/jobs.csv?payloads=1")).text)

    assert row["tags"] == f"{text}, x"
    assert json.loads(row["payload"]) == {"note": f"{text}\r\n", "password": "[masked]"}


async def test_payloads_are_masked_and_on_one_line(operator: Visitor, store: Store) -> None:
    pretty = b'{\n  "to": "ada",\n  "api_key": "s3cret",\n  "big": 12345678901234567890123\n}'
    await store.run(enqueue_job(new_job("a", pretty, queue="mail", content_type="application/json")))
    plain = b'{\n "n": 1.50,\n "s": "two\\nlines"\n}'
    await store.run(enqueue_job(new_job("b", plain, queue="mail", content_type="application/json")))
    await store.run(enqueue_job(new_job("c", b"\x00\xff", queue="mail", content_type="image/png")))

    answer = await operator.get("/console/export/jobs.jsonl?payloads=1")

    assert "s3cret" not in answer.text
    masked, unmasked, binary = sorted(
        (json.loads(line) for line in answer.text.splitlines()), key=lambda row: row["type"]
    )
    assert {*COLUMNS, *CONTENTS, "max_attempts"} <= set(masked)
    assert (masked["payload"]["api_key"], masked["payload_masked"]) == ("[masked]", True)
    assert '"n":1.50' in answer.text
    assert (unmasked["payload"]["s"], unmasked["payload_masked"]) == ("two\nlines", False)
    assert (binary["payload"], binary["payload_base64"], binary["content_type"]) == (None, "AP8=", "image/png")
    assert not set(CONTENTS) & set((await exported(operator, "jobs.jsonl"))[0])


@pytest.mark.parametrize(("excel", "separator", "tag"), [("commas", ",", "a,=1"), ("semicolons", ";", "a,'=1")])
async def test_the_csv_for_excel_has_a_byte_order_mark_and_cells_that_fit(
    operator: Visitor, store: Store, excel: str, separator: str, tag: str
) -> None:
    await store.run(enqueue_job(new_job("Zo\u00eb", "\U0001f389" * 20_000, tags=["a,=1"])))

    plain = await operator.get("/console/export/jobs.csv")
    answer = await operator.get(f"/console/export/jobs.csv?payloads=1&excel={excel}")

    assert plain.content.startswith(b"id,queue,")
    assert answer.content.startswith(f"\ufeffid{separator}queue".encode())
    [row] = csv.DictReader(io.StringIO(answer.content.decode("utf-8-sig")), delimiter=separator)
    assert (row["type"], row["tags"]) == ("Zo\u00eb", tag)
    assert row["payload"] == '"' + "\U0001f389" * 16_382 + "\N{HORIZONTAL ELLIPSIS}"


async def test_a_file_that_is_cut_says_so(operator: Visitor, store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    await enqueue(store, count=12)
    monkeypatch.setattr(export_file, "MAX_JOBS", 11)
    monkeypatch.setattr(export_file, "MAX_JOBS_WITH_PAYLOADS", 11)

    for more in ("", "?payloads=1"):
        found = rows((await operator.get(f"/console/export/jobs.csv{more}")).text)
        assert found[-1]["id"] == "CUT: only the first 11 jobs are in this file; there are more"
        assert len(found) == 12
        lines = await exported(operator, f"jobs.jsonl{more}")
        assert lines[-1]["cut"]["jobs"] == 11
        assert len(lines) == 12
    monkeypatch.setattr(export_file, "MAX_JOBS", 12)
    assert len(rows((await operator.get("/console/export/jobs.csv")).text)) == 12
    assert "cut" not in (await exported(operator, "jobs.jsonl"))[-1]


async def test_an_export_is_audited(operator: Visitor, store: Store) -> None:
    await enqueue(store)

    with capture_logs() as written:
        answer = await operator.get("/console/export/jobs.csv?q=queue:mail&payloads=1")

    [line] = [one for one in written if one["event"] == log_events.JOBS_EXPORTED]
    assert (line["format"], line["with_content"], line["user"]) == ("csv", True, "operator")
    assert redact(None, "info", dict(line)) == line  # nothing in it is taken for content
    [entry] = [
        row.entry for row in (await search(store, Filter(action="jobs"), before=None, limit=9)).rows if row.entry
    ]
    assert (entry.user, entry.action, entry.id) == ("operator", "jobs.export", answer.headers["x-audit-id"])
    assert entry.detail == {"filter": "queue:mail", "format": "csv", "payloads": True}


async def test_viewers_export_no_payloads_and_producers_nothing(
    visit: Callable[[Role], Any], another: Callable[[], Visitor], store: Store
) -> None:
    await enqueue(store)
    viewer: Visitor = await visit(Role.VIEWER)

    assert "payloads=1" not in (await viewer.get("/console/jobs")).text
    assert len(await exported(viewer, "jobs.jsonl")) == 1
    refused = await viewer.get("/console/export/jobs.jsonl?payloads=1")
    assert (refused.status_code, "ada" in refused.text) == (403, False)
    producer: Visitor = await visit(Role.PRODUCER)
    for name in ("jobs.csv", "jobs.jsonl"):
        assert (await producer.get(f"/console/export/{name}")).status_code == 403
    assert (await another().get("/console/export/jobs.csv")).status_code in (303, 401)


@pytest.mark.parametrize(
    ("path", "status"),
    [
        ("jobs.csv?q=queue:never", 404),
        ("jobs.csv?q=queue:b%C3%A4d", 400),
        ("jobs.csv?q=state:odd", 400),
        ("jobs.csv?q=created:soon", 400),
        (f"jobs.csv?q=type:{'x' * 200}", 400),
        ("jobs.xml", 404),
    ],
)
async def test_invalid_requests_get_an_error_page(operator: Visitor, store: Store, path: str, status: int) -> None:
    await enqueue(store)

    answer = await operator.get(f"/console/export/{path}")

    assert answer.status_code == status
    assert answer.headers["content-type"] == "text/html; charset=utf-8"


async def test_nothing_more_is_read_when_the_client_has_left(
    app: Litestar, operator: Visitor, store: Store, monkeypatch: pytest.MonkeyPatch
) -> None:
    await enqueue(store, count=1000)
    cookie = "; ".join(f"{each.name}={each.value}" for each in operator.client.cookies.jar)
    reads = 0
    run = Store.run
    is_request = ContextVar("is_request", default=False)  # the server's background loops read too
    is_request.set(True)

    async def counted(self: Store, work: Plan[Any]) -> Any:
        nonlocal reads
        reads += is_request.get()
        return await run(self, work)

    monkeypatch.setattr(Store, "run", counted)
    left, sent = asyncio.Event(), 0

    async def receive() -> dict[str, Any]:
        await left.wait()
        return {"type": "http.disconnect"}

    async def send(message: dict[str, Any]) -> None:
        nonlocal sent
        if message["type"] == "http.response.body" and message.get("body"):
            sent += 1
            if sent == 3:
                left.set()
                await asyncio.Event().wait()  # a client that reads no more

    scope = {
        "type": "http",
        "asgi": {"version": "3.0"},
        "http_version": "1.1",
        "method": "GET",
        "scheme": "http",
        "path": "/console/export/jobs.csv",
        "raw_path": b"/console/export/jobs.csv",
        "query_string": b"",
        "headers": [(b"host", b"127.0.0.1"), (b"cookie", cookie.encode())],
        "client": ("127.0.0.1", 1),
        "server": ("127.0.0.1", 80),
    }
    await asyncio.wait_for(app(cast(Any, scope), cast(Any, receive), cast(Any, send)), 30)

    assert sent == 3
    before = reads
    await asyncio.sleep(0)
    assert reads == before
    assert 0 < before < 9


async def test_lists_offer_their_own_filter_as_a_file(operator: Visitor, store: Store) -> None:
    await enqueue(store)

    page = (await operator.get("/console/jobs?q=state:ready")).text
    dialog = (await operator.get("/console/export?q=state%3Aready")).text

    assert 'href="/console/export?q=state%3Aready"' in page
    assert 'name="q" value="state:ready"' in dialog
    assert f"up to {export_file.MAX_JOBS:,} jobs" in words(dialog)
    assert f"Include payloads Up to {export_file.MAX_JOBS_WITH_PAYLOADS:,} jobs" in words(dialog)


async def test_dialog_leads_to_every_format_and_offers_payloads_only_to_their_readers(
    viewer: Visitor, operator: Visitor
) -> None:
    files = {
        "csv": "jobs.csv?q=a%2Bb",
        "excel": "jobs.csv?excel=commas&q=a%2Bb",
        "excel-semicolons&payloads=1": "jobs.csv?payloads=1&excel=semicolons&q=a%2Bb",
        "jsonl": "jobs.jsonl?q=a%2Bb",
    }

    for choice, file in files.items():
        assert (await operator.get(f"/console/export?q=a%2Bb&format={choice}")).headers["location"].endswith(file)
    assert (await viewer.get("/console/export?format=pdf")).status_code == 400
    assert (await viewer.get("/console/export?format=jsonl&payloads=1")).status_code == 403
    assert "Include payloads" not in await viewer.text("/console/export")


async def test_a_file_ends_with_its_session(operator: Visitor, store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    await enqueue(store, count=300)
    monkeypatch.setattr(export_limits, "SESSION_CHECK_S", 0.0)
    ended = Sessions.ended
    asked = 0

    async def ended_meanwhile(self: Sessions, session_ids: Sequence[str]) -> frozenset[str]:
        nonlocal asked
        asked += 1
        if asked == 2:
            await self.destroy(session_ids[0])
        return await ended(self, session_ids)

    monkeypatch.setattr(Sessions, "ended", ended_meanwhile)

    lines = await exported(operator, "jobs.jsonl")

    assert lines[-1]["cut"]["jobs"] == len(lines) - 1 == 100
    assert lines[-1]["cut"]["message"].endswith("your session has ended")


async def test_a_dropped_export_frees_its_place_at_once(operator: Visitor, store: Store, app: Any) -> None:
    await enqueue(store, count=5)
    request = operator.client.build_request("GET", "/console/export/jobs.jsonl")
    statuses = []

    async def drop_export() -> None:
        has_data = asyncio.Event()

        async def receive() -> dict[str, Any]:
            await has_data.wait()
            return {"type": "http.disconnect"}

        async def send(message: dict[str, Any]) -> None:
            if message["type"] == "http.response.start":
                statuses.append(message["status"])
            elif message.get("more_body"):
                has_data.set()
                await asyncio.Event().wait()  # the browser has stopped reading

        scope = {"type": "http", "method": "GET", "scheme": request.url.scheme, "http_version": "1.1"}
        scope |= {"path": request.url.path, "raw_path": request.url.raw_path, "query_string": b"", "root_path": ""}
        headers = [(name.lower(), value) for name, value in request.headers.raw]
        await app(scope | {"headers": headers, "client": ("127.0.0.1", 1), "state": {}}, receive, send)

    gc.disable()
    try:
        for _ in range(export_limits.MAX_EXPORTS_PER_USER + 1):
            await drop_export()
    finally:
        gc.enable()

    assert statuses == [200] * (export_limits.MAX_EXPORTS_PER_USER + 1)


async def test_running_exports_are_limited(operator: Visitor, store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    await enqueue(store, count=5)
    going_on = asyncio.Event()
    begun = 0
    stretches = export_jobs

    async def held(*args: Any, **options: Any) -> AsyncIterator[Any]:
        nonlocal begun
        begun += 1
        await going_on.wait()
        async for jobs in stretches(*args, **options):
            yield jobs

    monkeypatch.setattr(export_file, "export_jobs", held)
    asking = [asyncio.create_task(operator.get("/console/export/jobs.jsonl")) for _ in range(10)]
    few = export_limits.MAX_EXPORTS_PER_USER
    refused = [await answer for answer in itertools.islice(asyncio.as_completed(asking), len(asking) - few)]

    assert {answer.status_code for answer in refused} == {503}
    assert "The server is busy" in words(refused[0].text)
    going_on.set()
    answers = await asyncio.gather(*asking)
    assert sum(answer.status_code == 200 and len(answer.text.splitlines()) == 5 for answer in answers) == few
    assert begun == few
    for _ in range(few + 1):
        assert (await operator.client.head("/console/export/jobs.jsonl")).status_code == 200
        assert len(await exported(operator, "jobs.jsonl")) == 5


SECRETS = "/console/export/secrets.jsonl"


async def test_masked_file_says_first_how_many_jobs_cannot_be_imported(admin, operator, store):
    await enqueue(store, count=7)
    await enqueue(store, count=2, payload={"password": "hunter2"})
    await enqueue(store, tags=("token:hunter2hunter2",))
    path = "/console/export?format=jsonl&payloads=1"

    with_permission, without = await admin.text(path), await operator.text(path)

    assert "3 of 10 jobs cannot be imported from this file." in with_permission
    assert "leaseforge jobs import --skip-masked FILE" in with_permission
    assert ("Include secrets" in with_permission, "Include secrets" in without) == (True, False)
    assert "you need the permission payloads:reveal" in without
    assert (await admin.get("/console/export?format=csv&payloads=1&secrets=1")).is_redirect


async def test_slow_count_of_masked_jobs_stops_and_offers_the_file(operator, store, monkeypatch):
    await enqueue(store, count=3)
    monkeypatch.setattr(export_file, "MAX_COUNT_S", -1)

    dialog = await operator.text("/console/export?format=jsonl&payloads=1")

    assert "Only 1 job was checked for secrets." in dialog
    assert "Download anyway" in dialog


async def test_file_with_secrets_needs_the_permission_a_reason_and_a_post(admin, operator, store):
    await enqueue(store, payload={"password": "hunter2"}, tags=("token:hunter2hunter2",))
    await settle(store, await claim_next(store, "mail"), Outcome.COMPLETE, result=b'{"api_key": "of the result"}')
    dialog = "/console/export?q=queue:mail&format=jsonl&secrets=1"
    form = hidden_fields((await admin.get(dialog)).text, SECRETS)
    assert "Include secrets" not in await operator.text("/console/export")

    refused = [
        await operator.get(dialog),
        await operator.post(SECRETS, form, reason="moving"),
        await admin.post(SECRETS, form, reason=" "),
        await admin.post(SECRETS, form, reason="moving", csrf=False),
        await admin.get(SECRETS),
        await admin.get("/console/export/jobs.jsonl?payloads=1&secrets=1"),
    ]
    answer = await admin.post(SECRETS, form, reason="moving")

    assert [each.status_code for each in refused] == [403, 403, 422, 403, 405, 400]
    assert not any("hunter2" in each.text for each in refused)
    line = json.loads(answer.text)
    assert (line["payload"], line["tags"]) == ({"password": "hunter2"}, ["token:hunter2hunter2"])
    assert (line["payload_masked"], line["result"]) == (False, {"api_key": "[masked]"})
    audit = await admin.text("/console/audit")
    assert audit.count("admin exported jobs with secrets") == 1
    assert "operator tried to export jobs with secrets" in audit


@pytest.mark.parametrize("choice", ["csv", "csv&payloads=1", "jsonl&payloads=1", "jsonl&secrets=1"])
@pytest.mark.parametrize("count", [5, 6])
async def test_dialog_says_when_the_file_will_be_cut(admin, store, monkeypatch, choice, count):
    monkeypatch.setattr(export_file, "MAX_JOBS", 5)
    monkeypatch.setattr(export_file, "MAX_JOBS_WITH_PAYLOADS", 5)
    await enqueue(store, count=count)

    answer = await admin.get(f"/console/export?format={choice}")

    assert ("The file has only the first 5 of 6 jobs." in words(answer.text)) is (count == 6)
    assert answer.is_redirect is (count == 5 and "secrets" not in choice)


async def test_counting_masked_jobs_takes_the_place_of_an_export(admin, monkeypatch):
    monkeypatch.setattr(export_limits, "MAX_EXPORTS", 0)

    assert (await admin.get("/console/export?format=jsonl&payloads=1")).status_code == 503
