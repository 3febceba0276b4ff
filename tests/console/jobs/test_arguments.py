"""Jobs without search fields: their rows, the search in their arguments, and their short ids."""

import re
from dataclasses import replace
from html import unescape
from urllib.parse import quote

import pytest

from leaseforge.core.transitions.enqueue.calls import enqueue_job, enqueue_jobs
from leaseforge.model.steps import StepKind
from leaseforge.model.validation import new_job
from leaseforge_auth.access.permissions import Role
from leaseforge_console.formatting.filters import job_summary
from leaseforge_control.reads import argument_search
from tests.console import sample
from tests.console.browsing import live_regions, words
from tests.console.jobs.test_list import listed, next_page
from tests.control.actions.limited import limit_root
from tests.support.live_queue import LiveQueue
from tests.support.steps import start, suspend

CALL = {"customer": 7003, "password": "hunter2", "to": "<ada>"}
ROW = "customer 7003 · password [masked] · to <ada>"


async def follow(visitor, page, label):
    [path] = re.findall(rf'href="([^"]+)">{label}<', page)
    return (await visitor.get(unescape(path))).text


@pytest.mark.parametrize(
    ("payload", "summary"),
    [
        (b'{"order": 7, "$leaseforge": {"args": 1}}', "order 7"),
        (b'{"to": "", "ids": [1, 2], "n": 0.10000000000000000001}', 'to "" · ids [1,2] · n 0.10000000000000000001'),
        (b'[{"token": "abc"}]', '[{"token":"[masked]"}]'),
        (b'"plain"', "plain"),
        (b'{"secret": "%b"}' % (b"s" * 500), "secret [masked]"),
        (b'{"text": "%b"}' % (b"x" * 500), f"text {'x' * 94}…"),
        (b'{"text": "%b"}' % (b"x" * 4096), "8f3b0c52…"),
        (b'{"password": "hunter2"', "8f3b0c52…"),
        (b'"\xff"', "8f3b0c52…"),
        (b'{"$leaseforge": {}}', "8f3b0c52…"),
        (b"null", "8f3b0c52…"),
    ],
    ids=lambda value: str(value)[:20],
)
def test_a_row_shows_the_masked_start_of_small_json_or_else_the_id(payload, summary):
    assert job_summary(sample.job(payload=payload)) == summary


def test_search_fields_come_before_arguments_and_other_content_is_not_shown():
    assert job_summary(sample.job(search=("order:9",))) == "order 9"
    assert job_summary(sample.job(content_type="text/plain", tags=("vip",))) == "vip · 8f3b0c52…"


@pytest.mark.parametrize("path", ["jobs", "jobs?q=type:notify", "delayed", "leases", "waits?q=type:notify"])
async def test_lists_show_arguments_only_to_those_who_may_read_them(operator, viewer, admin, redis_url, path):
    with LiveQueue(redis_url) as queue:
        suspend(queue, start(queue, type="notify", payload=CALL), StepKind.SLEEP)
        start(queue, type="notify", payload=CALL)
        limit_root(redis_url, ["other"], username=Role.ADMIN)

        allowed, *others = [await user.get(f"/console/{path}") for user in (operator, viewer, admin)]

    assert ROW in words(allowed.text)
    assert "hunter2" not in allowed.text
    assert [(page.status_code, "customer 7003" in page.text) for page in others] == [(200, False)] * 2


@pytest.mark.parametrize("q", ["7003", "customer:7003", "queue:default 7003"])
async def test_a_search_without_a_match_offers_the_arguments(operator, store, q):
    wanted, _ = await store.run(enqueue_jobs([new_job("notify", CALL), new_job("notify", {"customer": 7004})]))

    page = await follow(operator, (await operator.get(f"/console/jobs?q={q}")).text, "Search in arguments")

    assert listed(page) == [wanted.id]
    assert "1 found. Searched the arguments of all 2 jobs." in words(page)
    assert "data-select-row" in page
    assert not re.search("data-select-all|Export…|Save this view|hunter2", page)


async def test_a_match_behind_the_first_argument_gets_its_own_line(operator, store):
    await store.run(enqueue_job(new_job("notify", {"template": "welcome", "to": "ada@example.com"})))

    assert 'mono">to:ada@example.com<' in (await operator.get("/console/jobs?arguments=example.com")).text


async def test_a_search_with_matches_offers_the_arguments_too(operator, store):
    declared = replace(new_job("charge", CALL), search=("customer:7003",))
    jobs = await store.run(enqueue_jobs([declared, new_job("notify", CALL)]))

    first = (await operator.get("/console/jobs?q=customer:7003")).text

    assert listed(first) == [jobs[0].id]
    assert listed(await follow(operator, first, "Search in arguments")) == [job.id for job in jobs]


@pytest.mark.parametrize("path", ["jobs?q=", "delayed?q=", "waits?q=", "search?q=", "jobs/suggestions?add="])
async def test_every_search_offers_the_arguments_to_those_who_may_read_them(operator, viewer, path):
    assert "Search in arguments" in await operator.text(f"/console/{path}7003")
    assert "Search in arguments" not in await viewer.text(f"/console/{path}7003")


async def test_a_viewer_cannot_search_arguments(viewer):
    assert (await viewer.get("/console/jobs?arguments=7003")).status_code == 403


