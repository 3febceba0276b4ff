"""An action on one ticked job is that job's own action."""

import pytest

from leaseforge.client.operations import Operations
from leaseforge.core.queries.jobs import get_job
from leaseforge.core.transitions.actions.jobs import cancel_job, delete_job, reprioritise_job, requeue_job
from leaseforge.core.transitions.actions.queues import configure_queue
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.bulk.actions import list_operations
from leaseforge.model.validation import new_job
from leaseforge_console.bulk import routes
from tests.api.support import claim_job, claim_next, kill_job, settle
from tests.console.browsing import hidden_fields, words
from tests.console.bulk.test_operations_pages import open_operations
from tests.support.bulk_rounds import TOMORROW
from tests.support.live_queue import LiveQueue
from tests.support.steps import finish_part


@pytest.fixture(autouse=True)
def _allow_a_slow_machine(monkeypatch):
    monkeypatch.setattr(routes, "COUNT_WAIT_S", 60)


async def add_job(store, state):
    if state == "dead":
        return await kill_job(store, "mail")
    if state == "running":
        return (await claim_job(store, "mail")).id
    job = await store.run(enqueue_job(new_job("echo", queue="mail", delay_ms=600_000)))
    if state != "scheduled":
        await store.run(cancel_job(job.id, action_id="test") if state == "cancelled" else delete_job(job.id))
    return job.id


async def tick_and_confirm(visitor, page, action, job_id, **typed):
    """Returns the text of the dialog, and the answer to it."""
    await visitor.get(page)
    path = (await visitor.post("/console/operations", action=action, id=job_id, htmx=True)).headers["location"]
    dialog = (await visitor.get(path, htmx=True)).text
    return words(dialog), await visitor.post(path, hidden_fields(dialog, path) | typed, htmx=True)


@pytest.mark.parametrize(
    ("page", "state", "action", "typed", "toast", "after"),
    [
        ("jobs?q=queue:mail", "dead", "retry", {}, "Job retried.", {"state": "ready"}),
        ("jobs", "cancelled", "requeue", {}, "The job will run again.", {"state": "ready"}),
        ("jobs", "dead", "delete", {}, "Deleted job", {"state": "deleted"}),
        ("jobs", "deleted", "restore", {}, "Job restored.", {"state": "scheduled"}),
        ("jobs", "deleted", "erase", {}, "It cannot be restored.", {}),
        ("leases", "running", "restart", {}, "Job restarted.", {"state": "ready"}),
        ("delayed", "scheduled", "promote", {}, "The job is due now.", {"state": "ready"}),
        ("delayed", "scheduled", "cancel", {}, "Job cancelled.", {"state": "cancelled"}),
        ("delayed", "scheduled", "reprioritise", {"priority": " 7"}, "Priority changed to 7.", {"priority": 7}),
        ("delayed", "scheduled", "move", {"to_queue": "slow"}, "Job moved to slow.", {"queue": "slow"}),
        (
            "delayed",
            "scheduled",
            "reschedule",
            {"at": f"{TOMORROW:%Y-%m-%dT%H:%M}"},
            "Job rescheduled to",
            {"due_at": TOMORROW.replace(second=0, microsecond=0)},
        ),
    ],
)
async def test_it_stays_on_the_list_and_shows_a_toast(operator, store, *, page, state, action, typed, toast, after):
    await store.run(enqueue_job(new_job("other", queue="slow")))
    job_id = await add_job(store, state)

    dialog, answer = await tick_and_confirm(operator, f"/console/{page}", action, job_id, **typed)

    assert "this" in dialog
    assert "All queues" not in dialog
    assert answer.headers["location"] == f"/console/{page}"
    assert toast in await operator.text(answer.headers["location"])
    for name, value in after.items():
        assert getattr(await store.run(get_job(job_id, with_deleted=True)), name) == value
    assert (await store.run(list_operations())).total == (action == "move")


@pytest.mark.parametrize(
    ("action", "field", "value", "error"),
    [
        ("move", "to_queue", "none", "This queue does not exist."),
        ("move", "to_queue", "not valid", "Must"),
        ("reprioritise", "priority", "high", "Enter a whole number."),
        ("reprioritise", "priority", "9" * 12, "Must be"),
        ("reschedule", "at", "soon", "Must be a date and time"),
    ],
)
async def test_an_invalid_value_stays_in_the_dialog_with_the_reason(operator, store, *, action, field, value, error):
    job_id = await add_job(store, "scheduled")

    _, answer = await tick_and_confirm(operator, "/console/jobs", action, job_id, **{field: value, "reason": "why"})

    assert answer.status_code == 422
    assert error in words(answer.text)
    assert f'value="{value}"' in answer.text
    assert 'value="why"' in answer.text


