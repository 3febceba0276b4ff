"""The job list: search, tabs, pages and suggestions."""

import re
from collections.abc import Callable
from dataclasses import replace
from html import unescape
from typing import Any

import pytest

from leaseforge.core.catalog.search_fields import publish_search_fields
from leaseforge.core.transitions.actions.jobs import delete_job
from leaseforge.core.transitions.enqueue.calls import enqueue_job, enqueue_jobs
from leaseforge.model import limits
from leaseforge.model.query import parse_query
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge_auth.access.permissions import Role
from leaseforge_console.jobs.views import JobsPage
from tests.api.support import kill_job
from tests.console.browsing import Visitor, live_regions, words
from tests.support.invalid_data import store_unchecked_job
from tests.support.live_queue import LiveQueue
from tests.support.raw_client import raw_client


@pytest.fixture
async def ids(store: Store, _clean: None) -> dict[str, str]:
    dead = await kill_job(store, "mail")
    await store.run(publish_search_fields({"charge": ["order"]}))
    jobs = {
        "order": replace(new_job("charge", queue="pay"), search=("order:4711",), key="acme"),
        "later": new_job("<b>", queue="mail", delay_ms=600_000, tags=["vip"]),
        "deleted": new_job("charge", queue="pay"),
    }
    found = {name: (await store.run(enqueue_job(job))).id for name, job in jobs.items()}
    await store.run(delete_job(found["deleted"]))
    return found | {"dead": dead}


def listed(page: str) -> list[str]:
    return re.findall(r'<tr id="job-([^"]+)"', page)


async def next_page(visitor: Visitor, page: str) -> str:
    [path] = re.findall(r'href="([^"]+)" rel="next"', page)
    return (await visitor.get(unescape(path))).text


@pytest.mark.slow
@pytest.mark.parametrize(
    ("q", "names", "text", "is_live"),
    [
        ("", "order later dead", "All 3 Waiting 1 Running 0 Scheduled 1", True),
        ("queue:mail state:failed", "dead", "ValueError", True),
        ("state:deleted", "deleted", "All 3", True),
        ("4711", "order", "charge order 4711 Waiting", False),
        ("key:acme", "order", "key: acme", False),
        ("tag:vip", "later", "<b> vip", False),
        ("type:charge", "order", "Deleted 1", False),
        ("type:other", "", "No job matches", False),
    ],
)
async def test_the_query_selects_rows_and_counts(
    viewer: Visitor, ids: dict[str, str], *, q: str, names: str, text: str, is_live: bool
) -> None:
    page = (await viewer.get(f"/console/jobs?q={q}")).text

    assert listed(page) == [ids[name] for name in names.split()]
    assert text in words(page)
    assert ('data-stream=""' in page) == is_live
    assert "data-select-row" not in page


@pytest.mark.parametrize(("q", "has_hint"), [("state:failed+queue:mail+type:other", False), ("expired", True)])
async def test_empty_list_explains_words_only_if_the_query_has_one(
    viewer: Visitor, ids: dict[str, str], *, q: str, has_hint: bool
) -> None:
    text = words((await viewer.get(f"/console/jobs?q={q}")).text)

    assert "No job matches" in text
    assert ("A single word" in text) == has_hint


async def test_typed_terms_join_the_query(viewer: Visitor) -> None:
    answer = await viewer.get("/console/jobs?q=tag:a&add=state:failed+tag:a")

    assert answer.headers["location"] == "/console/jobs?q=tag%3Aa+state%3Adead"


def test_a_chip_removes_only_its_filter() -> None:
    chips = JobsPage(parse_query("queue:a -state:dead queue:b"), ()).chips

    assert [(chip.value, chip.remove_path) for chip in chips] == [
        ("a, b", "/jobs?q=-state%3Adead"),
        ("not dead", "/jobs?q=queue%3Aa+queue%3Ab"),
    ]


@pytest.mark.parametrize(
    ("query", "status", "kept"),
    [("q=vip&add=state:odd", 400, "vip state:odd"), ("q=queue:none", 404, "queue:none"), ("q=a&cursor=x", 400, "a")],
)
async def test_an_invalid_search_stays_in_the_field(viewer: Visitor, query: str, status: int, kept: str) -> None:
    answer = await viewer.get(f"/console/jobs?{query}")

    assert answer.status_code == status
    assert f'value="{kept}"' in answer.text


async def test_pages_are_small_and_hold_each_job_once(operator: Visitor, store: Store) -> None:
    jobs = await store.run(enqueue_jobs([new_job("echo") for _ in range(60)]))

    first = (await operator.get("/console/jobs")).text

    assert "50 of 60 jobs" in live_regions(first)["jobs"]
    assert len(first) < 100_000
    assert listed(first) + listed(await next_page(operator, first)) == [job.id for job in jobs]


