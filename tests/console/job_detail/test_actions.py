"""Actions on one job."""

import re
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from leaseforge.core.queries.jobs import get_job
from leaseforge.core.transitions.actions.jobs import cancel_job, delete_job, retry_job
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.bulk.actions import list_operations
from leaseforge.features.search.find import find_jobs
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.audit.search import Filter, search
from tests.api.support import claim_job, claim_next, kill_job, settle
from tests.console.browsing import Visitor, hidden_fields, words
from tests.support import eventually
from tests.support.live_queue import LiveQueue


async def ready(store: Store) -> str:
    job = new_job("echo", {"a": 1}, queue="mail")
    await store.run(enqueue_job(job))
    return job.id


async def scheduled(store: Store) -> str:
    job = new_job("echo", {"a": 1}, queue="mail", delay_ms=3_600_000)
    await store.run(enqueue_job(job))
    return job.id


async def running(store: Store) -> str:
    return (await claim_job(store, "mail")).id


async def completed(store: Store) -> str:
    claimed = await claim_job(store, "mail")
    await settle(store, claimed, Outcome.COMPLETE, result=b'"done"')
    return claimed.id


async def cancelled(store: Store) -> str:
    job_id = await ready(store)
    await store.run(cancel_job(job_id, action_id="before"))
    return job_id


async def dead(store: Store) -> str:
    return await kill_job(store, "mail")


Make = Callable[[Store], Awaitable[str]]
# How it is made, what its page offers, and what becomes of it.
OFFERED: list[tuple[Make, str, JobState | None]] = [
    (dead, "retry", JobState.READY),
    (completed, "requeue", JobState.READY),
    (cancelled, "requeue", JobState.READY),
    (ready, "cancel", JobState.CANCELLED),
    (scheduled, "cancel", JobState.CANCELLED),
    (running, "cancel", JobState.RUNNING),
    (scheduled, "promote", JobState.READY),
    (dead, "delete", None),
    (ready, "delete", None),
    (completed, "delete", None),
]


async def state_of(store: Store, job_id: str) -> JobState:
    return (await store.run(get_job(job_id))).state


async def offered(visitor: Visitor, job_id: str, verb: str) -> dict[str, str]:
    """The fields of the form of an action: on the page itself, or on the confirmation it links to."""
    page = (await visitor.get(f"/console/jobs/{job_id}")).text
    path = f"/console/jobs/{job_id}/{verb}"
    if f'action="{path}"' not in page:
        assert f'href="{path}"' in page
        page = (await visitor.get(path)).text
    return hidden_fields(page, path)


@pytest.mark.parametrize(("make", "verb", "becomes"), OFFERED)
async def test_an_action_sent_twice_is_done_once_with_its_reason(
    operator: Visitor, store: Store, make: Make, verb: str, becomes: JobState | None
) -> None:
    job_id = await make(store)
    fields = await offered(operator, job_id, verb)

    first = await operator.post(f"/console/jobs/{job_id}/{verb}", fields, reason="ticket 17")
    rev = (await store.run(get_job(job_id))).rev if becomes else 0
    again = await operator.post(f"/console/jobs/{job_id}/{verb}", fields, reason="ticket 17")

    assert (first.status_code, again.status_code) == (303, 303)
    message = words((await operator.get(again.headers["location"])).text)
    assert "already" in message
    if becomes:
        job = await store.run(get_job(job_id))
        assert (job.state, job.rev) == (becomes, rev)
    rows = (await search(store, Filter(target=job_id), before=None, limit=9)).rows
    assert [(row.entry.action, row.entry.reason) for row in rows if row.entry] == [(f"job.{verb}", "ticket 17")] * 2


@pytest.mark.parametrize(("make", "verb"), [*(case[:2] for case in OFFERED), (running, "restart")])
async def test_a_form_without_a_mark_changes_nothing(operator, store, make, verb):
    job_id = await make(store)
    before = await store.run(get_job(job_id))

    answer = await operator.post(f"/console/jobs/{job_id}/{verb}", await offered(operator, job_id, verb), mark="")

    assert answer.status_code == 409
    assert await store.run(get_job(job_id)) == before