@pytest.mark.parametrize(("action", "typed"), [("move", {"to_queue": "slow"}), ("reprioritise", {"priority": "1"})])
async def test_a_job_that_no_longer_waits_stays_as_it_is(operator, store, action, typed):
    await store.run(enqueue_job(new_job("other", queue="slow")))
    job_id = await add_job(store, "dead")
    before = await store.run(get_job(job_id))

    dialog = await operator.text(f"/console/jobs/{job_id}/{action}")
    answer = await operator.post(f"/console/jobs/{job_id}/{action}", typed)
    page = await operator.get(answer.headers["location"]) if answer.is_redirect else answer

    assert "The job's state is now dead." in dialog
    assert "Nothing was changed." in words(page.text)
    assert await store.run(get_job(job_id)) == before


async def test_a_time_in_the_past_is_refused(operator, store):
    job_id = await add_job(store, "scheduled")

    _, answer = await tick_and_confirm(operator, "/console/delayed", "reschedule", job_id, at="2020-01-05T10:00")

    assert (answer.status_code, "Must be in the future" in answer.text) == (422, True)


async def test_a_move_with_too_many_open_operations_says_so(operator, store):
    await store.run(enqueue_job(new_job("other", queue="slow")))
    job_id = await add_job(store, "scheduled")
    await open_operations(store, 5)

    _, answer = await tick_and_confirm(operator, "/console/jobs", "move", job_id, to_queue="slow")

    assert "You have 5 open operations." in await operator.text(answer.headers["hx-redirect"])


async def test_dead_job_is_moved_and_retried_from_its_page(operator, store):
    await store.run(enqueue_job(new_job("other", queue="slow")))
    job_id = await add_job(store, "dead")
    path = f"/console/jobs/{job_id}/move?state=dead"

    assert path in (await operator.get(f"/console/jobs/{job_id}")).text
    dialog = (await operator.get(path)).text
    assert f'action="{path}"' in dialog
    await operator.post(path, hidden_fields(dialog, path) | {"to_queue": "slow"})

    job = await store.run(get_job(job_id))
    assert (job.queue, job.state) == ("slow", "ready")


async def test_job_that_is_cancelled_after_its_attempt_says_so_and_cannot_restart(operator, store):
    job_id = await add_job(store, "running")
    await store.run(Operations().cancel(job_id, interrupt=False))

    page = await operator.text(f"/console/jobs/{job_id}")

    assert ("will not run again" in page, "Cancel…" in page, "Restart job" in page) == (True, True, False)
    assert "Cancellation requested" in await operator.text("/console/jobs")
    assert "already requested" in await operator.text(f"/console/jobs/{job_id}/restart")


async def open_dialog(visitor, job_id, verb):
    path = f"/console/jobs/{job_id}/{verb}"
    return path, hidden_fields((await visitor.get(path)).text, path)


async def test_dialog_does_not_repeat_a_job_that_someone_else_has_retried_to_its_end(operator, store):
    job_id = await add_job(store, "cancelled")
    dialog = await open_dialog(operator, job_id, "requeue")
    await store.run(requeue_job(job_id, action_id="other"))
    await settle(store, await claim_next(store, "mail"), Outcome.COMPLETE)

    answer = await operator.post(*dialog)

    assert (answer.status_code, (await store.run(get_job(job_id))).state) == (409, "completed")
    assert "The job changed in the meantime." in words(answer.text)


@pytest.mark.parametrize("verb", ["cancel", "delete", "promote", "reprioritise", "reschedule", "move"])
@pytest.mark.parametrize(("change", "status"), [("other action", 409), ("progress", 303)])
async def test_dialog_refuses_after_another_action_but_not_after_progress(
    operator, store, redis_url, verb, change, status
):
    await store.run(configure_queue("other", {"max_running": 1}))
    job = await claim_job(store, "mail")
    await settle(store, job, Outcome.SNOOZE, delay_ms=60_000)
    path, fields = await open_dialog(operator, job.id, verb)
    if change == "other action":
        await store.run(reprioritise_job(job.id, 3, action_id="other"))
    else:
        with LiveQueue(redis_url, "mail") as queue:
            queue.make_due(job.id)
            queue.sweep()
            finish_part(queue, queue.claim_one(), delay_ms=60_000)

    answer = await operator.post(path, fields, priority="7", at=f"{TOMORROW:%Y-%m-%dT%H:%M}", to_queue="other")

    assert answer.status_code == status


async def test_dialog_that_is_sent_twice_is_no_conflict(operator, store):
    dialog = await open_dialog(operator, await add_job(store, "cancelled"), "requeue")

    assert [(await operator.post(*dialog)).status_code for _ in range(2)] == [303, 303]
