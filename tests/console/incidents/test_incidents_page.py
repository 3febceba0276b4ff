"""The list of incidents, and the actions on the overview."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest
from litestar import Litestar

from leaseforge import Schedule
from leaseforge.features.schedules.actions import save_schedule
from leaseforge.model.keys import queue_key
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge_control.incidents.model import Incident
from leaseforge_control.incidents.rules import SEE_WORKERS
from leaseforge_control.incidents.store import list_open, sync_incidents
from tests.api.support import evaluate_incidents, kill_job
from tests.console.browsing import Visitor, live_regions, words
from tests.control.incidents.attempts import DOWN, age_last_errors, run_jobs
from tests.support.raw_client import raw_client


async def open_incident(store: Store) -> str:
    await kill_job(store, "billing")
    await evaluate_incidents(store)
    [record] = [record for record in await store.run(list_open()) if record.incident.queue]
    return f"/console/incidents/{record.id}"


async def test_muted_incident_leaves_overview_and_bell_but_stays_listed(operator: Visitor, store: Store) -> None:
    listed = await operator.submit(f"{await open_incident(store)}/mute", length="doubled")

    regions = live_regions((await operator.get("/console")).text)
    assert "Muted until the count reaches 11" in listed.text
    assert "echo failed" not in regions["incidents"] + regions["bell"]
    assert "1 muted" in regions["incidents"]


async def test_stored_incident_of_a_kind_that_no_longer_opens_is_listed(viewer: Visitor, store: Store) -> None:
    title = "Workers of version 1.0.0 ignore the costs in mail"
    stored = Incident("options_ignored", title, "Upgrade them.", SEE_WORKERS, queue="mail", subject="workers")
    await store.run(sync_incidents([stored], datetime.now(UTC)))

    assert title in await viewer.text("/console/incidents")
    assert stored.job_type == ""


async def test_stale_page_learns_that_the_incident_got_worse(operator: Visitor, store: Store) -> None:
    warning = Incident("no_worker", "No worker runs mail", "", SEE_WORKERS, queue="mail", count=3)
    [opened] = await store.run(sync_incidents([warning], datetime.now(UTC)))
    await operator.get("/console/incidents")
    [worse] = await store.run(sync_incidents([replace(warning, is_critical=True)], datetime.now(UTC)))
    path, reason = f"/console/incidents/{opened.id}", "got worse in the meantime. It has turned critical."

    refusal = await operator.get((await operator.post(f"{path}/acknowledge", {})).headers["location"])
    question = await operator.post(f"{path}/mute", {"length": "day"})

    assert f"{reason} Nothing was changed." in words(refusal.text)
    assert f"{reason} Confirm again to mute it." in words(question.text)
    assert f"/incidents/{worse.id}/mute" in question.text
    assert await store.run(list_open()) == [worse]


async def test_recovering_incident_shows_no_advice_and_no_count(viewer: Visitor, store: Store) -> None:
    incident = Incident("no_worker", "No worker runs mail", "Start a worker.", SEE_WORKERS, count=3, unit="waiting")
    for found in ([incident], []):
        await store.run(sync_incidents(found, datetime.now(UTC)))

    page = await viewer.text("/console/incidents")

    assert "No worker runs mail Recovering" in page
    assert "3 waiting" not in page


async def test_unknown_assignee_keeps_the_dialog_open(operator: Visitor, store: Store) -> None:
    answer = await operator.submit(f"{await open_incident(store)}/assign", assignee="who")

    assert answer.status_code == 422
    assert "No user has this name." in answer.text


async def test_closed_incident_is_in_the_history(viewer: Visitor, store: Store) -> None:
    await open_incident(store)
    for after_s in (3600, 3901):
        await evaluate_incidents(store, after_s=after_s)

    assert "echo failed" in live_regions((await viewer.get("/console/incidents?state=closed")).text)["incidents"]


async def test_late_schedule_does_not_offer_a_second_run(
    operator: Visitor, store: Store, redis_url: str, app: Litestar
) -> None:
    await store.run(save_schedule("digest/acme", new_job("echo"), Schedule("0 3 * * *")))
    with raw_client(redis_url) as raw:
        raw.zadd(queue_key("default", "schedules"), {"digest/acme": 1000})
    app.state.live.refresh()

    page = await operator.text("/console")

    assert ("Open schedule" in page, "Run now" in page) == (True, False)


async def test_critical_incident_is_listed_above_a_newer_warning(viewer, store):
    critical = Incident("no_worker", "Old and critical", "", SEE_WORKERS, is_critical=True)
    await store.run(sync_incidents([critical], datetime.now(UTC) - timedelta(minutes=1)))
    await store.run(
        sync_incidents([critical, Incident("job_stuck", "New warning", "", SEE_WORKERS)], datetime.now(UTC))
    )

    text = await viewer.text("/console/incidents")

    assert text.index("Old and critical") < text.index("New warning")


@pytest.mark.parametrize("path", ["/", "/incidents", "/queues/pay"])
async def test_every_page_of_a_failing_type_has_its_error_its_count_and_see_jobs(operator, viewer, store, app, path):
    await run_jobs(store, 30, **DOWN)
    await evaluate_incidents(store)
    app.state.live.refresh()

    page = await operator.text(f"/console{path}")

    count = "Retrying 30" if path == "/queues/pay" else "30 jobs wait to retry"
    for text in ("charge is failing", "ConnectionError: no route to the provider", count, "See jobs"):
        assert text in page
    assert "No waiting jobs" not in page
    assert "Pause queue" not in await viewer.text(f"/console{path}")
    queues = (await viewer.get("/console/queues")).text
    assert "charge is failing" in queues
    assert 'data-label="Retrying">30<' in queues


@pytest.mark.parametrize("path", ["/", "/incidents"])
async def test_pause_is_only_in_the_menu_and_only_until_the_queue_is_paused(operator, store, app, path):
    await run_jobs(store, 30, **DOWN)
    await evaluate_incidents(store)
    app.state.live.refresh()

    row = (await operator.get(f"/console{path}")).text.rpartition("30 of its 30 attempts")[2]
    await operator.submit("/console/queues/pay/pause")
    await evaluate_incidents(store)

    buttons, _, menu = row.partition('<details class="menu">')
    assert (words(buttons).endswith("See jobs"), "Pause" in buttons) == (True, False)
    assert "Run now… Pause queue…" in words(menu)
    assert "Pause queue" not in await operator.text(f"/console{path}")


async def test_dead_jobs_show_their_most_frequent_and_their_latest_error(viewer, store, redis_url, app):
    await run_jobs(store, 3, **DOWN, max_attempts=1)
    with raw_client(redis_url) as raw:
        age_last_errors(raw)
    await run_jobs(store, 1, **DOWN | {"error_kind": "KeyError", "error_message": "account"}, max_attempts=1)
    app.state.live.refresh()

    assert "Mostly ConnectionError: no route to the provider Latest: KeyError: account" in await viewer.text("/console")


async def test_the_list_of_queues_counts_the_other_failing_types(viewer, store, app):
    for job_type in ("charge", "refund", "payout"):
        await run_jobs(store, 30, **DOWN, type=job_type)
    await evaluate_incidents(store)
    app.state.live.refresh()

    assert "is failing 2 more incidents" in await viewer.text("/console/queues")


async def test_incidents_offers_the_retry_of_dead_jobs(operator, store):
    await run_jobs(store, 3, **DOWN, max_attempts=1)
    await evaluate_incidents(store)

    assert "Retry…" in await operator.text("/console/incidents")


async def test_a_known_type_leaves_the_overview_and_its_queue_runs_normally(operator, store):
    await run_jobs(store, 30, **DOWN)
    await evaluate_incidents(store)
    [record] = [each for each in await store.run(list_open()) if each.incident.queue]
    assert "Mark as known" in await operator.text("/console/incidents")

    await operator.post(f"/console/incidents/{record.id}/mute", length="known")

    assert "is failing" not in await operator.text("/console/") + await operator.text("/console/queues")


async def test_sentences_about_the_handling_stay_apart(operator: Visitor, store: Store) -> None:
    path = await open_incident(store)
    await operator.submit(f"{path}/assign", assignee="operator")

    listed = await operator.submit(f"{path}/mute", length="doubled")

    assert "Assigned to operator. Muted until" in words(listed.text)