async def test_toast_links_to_a_job_that_has_left_the_list(operator, store):
    job_id = await scheduled(store)
    await operator.get("/console/jobs?q=state:scheduled")

    answer = await operator.act(f"/console/jobs/{job_id}/promote")

    assert answer.headers["location"] == "/console/jobs?q=state:scheduled"
    assert f'/console/jobs/{job_id}">Open job' in (await operator.get(answer.headers["location"])).text


async def test_a_search_keeps_the_row_of_its_last_match_after_an_action(operator, store):
    job_id = (await store.run(enqueue_job(new_job("echo", delay_ms=60_000, tags=["urgent"])))).id
    await operator.get("/console/jobs?q=state:scheduled+tag:urgent")

    answer = await operator.act(f"/console/jobs/{job_id}/promote")
    after, reloaded = [(await operator.get(answer.headers["location"])).text for _ in range(2)]

    assert f'<tr id="job-{job_id}" data-version="ready' in after
    assert "This job no longer matches the search." in after
    assert job_id not in reloaded


async def test_a_running_job_is_asked_to_stop_and_says_so(operator: Visitor, store: Store) -> None:
    claimed = await claim_job(store, "mail")
    asks = words((await operator.get(f"/console/jobs/{claimed.id}/cancel")).text)

    fields = await offered(operator, claimed.id, "cancel")
    await operator.post(f"/console/jobs/{claimed.id}/cancel", fields)
    page = words((await operator.get(f"/console/jobs/{claimed.id}")).text)
    twice = words((await operator.get(f"/console/jobs/{claimed.id}/cancel")).text)

    assert "Its worker asks the task to stop" in asks
    assert "Work already done is not undone." in asks
    assert "The code runs until the task stops." in page
    assert "Cancel…" not in page
    assert "already requested" in twice


CONFLICTS: list[tuple[Make, str]] = [
    (completed, "cancel"),
    (dead, "cancel"),
    (running, "retry"),
    (running, "requeue"),
    (completed, "promote"),
    (running, "delete"),
]


@pytest.mark.parametrize("htmx", [False, True])
@pytest.mark.parametrize(("make", "verb"), CONFLICTS)
async def test_a_job_that_has_changed_refuses_the_action_and_shows_its_state(
    operator: Visitor, store: Store, make: Make, verb: str, htmx: bool
) -> None:
    job_id = await make(store)
    await operator.get(f"/console/jobs/{job_id}")
    before = await store.run(get_job(job_id))

    answer = await operator.post(f"/console/jobs/{job_id}/{verb}", htmx=htmx, operation="rev-1", state="ready")

    assert answer.status_code == 409
    assert "Nothing was changed" in words(answer.text)
    assert {"completed": "now completed", "dead": "now dead", "running": "now running"}[before.state] in words(
        answer.text
    )
    assert await store.run(get_job(job_id)) == before
    [row] = (await search(store, Filter(target=job_id), before=None, limit=9)).rows
    assert row.entry is not None
    assert row.entry.result == "refused"


async def test_a_job_that_was_to_be_cancelled_before_it_runs_is_not_stopped_while_it_runs(
    operator: Visitor, store: Store
) -> None:
    job_id = await ready(store)
    fields = await offered(operator, job_id, "cancel")
    await claim_next(store, "mail")

    answer = await operator.post(f"/console/jobs/{job_id}/cancel", fields)

    assert answer.status_code == 409
    assert not (await store.run(get_job(job_id))).cancel_requested
    assert "now running" in words(answer.text)


async def test_a_job_that_was_dead_when_it_was_shown_is_not_deleted_after_a_user_put_it_back(
    operator: Visitor, store: Store
) -> None:
    job_id = await dead(store)
    fields = await offered(operator, job_id, "delete")
    await store.run(retry_job(job_id, action_id="somebody else"))

    answer = await operator.post(f"/console/jobs/{job_id}/delete", fields)

    assert answer.status_code == 409
    assert "now waiting" in words(answer.text)
    assert await state_of(store, job_id) is JobState.READY


