"""An operator pauses one key, and the pages explain it."""

import re
from urllib.parse import quote

import pytest
from msgspec import structs

from leaseforge.core.queries.queues import get_queue
from leaseforge.core.transitions.actions.queues import configure_queue, pause_queue
from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.features.statistics.history import sample_waiting_call
from leaseforge.features.workers.registration import register_worker
from leaseforge.model.validation import new_job
from tests.api.support import worker_report
from tests.console.browsing import hidden_fields, words

PAGE = "/console/queues/mail"
KEY = "a&b <c>"


@pytest.fixture
async def job_id(store):
    jobs = await store.run(enqueue_jobs([new_job("echo", queue="mail", key=KEY) for _ in range(20)]))
    return jobs[-1].id


async def pauses(store):
    info = await store.run(get_queue("mail"))
    return info.paused, [paused.key for paused in info.paused_keys]


async def test_queue_page_offers_to_pause_the_key_that_fills_it(operator, viewer, store, job_id):
    assert f"100% of the waiting jobs have the key {KEY}. Pause {KEY}…" in await operator.text(PAGE)
    assert "Pause" not in await viewer.text(PAGE)

    dialog = await operator.get(f"{PAGE}/pause?key={quote(KEY)}")
    await operator.post(f"{PAGE}/pause", hidden_fields(dialog.text, f"{PAGE}/pause"))

    assert await pauses(store) == (False, [KEY])


@pytest.mark.parametrize(("typed", "status", "keys"), [(" acme ", 303, ["acme"]), (" ", 422, [])])
async def test_typed_key_is_trimmed_and_an_empty_one_does_not_pause_the_queue(
    operator, store, job_id, typed, status, keys
):
    dialog = await operator.get(f"{PAGE}/pause?key=")

    answer = await operator.post(f"{PAGE}/pause", hidden_fields(dialog.text, f"{PAGE}/pause") | {"key": typed})

    assert (answer.status_code, await pauses(store)) == (status, (False, keys))


async def test_list_does_not_call_the_queue_of_a_paused_key_paused(operator, store, job_id):
    await store.run(pause_queue("mail", key=KEY))

    assert 'data-label="Empty in">key paused<' in (await operator.get("/console/queues")).text


async def test_pages_explain_a_paused_key_and_miss_no_worker(operator, store, job_id):
    await store.run(pause_queue("mail", key=KEY, user="ada", reason="Legal <hold>"))

    overview, queue = await operator.text("/console"), await operator.text(PAGE)

    note = r"Paused by ada [\w ]+, with no end time\. Reason: Legal <hold>"
    assert re.search(f"{KEY} is paused in mail {note} 20 jobs held Resume…", overview)
    assert (overview.count(KEY), bool(re.search(note, queue))) == (1, True)
    assert f"Paused key {KEY} holds back 20 jobs" in queue
    assert "Waiting 20 Running 0" in queue
    assert "No worker runs" not in overview + queue + await operator.text("/console/workers")
    assert f"The key {KEY} is paused by ada. Reason: Legal <hold>." in await operator.text(f"/console/jobs/{job_id}")

    dialog = f"{PAGE}/resume?key={quote(KEY)}"
    assert re.search(f"20 held jobs can start again. {note}", await operator.text(dialog))
    await operator.submit(dialog)
    assert await pauses(store) == (False, [])
    assert "The key is not paused." in await operator.text(dialog)


@pytest.mark.parametrize(
    ("typed", "message"),
    [
        (KEY.upper(), f"No waiting job has this key. Did you mean {KEY}?"),
        ("x", "Check its spelling."),
        (KEY, "Running jobs continue."),
    ],
)
async def test_key_without_jobs_gets_a_notice(operator, job_id, typed, message):
    page = await operator.submit(f"{PAGE}/pause?key=", key=typed)

    assert message in words(page.text)


async def test_reason_of_a_paused_queue_is_on_all_its_pages_and_in_the_question(operator, viewer, job_id):
    await operator.submit(f"{PAGE}/pause", reason="Provider <down>")

    texts = [await viewer.text(path) for path in ("/console", "/console/queues", PAGE)]
    dialog = await operator.text(f"{PAGE}/resume")

    for text in (*texts, dialog):
        assert len(re.findall(r"Paused by operator [\w ]+, with no end time\. Reason: Provider <down>", text)) == 1
    assert "20 waiting jobs can start again." in dialog
    assert "No worker runs" not in await viewer.text("/console/workers")


async def test_pages_explain_the_rate_of_a_key(viewer, store, job_id):
    await store.run(register_worker(structs.replace(worker_report("w1"), queues=("mail",))))
    await store.run(configure_queue("mail", {"key_rate": 0.01}))
    await store.run(exchange_call("mail", run_id="worker", number=1, lease_ms=60_000, want=4))

    text = await viewer.text(PAGE)

    assert "Limits per key hold back 19 jobs: each key may start 0.01/s" in text
    assert "Rate per key 0.01/s reached" in text
    assert f"The key {KEY} may start 0.01/s." in await viewer.text(f"/console/jobs/{job_id}")


async def test_held_jobs_count_as_waiting_and_not_as_delayed(viewer, store, job_id):
    await store.run(enqueue_jobs([new_job("echo", queue="mail", delay_ms=3_600_000) for _ in range(3)]))
    await store.run(pause_queue("mail", key=KEY))

    queue, delayed = await viewer.text(PAGE), await viewer.text("/console/delayed")

    assert re.findall(r"(?:Delayed|Scheduled) \d+", queue) == ["Delayed 3", "Scheduled 3"]
    assert "All delayed 3 Scheduled 3 Retrying 0 Held 20" in delayed
    assert await store.run(sample_waiting_call("mail")) == 20


async def test_retention_does_not_break_between_number_and_unit(viewer, job_id):
    assert '<span class="nowrap">for 1 d</span>' in (await viewer.get(PAGE)).text
