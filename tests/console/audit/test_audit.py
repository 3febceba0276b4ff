import json
import re
from collections.abc import Callable
from typing import Any

import pytest

from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.features.bulk.actions import create_operation
from leaseforge.features.bulk.model import BulkAction, BulkRequest
from leaseforge.features.schedules.actions import save_schedule
from leaseforge.model.query import parse_query
from leaseforge.model.schedule import Schedule
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge_auth import keys
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.audit.chain import Chain
from leaseforge_auth.audit.entries import Entry, Result, Step
from leaseforge_auth.audit.trail import AuditTrail
from leaseforge_console.audit.sentences import describe
from tests.api.support import report_worker
from tests.console.browsing import Visitor, words
from tests.console.conftest import SECRET
from tests.support.raw_client import raw_client


async def write(store: Store, *entries: Entry) -> None:
    trail = AuditTrail(store, Chain([SECRET]), keep=10_000)
    for entry in entries:
        await trail.append(entry)


def entry(number: int, *, step: Step = Step.OUTCOME, **fields: Any) -> Entry:
    values: dict[str, Any] = {
        "action": "queue.purge",
        "user": "ada",
        "target": "mail",
        "result": Result.OK,
        "status": 200,
    } | fields
    return Entry(id=f"{number:032x}", step=step, at_ms=0, **values)


@pytest.mark.parametrize(
    ("query", "found"),
    [
        ("user=ada", {1, 3}),
        ("user=bob", {2}),
        ("q=PURGED+ada", {1}),
        ("kind=deleted", {1, 2, 3}),
        ("kind=refused", {2}),
        ("kind=paused", set()),
        ("action=queue", {1, 2}),
        ("action=queue.purge&user=ada", {1}),
        ("target=media", {2}),
        ("result=refused", {2}),
        ("since=2000-01-01T00:00&user=ada", {1, 3}),
        ("since=2000-01-01+00:00:00&until=2001-01-01T00:00Z", set()),
        ("user=nobody", set()),
    ],
)
async def test_filters_select_entries(admin: Visitor, store: Store, query: str, found: set[int]) -> None:
    await write(
        store,
        entry(1),
        entry(2, user="bob", target="media", result=Result.REFUSED),
        entry(3, action="job.delete", target="x"),
    )

    page = (await admin.get(f"/console/audit?{query}")).text

    assert {number for number in (1, 2, 3) if f"{number:032x}" in page} == found
    assert ("No entries match" in page) is (not found)


@pytest.mark.parametrize(
    ("query", "problem"),
    [
        ("result=great", "Must be one of ok"),
        ("since=yesterday", "Must be a date and time"),
        ("until=2026-99-01T00:00", "Must be a date and time"),
        ("since=2026-11-30T08:00&until=2026-11-29T08:00", "Must be after the start."),
        ("since=0001-01-01T00:00%2B23:00", "Must be a date and time"),
    ],
)
async def test_invalid_filter_shows_an_error(admin: Visitor, store: Store, query: str, problem: str) -> None:
    await write(store, entry(1))

    answer = await admin.get(f"/console/audit?{query}")

    assert answer.status_code == 400
    assert problem in words(answer.text)
    assert f"{1:032x}" not in answer.text
    assert (await admin.get(f"/console/audit/export?{query}")).status_code == 400


@pytest.mark.parametrize("before", ["0", "-1", "x", "9" * 30])
async def test_invalid_cursor_is_rejected(admin: Visitor, before: str) -> None:
    assert (await admin.get(f"/console/audit?before={before}")).status_code == 400


async def test_log_is_paged(admin: Visitor, store: Store) -> None:
    await write(store, *(entry(number) for number in range(1, 61)))

    first = (await admin.get("/console/audit?action=queue.purge")).text
    [older] = re.findall(r'href="([^"]+)"\s+rel="next"', first)
    second = (await admin.get(older.replace("&amp;", "&"))).text

    shown = [{number for number in range(1, 61) if f"{number:032x}" in page} for page in (first, second)]
    assert shown == [set(range(11, 61)), set(range(1, 11))]
    assert 'href="/console/audit?action=queue.purge"' in second