@pytest.mark.parametrize("make", [ready, scheduled, running, completed, cancelled, dead])
async def test_a_viewer_finds_no_button_and_is_refused_all_the_same(
    visit: Callable[[Role], Any], store: Store, make: Make
) -> None:
    job_id = await make(store)
    viewer = await visit(Role.VIEWER)
    page = words((await viewer.get(f"/console/jobs/{job_id}")).text)
    before = await store.run(get_job(job_id))

    for word in ("Retry", "Run now", "Cancel…", "Delete…", "Duplicate"):
        assert word not in page.replace("Retry delay", "")
    for verb in ("retry", "promote", "requeue", "cancel", "delete"):
        answer = await viewer.post(f"/console/jobs/{job_id}/{verb}", operation="rev-1", state=before.state.value)
        assert answer.status_code == 403
    for verb in ("requeue", "cancel", "delete"):
        assert (await viewer.get(f"/console/jobs/{job_id}/{verb}")).status_code == 403
    assert await store.run(get_job(job_id)) == before


@pytest.mark.parametrize(("verb", "status"), [("restore", 200), ("delete", 404)])
async def test_a_deleted_job_is_listed_until_it_is_restored_or_erased(
    operator: Visitor, store: Store, verb: str, status: int
) -> None:
    job_id = await dead(store)
    path, tab = f"/console/jobs/{job_id}", "/console/jobs?q=state:deleted"
    await operator.post(f"{path}/delete", await offered(operator, job_id, "delete"))
    assert f'{path}/restore">Undo' in (await operator.get("/console/queues")).text
    assert "Deleted by" in words((await operator.get(path)).text)
    assert job_id in (await operator.get(tab)).text

    await operator.post(f"{path}/{verb}", await offered(operator, job_id, verb))

    assert (await operator.get(path)).status_code == status
    assert path not in (await operator.get(tab)).text


async def test_undo_of_a_purge_selects_only_its_jobs(operator: Visitor, store: Store) -> None:
    await store.run(delete_job(await ready(store)))
    await ready(store)
    purge = "/console/queues/mail/purge"
    await operator.post(purge, hidden_fields((await operator.get(purge)).text, purge))

    await operator.submit("/console/queues", "/console/operations")

    [operation] = (await store.run(list_operations(with_drafts=True))).items
    assert len((await store.run(find_jobs(operation.order.query))).items) == 1

    async def read_dialog() -> str:
        text = await operator.text(f"/console/operations/{operation.id}/run")
        return text if "Restore 1 deleted job?" in text else ""

    dialog = await eventually(read_dialog)
    assert "Queue mail Jobs Only those of one deletion" in dialog
    assert "operation:" not in dialog


async def test_crash_of_an_isolated_task_is_not_blamed_on_its_worker(operator: Visitor, redis_url: str) -> None:
    with LiveQueue(redis_url) as queue:
        job_id = queue.add()
        while queue.state(job_id) is not JobState.DEAD:
            queue.make_due(job_id)
            queue.sweep()
            queue.settle(queue.claim_one(), Outcome.CRASH)

    for path in ("/", "/failed", f"/jobs/{job_id}"):
        assert re.search(r"(?i)crashe[sd] its process", await operator.text(f"/console{path}"))
    dialog = await operator.text(f"/console/jobs/{job_id}/retry")
    assert "This job crashed its process 4 times" in dialog
    assert "Unless its task is isolated, that kills the worker and interrupts its other jobs." in dialog


async def test_attempts_keep_their_numbers_after_manual_retries(operator, store):
    job_id = await kill_job(store)
    for _ in range(2):
        await operator.submit(f"/console/jobs/{job_id}/retry")
        await settle(store, await claim_next(store, "default"), Outcome.FAIL, error_kind="OSError", max_attempts=1)

    text = await operator.text(f"/console/jobs/{job_id}")

    assert (text.count("Attempt 1 of 1 failed"), text.count("Retried manually")) == (3, 2)
