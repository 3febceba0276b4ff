"""Jobs are found without syntax: by the selects, and by the names that a search without a match offers."""

import re
from dataclasses import replace
from html import unescape
from urllib.parse import unquote_plus

import pytest

from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.model.validation import new_job
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.accounts.store import declare_account
from leaseforge_console.web.cache import TimedCache
from leaseforge_console.web.live import find_regions
from leaseforge_control.reads.reader import Reader
from tests.console.browsing import words
from tests.console.conftest import PASSWORD, PASSWORD_HASH
from tests.support.invalid_data import store_unchecked_job

QUEUES = ["queue:cards", "queue:mail", "queue:mail-eu"]
TYPES = ['type:"send mail"', "type:shop.charge_card", *(f"type:sync{number}" for number in range(6))]


@pytest.fixture(autouse=True)
async def _jobs(store, _clean):
    jobs = [new_job(f"sync{number}", queue="mail-eu") for number in range(6)]
    await store.run(enqueue_jobs([*jobs, new_job("shop.charge_card", queue="cards")]))
    await store.run(store_unchecked_job(queue="mail", type="send mail"))


async def options(visitor, q=""):
    page = (await visitor.get(f"/console/jobs?q={q}")).text
    return [unescape(value) for value in re.findall(r'<option value="([^"]+)"', page)]


async def offers(visitor, q):
    answer = await visitor.get(f"/console/jobs?q={q}")
    assert (answer.status_code, '<tr id="job-' in answer.text) == (200, False)
    links = re.findall(r'\?q=([^"]+)">(?:type|queue): ', find_regions(answer.text)["jobs"])
    return [unquote_plus(link) for link in links]


@pytest.mark.parametrize(
    ("q", "expected"),
    [
        ("CARD", ["queue:cards", "type:shop.charge_card"]),
        ("shop charge", ["type:shop.charge_card"]),
        ("type:card", ["type:shop.charge_card"]),
        ("state:dead charge", ["state:dead type:shop.charge_card"]),
        ("queue:mail mail", ['queue:mail type:"send mail"']),
        ("type:sync1 card", ["type:sync1 queue:cards"]),
        ("-queue:cards card", ["-queue:cards type:shop.charge_card"]),
        ("sync", TYPES[2:7]),
        ("state:dead type:sync1", []),
        ("state:dead -card", []),
    ],
)
async def test_a_word_offers_names_but_selects_no_job(viewer, q, expected):
    assert await offers(viewer, q) == expected


@pytest.mark.parametrize(
    ("path", "subject"),
    [
        ("jobs?q=ada@example.com", "job"),
        ("jobs?q=state:dead+card", "job within these filters"),
        ("delayed?q=ada", "delayed job"),
        ("waits?q=ada", "job at a step"),
    ],
)
async def test_a_search_says_that_it_left_out_the_arguments(operator, path, subject):
    text = await operator.text(f"/console/{path}")

    assert re.search(f"No {subject} has this id, tag or search field .* not searched yet. .*Search in arguments", text)


async def test_the_top_search_finds_a_type_by_its_last_part(viewer):
    assert "shop.charge_card Job type" in await viewer.text("/console/search?q=charge")


@pytest.mark.parametrize(
    ("typed", "job_type", "first", "later"),
    [
        ("card", "shop.card_check", "cards Queue", "shop.card_check"),
        ("work", "shop.workflow_tick", "Workers Page", "shop.workflow_tick"),
        ("purge", "shop.purge_sessions", "Purge mail…", "shop.purge_sessions"),
        ("sync", "crm.sync_contacts", "sync", "crm.sync_contacts"),
        ("push", "shop.push", "shop.push", "Pause shop…"),  # the action only has these letters in order
        ("invoice", "shop.invoice", "shop.invoice", "Search in arguments"),
    ],
)
async def test_a_last_part_in_the_top_search_displaces_no_better_match(
    operator, store, monkeypatch, typed, job_type, first, later
):
    monkeypatch.setattr(TimedCache, "get", lambda _, key, read, ttl_s: read())  # it has the types of earlier tests
    await store.run(enqueue_jobs([new_job(job_type, queue="shop")]))

    options = words((await operator.get(f"/console/search/options?q={typed}")).text)

    assert options.startswith(first)
    assert later in options


@pytest.mark.parametrize(
    ("q", "expected"),
    [
        ("", QUEUES + TYPES),
        ("queue:mail-eu", TYPES[2:]),
        ("queue:mail", []),
        ("type:sync1", QUEUES),
        ("-queue:mail-eu", QUEUES[:2] + TYPES[:2]),
    ],
)
async def test_selects_have_only_open_choices(viewer, q, expected):
    assert await options(viewer, q) == expected


async def test_there_is_no_type_select_without_counts_by_type(viewer, monkeypatch):
    count_jobs = Reader.count_jobs

    async def count_without_types(reader, query):
        return replace(await count_jobs(reader, query), by_type=None)

    monkeypatch.setattr(Reader, "count_jobs", count_without_types)

    assert await options(viewer) == QUEUES


async def test_a_choice_joins_the_other_filters(viewer):
    answer = await viewer.get(f"/console/jobs?q=state:ready&add=&pick=&pick={TYPES[0]}")

    text = words((await viewer.get(answer.headers["location"])).text)
    assert re.search("state: waiting type: send mail .* All 1 ", text)


@pytest.mark.parametrize(("queues", "choices"), [(("mail",), []), (("cards", "mail"), QUEUES[:2] + TYPES[:2])])
async def test_a_limited_user_is_offered_only_their_queues_and_types(stranger, store, queues, choices):
    await store.run(declare_account("mila", password_hash=PASSWORD_HASH, roles=[Role.OPERATOR], queues=queues))
    await stranger.post("/console/login", username="mila", password=PASSWORD)

    assert await options(stranger) == choices
    assert await offers(stranger, "mail") == ["queue:mail", TYPES[0]]