async def test_a_long_search_says_how_far_it_got_and_continues(operator, store, monkeypatch):
    monkeypatch.setattr(argument_search, "MAX_BYTES", 5)
    far = {"text": "x" * 5000, "customer": 7003}
    jobs = await store.run(enqueue_jobs([new_job("notify", each) for each in ("x" * 70_000, "other", far)]))

    first = (await operator.get("/console/jobs?arguments=7003")).text
    second = await next_page(operator, first)

    assert "of 2 of 3 jobs. Skipped 1 with more than 64 KiB. Continue search" in live_regions(first)["jobs"]
    assert "1 more found. Searched the arguments of all 3 jobs. Skipped 1" in live_regions(second)["jobs"]
    assert listed(second) == [jobs[2].id]
    assert f"{jobs[2].id[:8]}… customer:7003 Waiting" in words(second)


async def test_tabs_and_new_filters_keep_the_search_in_arguments(operator):
    page = (await operator.get("/console/jobs?arguments=7003")).text
    added = await operator.get("/console/jobs?arguments=7003&add=type:a")

    assert "arguments: 7003" in words(await follow(operator, page, "Dead"))
    assert added.headers["location"] == "/console/jobs?q=type%3Aa&arguments=7003"


@pytest.mark.parametrize("page", ["jobs", "delayed", "waits"])
@pytest.mark.parametrize("ending", ["", "…", "..."])
async def test_a_job_is_found_by_its_short_id(viewer, store, redis_url, page, ending):
    with LiveQueue(redis_url) as queue:
        jobs = [start(queue), start(queue)]
        for job in jobs:
            suspend(queue, job, StepKind.SIGNAL)
        await store.run(enqueue_job(new_job("other")))

        answer = await viewer.client.get(f"/console/{page}?add={jobs[1].id[:8].upper()}{ending}", follow_redirects=True)

    assert listed(answer.text) == [jobs[1].id]


async def test_suggestions_and_an_invalid_term_keep_the_search_in_arguments(operator):
    page = (await operator.get("/console/jobs?arguments=7003")).text
    [source] = re.findall(r'hx-get="([^"]*suggestions[^"]*)"', page)

    suggestions = await operator.get(f"{unescape(source)}&add=created:24")
    refused = await operator.get("/console/jobs?arguments=7003&add=state:odd")

    assert "q=created%3A24h&amp;arguments=7003" in suggestions.text
    assert re.search(r'name="arguments"\s+value="7003"', refused.text)


async def test_alternative_values_of_a_field_offer_no_search_that_needs_both(operator):
    assert "Search in arguments" not in await operator.text("/console/jobs?q=customer:7003+customer:7004")


async def test_number_of_an_order_is_not_taken_for_the_start_of_an_id(operator, store):
    await store.run(enqueue_jobs([replace(new_job("other"), id="471100aa-0000-4000-8000-000000000000")]))

    assert "Search in arguments" in await operator.text("/console/jobs?q=471100")


@pytest.mark.parametrize(
    ("payload", "shown"),
    [
        ("hello big world", "<span> <b>hello big world</b></span>"),
        ({"first name": "a · b c"}, "<span>first name <b>a · b c</b></span>"),
        ({"n" * 200: 1}, f"<span>{'n' * 100}…</span>"),
    ],
)
async def test_a_row_sets_values_apart_from_their_names(operator, store, payload, shown):
    await store.run(enqueue_jobs([new_job("echo", payload)]))

    assert shown in (await operator.get("/console/jobs")).text


@pytest.mark.parametrize(
    ("value", "secret"),
    [
        ("postgres://app:hunter2@db", "hunter2"),
        ("redis://:hunter2@db:6379/3", "hunter2"),
        ("sk_live_hunter2hunter2", "hunter2"),
        ([{"header": "Bearer hunter2hunter2"}], "hunter2"),
        ({"sk_live_hunter2hunter2": 1}, "hunter2"),
        ("x" * 72 + " postgres://app:hunter2hunter2@db", "hunt"),
        ("4242 4242 4242 4242", "4242 42"),
        ({"card": 4242424242424242}, "42424242"),
    ],
)
async def test_what_looks_like_a_secret_is_neither_shown_nor_found(operator, store, value, secret):
    job = await store.run(enqueue_job(new_job("sync", {"to": value})))

    for search in ("", "to", secret):
        rows = live_regions((await operator.get(f"/console/jobs?arguments={search}")).text)["jobs"]
        assert ("sync" in rows, secret in words(rows)) == (search != secret, False)
    assert secret not in await operator.text(f"/console/jobs/{job.id}")


def test_rows_mask_search_fields_and_tags_too():
    assert job_summary(sample.job(search=("card:4242424242424242",))) == "card [masked]"
    assert job_summary(sample.job(tags=("sk_live_hunter2hunter2",))).startswith("[masked] · ")


@pytest.mark.parametrize(
    ("typed", "button"),
    [
        ("customer_id=7003", "Search in arguments"),
        ('"customer_id": 7003,', "Search in arguments"),
        ('"type": "late fee"', "Search in arguments"),
        ("type=bill", "Search for type:bill"),
        ("type:bill Waiting", "Search for state:waiting"),
    ],
)
async def test_an_assignment_or_a_line_of_the_payload_leads_to_its_job(operator, store, typed, button):
    await store.run(enqueue_job(new_job("other", {"customer_id": 1, "order": 7003})))
    job = await store.run(enqueue_job(new_job("bill", {"customer_id": 7003, "type": "late fee"})))

    page = (await operator.get(f"/console/jobs?q={quote(typed)}")).text

    assert re.findall(r'<tr id="job-([\w-]+)', await follow(operator, page, button)) == [job.id]
