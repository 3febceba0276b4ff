import html
import re

import pytest
from httpx import Response

from leaseforge.core.queries.jobs import Page
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.store.async_store import Store
from leaseforge_console.dead import views
from leaseforge_console.dead.search import parse_search
from tests.api.support import claim_job, kill_job, settle
from tests.console import sample
from tests.console.browsing import Visitor, hidden_fields, live_regions
from tests.console.jobs.test_arguments import follow
from tests.console.jobs.test_list import listed

FAILED = "/console/failed"


async def fail(store: Store, kind: str, message: str = "no") -> str:
    job = await claim_job(store, "mail")
    await settle(store, job, Outcome.FAIL, error_kind=kind, error_message=message, max_attempts=1)
    return job.id


async def test_largest_error_is_first_until_it_is_marked_as_known(operator: Visitor, store: Store) -> None:
    assert "No dead jobs" in await operator.text(FAILED)
    other, *jobs = [await fail(store, kind) for kind in ("KeyError", "OSError", "OSError")]
    link = re.findall(r'class="row"\s+href="([^"]+)"', (await operator.get(FAILED)).text)[0]
    listed = (await operator.get(html.unescape(link))).text
    assert [job in listed for job in (other, *jobs)] == [False, True, True]

    answer = await operator.submit(FAILED, f"{FAILED}/known")

    assert re.search("New KeyError: no .* Known OSError: no", live_regions(answer.text)["errors"])


async def test_retry_of_the_last_job_of_an_error_leads_back_to_all_errors(operator: Visitor, store: Store) -> None:
    first, last = await fail(store, "KeyError"), await fail(store, "KeyError")
    link = html.unescape(re.findall(r'class="row"\s+href="([^"]+)"', (await operator.get(FAILED)).text)[0])
    assert "No dead job has this error" not in await operator.text(f"{link}+-state:dead")
    assert live_regions((await operator.get(link)).text)["states"] == "Dead 2"

    async def retry(job_id: str) -> Response:
        return await operator.get((await operator.act(f"/console/jobs/{job_id}/retry")).headers["location"])

    assert last in (await retry(first)).text
    assert (await retry(last)).headers["location"] == FAILED
    assert "Job retried" in await operator.text(FAILED)
    assert "No dead job has this error" in await operator.text(link)
    assert "No dead jobs" in await operator.text(f"{FAILED}?q=queue:mail+type:echo")


async def test_row_offers_to_move_its_jobs(operator: Visitor, store: Store) -> None:
    for _ in range(2):
        await fail(store, "KeyError")

    link = re.search(r'href="([^"]+)"[^>]*>Move and retry 2 jobs…', (await operator.get(FAILED)).text)[1]

    assert re.search("Move dead jobs .* Queue mail .* Move to", await operator.text(html.unescape(link)))


async def test_viewer_sees_escaped_errors_and_no_actions(viewer: Visitor, store: Store) -> None:
    await fail(store, "<script>alert(1)</script>", 'a"b\x00\u202e<img src=x>')

    page = (await viewer.get(FAILED)).text

    assert "&lt;img" in page
    for text in ("<script>alert", "<img", "\u202e", 'name="action"', 'form="selection"', "/known"):
        assert text not in page
    assert (await viewer.post(f"{FAILED}/known")).status_code == 403
    for query in ("offset=-1", "offset=99999999999999999999", "q=queue:never", "q=%22%3E%3Cimg"):
        answer = await viewer.get(f"{FAILED}?{query}")
        assert (answer.status_code, "<img" in answer.text) == (200, False)


