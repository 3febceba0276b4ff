"""Times in a search are typed in the console's zone, and links mean the same for everyone."""

import re
from datetime import datetime, timedelta
from html import unescape
from urllib.parse import parse_qs, urlsplit
from zoneinfo import ZoneInfo

import pytest

from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.model.query import Term
from leaseforge.model.ranges import add_offsets
from leaseforge.model.validation import new_job
from leaseforge_console.formatting.filters import TIME_ZONE
from leaseforge_console.jobs.query_times import describe_time
from tests.console.browsing import words
from tests.console.jobs.test_list import listed

BERLIN = ZoneInfo("Europe/Berlin")
NOW = datetime(2026, 7, 1, 0, 30, tzinfo=BERLIN)


def move_to(visitor, zone):
    visitor.client.cookies.set("leaseforge-zone", zone, domain="127.0.0.1")


@pytest.mark.parametrize(
    ("typed", "written", "chip"),
    [
        ("2026-03-01", "2026-03-01T00:00+01:00..2026-03-01T23:59:59.999+01:00", "1 Mar CET"),
        ("2026-03-29", "2026-03-29T00:00+01:00..2026-03-29T23:59:59.999+02:00", "29 Mar CET to 29 Mar CEST"),
        ("2026-06-01..2026-06-03", "2026-06-01T00:00+02:00..2026-06-03T23:59:59.999+02:00", "1 Jun to 3 Jun CEST"),
        (">=2026-03-01", ">=2026-03-01T00:00+01:00", "from 1 Mar, 00:00 CET"),
        (">2026-03-01", ">2026-03-01T23:59:59.999+01:00", "from 2 Mar, 00:00 CET"),
        ("<2026-03-01", "<2026-03-01T00:00+01:00", "before 1 Mar, 00:00 CET"),
        ("<=2026-03-01", "<=2026-03-01T23:59:59.999+01:00", "before 2 Mar, 00:00 CET"),
        ("8:43..09:03", "2026-07-01T08:43+02:00..2026-07-01T09:03+02:00", "1 Jul, 08:43 to 09:03 CEST"),
        ("23:00..1:00", "2026-06-30T23:00+02:00..2026-07-01T01:00+02:00", "30 Jun, 23:00 to 1 Jul, 01:00 CEST"),
        (
            "2026-06-01 23:00..1:00",
            "2026-06-01T23:00+02:00..2026-06-02T01:00+02:00",
            "1 Jun, 23:00 to 2 Jun, 01:00 CEST",
        ),
        ("2025-01-05 08:43..9:03", "2025-01-05T08:43+01:00..2025-01-05T09:03+01:00", "5 Jan 2025, 08:43 to 09:03 CET"),
        (">=2026-10-25T02:30:05", ">=2026-10-25T02:30:05+02:00", "from 25 Oct, 02:30:05 CEST"),
        (">=2026-10-25 02:30 CET", ">=2026-10-25T02:30+01:00", "from 25 Oct, 02:30 CET"),
        (">=2026-03-01T12:00Z", ">=2026-03-01T12:00Z", "from 1 Mar, 13:00 CET"),
        ("2026-03-01..-2h", "2026-03-01T00:00+01:00..-2h", "2026-03-01T00:00+01:00..-2h"),
        ("1h", "1h", "last hour"),
        ("<-7d", "<-7d", "<-7d"),
        ("<9999-12-31T23:59Z", "<9999-12-31T23:59Z", "<9999-12-31T23:59Z"),
    ],
)
def test_a_typed_time_gets_the_offset_of_its_date(typed, written, chip):
    previous = TIME_ZONE.set(BERLIN)
    try:
        assert (add_offsets(typed, NOW), describe_time(Term("created", written), NOW)) == (written, chip)
    finally:
        TIME_ZONE.reset(previous)


@pytest.mark.parametrize("page", ["jobs", "delayed"])
async def test_a_search_finds_the_times_that_the_page_shows_and_its_link_works_in_any_zone(
    operator, viewer, store, page
):
    job = await store.run(enqueue_job(new_job("echo", delay_ms=600_000)))
    move_to(operator, "Asia/Tokyo")
    move_to(viewer, "America/Los_Angeles")
    now = datetime.now(ZoneInfo("Asia/Tokyo"))
    typed = "..".join(f"{now + timedelta(minutes=minutes):%Y-%m-%dT%H:%M}" for minutes in (-10, 10))

    link = (await operator.get(f"/console/{page}?add=created:{typed}")).headers["location"]

    assert [listed((await user.get(link)).text) for user in (operator, viewer)] == [[job.id]] * 2
    assert listed((await operator.get(f"/console/{page}?q=created:{typed}")).text) == []


@pytest.mark.parametrize(
    "path", ["jobs?add=", "jobs?add=-", "delayed?add=", "waits?add=", "search?q=retry+", "jobs/suggestions?add="]
)
@pytest.mark.parametrize("name", ["created", "finished"])
async def test_every_search_field_writes_the_offset(operator, path, name):
    move_to(operator, "Asia/Tokyo")

    answer = await operator.get(f"/console/{path}{name}:>=2026-03-01+" + "state:" * ("suggestions" in path))

    assert f"{name}%3A%3E%3D2026-03-01T00%3A00%2B09%3A00" in answer.headers.get("location", answer.text)


async def test_an_existing_link_stays_utc_and_says_so(operator):
    move_to(operator, "Asia/Tokyo")

    page = await operator.text("/console/jobs?q=created:>=2026-03-01")
    narrowed = await operator.get("/console/jobs?q=created:>=2026-03-01&add=type:a")
    dialog = await operator.text("/console/operations/new?action=delete&q=created:>=2026-03-01")

    assert "created: >=2026-03-01 UTC" in page
    assert "created:(>=2026-03-01 UTC)" in dialog
    assert parse_qs(urlsplit(narrowed.headers["location"]).query)["q"] == ["created:>=2026-03-01T00:00Z type:a"]


@pytest.mark.parametrize("path", ["delayed?", "waits?", "jobs?add=state:odd&"])
async def test_the_text_of_a_link_stays_utc_in_a_search_field(operator, path):
    move_to(operator, "Asia/Tokyo")

    page = (await operator.get(f"/console/{path}q=created:>=2026-03-01")).text

    assert unescape(re.findall(r'name="add"\s+value="([^"]*)"', page)[0]).startswith("created:>=2026-03-01T00:00Z")


@pytest.mark.parametrize("value", ["25:00", "2026-02-30", "09:03..08:43", "..", ">"])
async def test_an_invalid_time_stays_in_the_field(operator, value):
    answer = await operator.get(f"/console/jobs?add=created:{value}")

    assert answer.status_code == 400
    assert "Check your search" in words(answer.text)
    assert f'value="created:{value}"' in unescape(answer.text)