async def test_a_rare_type_far_down_a_queue_is_on_the_first_page(
    viewer: Visitor, store: Store, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "MAX_SEARCHED", 50)
    jobs = await store.run(enqueue_jobs([*(new_job("echo") for _ in range(170)), new_job("rare")]))

    assert listed((await viewer.get("/console/jobs?q=type:rare")).text) == [jobs[-1].id]


async def test_a_long_search_stops_and_continues(
    viewer: Visitor, store: Store, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "MAX_SEARCHED", 50)
    jobs = await store.run(enqueue_jobs([*(new_job("echo") for _ in range(70)), new_job("rare")]))

    first = (await viewer.get("/console/jobs?q=-type:echo+created:1h")).text

    assert re.search(r"Searched \d+ of 71 jobs. Continue search", live_regions(first)["jobs"])
    assert listed(await next_page(viewer, first)) == [jobs[-1].id]


@pytest.mark.usefixtures("ids")
@pytest.mark.parametrize(
    ("typed", "expected"),
    [
        ("4711", "order: 4711 1 job error: 4711 Text in the last error"),
        ("ord", "order: Search field error: ord Text in the last error"),
        ("type:cha", "type: charge"),
        ("vip -state:dea", "-state: dead"),
        ('error:"half typed', ""),
    ],
)
async def test_suggestions_complete_the_last_term(viewer: Visitor, typed: str, expected: str) -> None:
    assert await viewer.text(f"/console/jobs/suggestions?add={typed}") == expected


async def test_producers_see_no_jobs(visit: Callable[[Role], Any], ids: dict[str, str]) -> None:
    producer: Visitor = await visit(Role.PRODUCER)

    for path in ("jobs", "jobs/suggestions", "jobs/history", f"jobs/{ids['order']}/panel"):
        assert (await producer.get(f"/console/{path}")).status_code == 403
    assert ids["order"] not in (await producer.get("/console/search/options?q=4711")).text


@pytest.mark.parametrize(("role", "is_allowed"), [(Role.OPERATOR, True), (Role.VIEWER, False)])
async def test_the_panel_masks_secrets_and_respects_permissions(
    visit: Callable[[Role], Any], store: Store, *, role: Role, is_allowed: bool
) -> None:
    job = await store.run(enqueue_job(new_job("echo", {"to": "<ada>", "password": "hunter2"})))
    visitor: Visitor = await visit(role)

    text = await visitor.text(f"/console/jobs/{job.id}/panel")

    assert ("<ada>" in text, "Cancel…" in text) == (is_allowed, is_allowed)
    assert "hunter2" not in text


async def test_long_type_name_wraps_between_its_words_and_stays_text(viewer: Visitor, store: Store) -> None:
    await store.run(store_unchecked_job(queue="default", type="<b>billing.invoices.send_statement"))

    assert "&lt;b&gt;billing.<wbr>invoices.<wbr>send_<wbr>statement" in (await viewer.get("/console/jobs")).text


async def test_a_row_names_its_event_and_gives_the_clock_time(viewer, ids, redis_url):
    with LiveQueue(redis_url) as queue:
        queue.add()
        queue.claim_one()

    events = {"scheduled": "Created", "running": "Started", "dead": "Finished", "deleted": "Deleted"}
    for state, event in events.items():
        assert re.search(rf"{event} (\d+ \w+, |\d\d:)\d\d:\d\d", await viewer.text(f"/console/jobs?q=state:{state}"))


@pytest.mark.parametrize(("headers", "is_extended"), [({}, True), ({"X-Background": "1"}, False)])
async def test_a_preview_that_reloads_itself_keeps_no_session_alive(viewer, ids, redis_url, headers, is_extended):
    with raw_client(redis_url) as raw:
        [session] = raw.scan_iter("*:session:*")
        raw.expire(session, 100)

        answer = await viewer.get(f"/console/jobs/{ids['dead']}/panel", headers=headers)

        assert (answer.status_code, raw.ttl(session) > 100) == (200, is_extended)


@pytest.mark.parametrize(
    ("path", "text"),
    [
        ("schedules?queue=mail", "No schedules in mail"),
        ("waits?queue=mail", "No workflows in mail"),
        ("operations", "No operations in the last 7 days"),
    ],
)
async def test_an_empty_list_names_what_it_covers(admin, ids, path, text):
    assert text in await admin.text(f"/console/{path}")