@pytest.mark.parametrize(
    ("search", "keys"),
    [
        ("", "ab"),
        ("type:ship", "b"),
        ("type:shi", ""),
        ("release:4f2a", "b"),
        ("keyerror: queue:mail", "b"),
        ('"was not found"', "b"),
        ("not found", "b"),
        ("error:found", "b"),
        ("error:ship", ""),
        ("-type:ship", "a"),
        ("-found", "a"),
        ("queue:mail queue:billing", "ab"),
        ("Queue:mail state:dead", "b"),
        ("code -9", "b"),
        ('{"id":7}', "b"),
        ("'order'", "b"),
        ("-tag:vip", ""),
    ],
)
def test_search_filters_groups(search: str, keys: str) -> None:
    message = """'order' was not found in {"id":7}, code -9"""
    second = sample.error_group(
        key="b", queue="mail", type="ship", kind="KeyError", message=message, releases=("4f2a",)
    )

    page = views.build(Page((sample.error_group(key="a", releases=()), second), 2, 0, 2), [], parse_search(search), 0)

    assert "".join(row.group.key for row in page.rows) == keys


def test_pages_keep_the_search_and_mixed_groups_are_labelled() -> None:
    page = views.build(Page((sample.error_group(key="other"),) * 60, 70, 0, 60), [], parse_search("billing"), 25)

    assert (page.pager.previous, page.pager.next) == ("/failed?q=billing", "/failed?q=billing&offset=50")
    assert page.omitted == 10
    assert page.rows[0].title.startswith("Various errors")


@pytest.mark.parametrize(
    ("search", "query"),
    [
        ("", "state:dead"),
        ("queue:mail type:ship", "state:dead queue:mail type:ship"),
        ("release:4f2a keyerror", "state:dead queue:mail group:b"),
        ("nothing", "state:dead +error:nothing"),
        ("tag:vip -timeout -queue:shop", "state:dead -queue:shop tag:vip -error:timeout"),
    ],
)
def test_switch_to_jobs_keeps_the_search(search, query):
    second = sample.error_group(key="b", queue="mail", type="ship", kind="KeyError", releases=("4f2a",))

    page = views.build(Page((sample.error_group(key="a"), second), 2, 0, 2), [], parse_search(search), 0)

    assert str(page.jobs_query) == query


async def test_dead_letters_have_their_usual_address(viewer):
    assert "Dead letters Jobs without attempts left" in await viewer.text("/console/dlq")


@pytest.mark.parametrize(
    ("search", "title"),
    [("", "Retry 2 dead jobs?"), ("queue:mail", "Retry 1 dead job?"), ("billing", "Retry 1 dead job?")],
)
async def test_retry_needs_no_selection_and_follows_the_search(operator, store, search, title):
    for queue in ("mail", "billing"):
        await kill_job(store, queue)

    form = hidden_fields((await operator.get(f"/console/failed?q={search}")).text, "/console/operations")
    answer = await operator.post("/console/operations", form)

    assert title in await operator.text(answer.headers["location"])


@pytest.mark.parametrize(
    ("search", "listed", "total", "key", "selection"),
    [
        ("billing", 100, 100, "a", "group"),
        ("billing", 101, 101, "a", None),
        ("nothing", 5, 5, "a", None),
        ("-type:ship", 101, 101, "a", "all"),
        ("-type:ship", 5, 6, "a", "group"),
        ("-type:ship", 5, 5, "other", "group"),
        ("queue:billing", 101, 102, "other", "all"),
    ],
)
def test_actions_use_a_query_only_if_it_selects_the_listed_groups(search, listed, total, key, selection):
    groups = [sample.error_group(key=f"{key}{number or ''}") for number in range(listed)]
    page = views.build(Page(tuple(groups), total, 0, listed), [], parse_search(search), 0)

    fields = page.select_matches()

    assert (fields and list(fields)[-1]) == selection
    assert page.is_too_wide == (selection is None and search != "nothing")


async def test_search_explains_an_invalid_filter_and_offers_older_messages(operator, store):
    older, _ = [await fail(store, "OSError", f"order {number} failed") for number in (4711, 4712)]

    invalid = await operator.get(f"{FAILED}?q=queue:")
    page = (await operator.get(f"{FAILED}?q=4711")).text

    assert (invalid.status_code, 'value="queue:"' in invalid.text) == (400, True)
    assert "Check your search" in invalid.text
    assert "matches…" not in page
    assert listed(await follow(operator, page, "Search each dead job")) == [older]
