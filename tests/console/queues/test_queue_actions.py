"""Pausing, resuming and purging a queue."""

from datetime import UTC, datetime, timedelta

import pytest

from leaseforge.core.queries.jobs import get_job
from leaseforge.core.queries.queues import get_queue
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge_auth.audit.search import Filter, search
from leaseforge_console.queues.action_routes import PurgeSelection
from tests.api.support import kill_job
from tests.console.browsing import Visitor, hidden_fields, words


async def enqueue(store: Store, queue: str = "mail", count: int = 1) -> list[str]:
    jobs = [new_job("send_email", {"to": "ada"}, queue=queue) for _ in range(count)]
    return [enqueued.id for enqueued in await store.run(enqueue_jobs(jobs))]


async def is_paused(store: Store, queue: str = "mail") -> bool:
    return (await store.run(get_queue(queue))).paused


async def ready(store: Store, queue: str = "mail") -> int:
    return (await store.run(get_queue(queue))).counts[JobState.READY]


async def test_pausing_leads_back_and_the_next_page_reports_it_once(operator: Visitor, store: Store) -> None:
    await enqueue(store)
    await operator.get("/console/queues")

    answer = await operator.confirm("/console/queues/mail/pause")

    assert (answer.status_code, answer.headers["location"]) == (303, "/console/queues")
    assert await is_paused(store)
    assert "Paused mail." in words((await operator.get("/console/queues")).text)
    assert "Paused mail." not in words((await operator.get("/console/queues")).text)


async def test_pausing_twice_is_fine_and_resuming_undoes_it(operator: Visitor, store: Store) -> None:
    await enqueue(store)
    await operator.get("/console/queues/mail")

    seen = await operator.seen("/console/queues/mail/pause")
    await operator.post("/console/queues/mail/pause", seen=seen)
    await operator.post("/console/queues/mail/pause", seen=seen)
    assert "mail was already paused." in words((await operator.get("/console/queues/mail")).text)
    await operator.confirm("/console/queues/mail/resume")

    assert not await is_paused(store)


async def test_a_purge_removes_what_was_shown_and_nothing_later(operator: Visitor, store: Store) -> None:
    await enqueue(store, count=12)
    page = (await operator.get("/console/queues/mail/purge")).text
    assert "12 waiting jobs" in words(page)
    fields = hidden_fields(page, "/console/queues/mail/purge")
    [late] = await enqueue(store)

    answer = await operator.post("/console/queues/mail/purge", fields)

    assert answer.headers["location"] == "/console/queues/mail"
    assert "Purged 12 waiting jobs" in words((await operator.get("/console/queues/mail")).text)
    assert await ready(store) == 1
    assert (await store.run(get_job(late))).state is JobState.READY
    await operator.post("/console/queues/mail/purge", fields)
    assert await ready(store) == 1


async def test_more_than_a_thousand_are_purged_only_with_the_queue_name(operator: Visitor, store: Store) -> None:
    await enqueue(store, count=1001)
    fields = hidden_fields((await operator.get("/console/queues/mail/purge")).text, "/console/queues/mail/purge")

    refused = await operator.post("/console/queues/mail/purge", fields, typed="no")

    assert refused.status_code == 422
    assert "Type the name of the queue." in words(refused.text)
    assert hidden_fields(refused.text, "/console/queues/mail/purge") == fields
    assert await ready(store) == 1001
    await operator.post("/console/queues/mail/purge", fields, typed="mail")
    assert await ready(store) == 0


@pytest.mark.parametrize(
    "fields",
    [
        {},
        {"sequence": "x", "as_of_ms": "1", "count": "1", "signature": "x"},
        {"sequence": "1", "as_of_ms": "1"},
        {"sequence": "-1", "as_of_ms": "-5", "count": "-1", "signature": "x"},
        {"sequence": "9" * 400, "as_of_ms": "9" * 400, "count": "1", "signature": "\u00fc"},
    ],
)
async def test_a_purge_with_broken_fields_changes_nothing(
    operator: Visitor, store: Store, fields: dict[str, str]
) -> None:
    await enqueue(store, count=3)
    await operator.get("/console/queues/mail/purge")

    answer = await operator.post("/console/queues/mail/purge", fields)

    assert answer.status_code in (400, 403)
    assert await ready(store) == 3


async def test_an_empty_queue_has_nothing_to_purge(operator: Visitor, store: Store) -> None:
    await kill_job(store, "mail")

    page = (await operator.get("/console/queues/mail/purge")).text

    assert "Nothing to purge" in words(page)
    assert "btn destroy" not in page


async def test_a_pause_is_asked_about_and_its_reason_kept(operator: Visitor, store: Store) -> None:
    await enqueue(store)
    asked = words((await operator.get("/console/queues/mail/pause")).text)
    assert "1 job is waiting" in asked
    assert "Reason" in asked

    answer = await operator.confirm("/console/queues/mail/pause", reason="the provider is down")

    assert answer.headers["location"] == "/console/queues/mail"
    assert "The queue is already paused." in words((await operator.get("/console/queues/mail/pause")).text)
    assert "1 waiting job can start again" in words((await operator.get("/console/queues/mail/resume")).text)
    await operator.confirm("/console/queues/mail/resume", reason="it is back")
    assert "The queue is not paused." in words((await operator.get("/console/queues/mail/resume")).text)
    found = await search(store, Filter(target="mail"), before=None, limit=9)
    assert [row.entry.reason for row in found.rows if row.entry] == ["it is back", "the provider is down"]


def test_signature_covers_the_numbers_the_queue_and_the_session() -> None:
    shown = PurgeSelection(1, 1, 1)
    forged = [PurgeSelection(*numbers).sign("mail", "key") for numbers in ((2, 1, 1), (1, 2, 1), (1, 1, 2))]

    assert shown.sign("mail", "key") not in [*forged, shown.sign("other", "key"), shown.sign("mail", "other")]


async def test_pause_takes_an_end_in_the_future(operator: Visitor, store: Store) -> None:
    await enqueue(store)
    path, until = "/console/queues/mail/pause", datetime.now(UTC).replace(second=0, microsecond=0) + timedelta(days=2)
    await operator.get(path)

    for invalid in ("soon", "2020-01-01T06:00", "0001-01-01T00:00", "9999-12-31T23:59"):
        refused = await operator.confirm(path, until=invalid, reason="deploy")
        assert (refused.status_code, await is_paused(store)) == (422, False)
        assert 'value="deploy"' in refused.text
    await operator.confirm(path, until=f"{until:%Y-%m-%dT%H:%M}")

    info = await store.run(get_queue("mail"))
    assert info.paused_until == until
    assert f", until {until.day} " in await operator.text("/console/queues")