async def test_export_has_all_matching_entries(admin: Visitor, store: Store) -> None:
    await write(store, *(entry(number) for number in range(1, 61)), entry(99, user="bob"))

    answer = await admin.get("/console/audit/export?action=queue&user=ada")

    lines = [json.loads(line) for line in answer.text.splitlines()]
    assert [line["id"] for line in lines] == [f"{number:032x}" for number in range(1, 61)]
    assert answer.headers["content-disposition"] == 'attachment; filename="audit.jsonl"'
    assert answer.headers["cache-control"] == "no-store"


async def test_damaged_entry_does_not_hide_the_others(admin: Visitor, store: Store, redis_url: str) -> None:
    await write(store, entry(1))
    with raw_client(redis_url) as raw:
        last, fields = raw.xrevrange(keys.AUDIT, count=1)[0]
        raw.xdel(keys.AUDIT, last)
        raw.xadd(keys.AUDIT, {**fields, b"body": b"{"}, id=f"{last.decode().partition('-')[0]}-1")

    text = words((await admin.get("/console/audit")).text)

    assert "Unreadable entries" in text
    assert "admin signed in" in text


async def test_operator_cannot_read_the_log(visit: Callable[[Role], Any]) -> None:
    operator: Visitor = await visit(Role.OPERATOR)

    assert (await operator.get("/console/audit")).status_code == 403
    assert 'href="/console/audit"' not in (await operator.get("/console")).text


async def test_page_of_the_largest_entries_stays_small(admin: Visitor, store: Store) -> None:
    largest: dict[str, Any] = {"reason": "r" * 500, "target": "t" * 200, "detail": {"ids": ["8f3b0c52-6d0e"] * 250}}
    await write(store, *(entry(number, **largest) for number in range(60)))

    page = (await admin.get("/console/audit")).content

    assert len(page) < 150_000


RUN = {"action": "delete", "total": 300, "done": 0, "run": 1, "q": "state:dead type:sync queue:crm"}


@pytest.mark.parametrize(
    ("fields", "text", "path"),
    [
        ({"detail": {"removed": 12}}, "purged 12 jobs from mail", "/queues/mail"),
        (
            {"result": Result.REFUSED, "status": 403},
            "tried to purge queue mail and was refused: no permission",
            "/queues/mail",
        ),
        (
            {"result": Result.UNKNOWN},
            "tried to purge queue mail. The outcome is unknown: check whether anything changed",
            "/queues/mail",
        ),
        (
            {"result": Result.FAILED},
            "tried to purge queue mail. It failed: check whether anything changed",
            "/queues/mail",
        ),
        (
            {"action": "queue.configure", "detail": {"before": {"key_limit": 8}, "after": {"key_limit": 4}}},
            "changed the settings of mail: key limit from 8 to 4",
            "/queues/mail",
        ),
        ({"action": "user.create", "target": "", "detail": {"username": "cleo"}}, "created user cleo", "/users/cleo"),
        (
            {"action": "user.change", "target": "cleo", "detail": {"after": {"disabled": True}}},
            "disabled user cleo",
            "/users/cleo",
        ),
        ({"action": "user.delete", "target": "../x"}, "deleted user ../x", ""),
        (
            {"action": "bulk.create", "target": "", "detail": {"operation": "5f"}},
            "prepared operation 5f",
            "/operations/5f",
        ),
        (
            {"action": "bulk.run", "target": "5f", "detail": RUN},
            "started to delete 300 dead jobs of sync in crm",
            "/operations/5f",
        ),
        (
            {"action": "bulk.run", "target": "5f", "detail": RUN | {"gone": 0, "done": 7, "q": "-type:a"}},
            "deleted 7 of 300 jobs matching -type:a",
            "/operations/5f",
        ),
        (
            {"action": "dlq.purge", "detail": {"queue": "mail", "removed": 2}},
            "purged 2 dead jobs from mail",
            "/queues/mail",
        ),
        (
            {"action": "alert.test", "result": Result.FAILED, "detail": {"delivered": False}},
            "tried to test alert rule mail. The message was not delivered",
            "",
        ),
        ({"action": "gadget.archive"}, "performed gadget.archive on mail", ""),
        ({"action": "logout.sso", "target": ""}, "signed out at the single sign-on provider", ""),
        ({"action": "dlq.export", "target": "", "detail": {"queue": "mail"}}, "exported dead jobs", ""),
        (
            {"action": "job.retry", "target": "5f", "detail": {"queue": "mail", "payload_changed": True}},
            "retried job 5f in mail with a new payload",
            "/jobs/5f",
        ),
    ],
)
def test_entries_read_as_sentences(fields: dict[str, Any], text: str, path: str) -> None:
    sentence = describe(entry(1, **fields))

    assert (str(sentence), sentence.path) == (text, path)


async def test_bulk_deletion_is_one_row_and_a_closed_dialog_is_none(admin: Visitor, store: Store) -> None:
    await write(
        store,
        entry(1, action="bulk.create", target="", detail={"operation": "5f", "action": "delete"}),
        entry(2, action="bulk.run", target="5f", detail=RUN),
        entry(3, action="bulk.run", target="5f", detail=RUN | {"done": 300, "gone": 0}, reason="wrong <queue>"),
        entry(4, action="bulk.abort", target="6a", detail=RUN | {"run": 0}),
    )

    text = await admin.text("/console/audit?q=delete")

    assert "Today ada deleted 300 dead jobs of sync in crm “wrong <queue>” Details" in text
    assert "1 entry." in text
    assert "2 entries." in await admin.text("/console/audit?target=5f")
    assert len((await admin.get("/console/audit/export?q=delete")).text.splitlines()) == 4


async def test_search_that_reaches_its_limit_offers_to_continue(
    admin: Visitor, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("leaseforge_auth.audit.search.MAX_SEARCHED", 1)
    monkeypatch.setattr("leaseforge_auth.audit.search.BATCH_SIZE", 1)

    assert "No match in 2 of 2 records Choose Older" in await admin.text("/console/audit?q=nothing")


async def test_filters_are_kept_and_escaped(admin: Visitor) -> None:
    page = (await admin.get('/console/audit?user="><b>&q="><b>&since=2026-11-30T08:15')).text

    assert page.count('value="&#34;&gt;&lt;b&gt;"') == 2
    assert 'value="2026-11-30T08:15"' in page


async def test_toast_links_to_the_entry_only_for_readers_of_the_log(
    admin: Visitor, operator: Visitor, store: Store
) -> None:
    for queue in ("mail", "media"):
        await store.run(enqueue_job(new_job("echo", queue=queue)))

    assert "/audit?id=" not in (await operator.submit("/console/queues/mail/pause")).text
    [link] = re.findall(r"/console/audit\?id=\w+", (await admin.submit("/console/queues/media/pause")).text)

    text = await admin.text(link)
    assert "admin paused queue media Action queue.pause" in text
    assert "Signed in with Console session" in text
    assert "1 entry." in text


async def test_entry_of_one_job_names_its_type_and_queue(admin: Visitor, store: Store) -> None:
    job = await store.run(enqueue_job(new_job("send_email", queue="mail")))

    await admin.submit(f"/console/jobs/{job.id}/cancel")

    assert f"cancelled job {job.id[:8]}… of send_email in mail" in await admin.text("/console/audit?q=send_email")


async def test_only_existing_users_are_links(admin: Visitor) -> None:
    await admin.get("/console/users")
    for name in ("cleo", "dora"):
        await admin.post("/console/new-user", username=name, roles="viewer")
    await admin.post("/console/users/cleo/delete", typed="cleo")

    page = (await admin.get("/console/audit")).text

    assert "deleted user cleo" in words(page)
    assert ("/console/users/cleo" in page, "/console/users/dora" in page) == (False, True)


async def test_only_existing_jobs_schedules_operations_and_workers_are_links(admin: Visitor, store: Store) -> None:
    job = await store.run(enqueue_job(new_job("echo", queue="mail")))
    await store.run(save_schedule("digest", new_job("echo"), Schedule(cron="0 3 29 2 *")))
    await store.run(create_operation("op", BulkRequest(BulkAction.CANCEL, parse_query("queue:mail"), "ada")))
    await report_worker(store, "w1")
    kept = {"job.cancel": job.id, "schedule.pause": "digest", "bulk.pause": "op", "worker.quiet": "w1"}
    targets = [*kept.items(), *((action, "gone") for action in kept)]
    await write(store, *(entry(n, action=action, target=target) for n, (action, target) in enumerate(targets)))

    page = (await admin.get("/console/audit")).text

    assert "paused schedule gone" in words(page)
    assert set(re.findall(r'"/console/(?:jobs|schedules|operations|workers)/([\w-]+)"', page)) == {
        "new",
        *kept.values(),
    }
