"""Edit and retry, for a job that waits for a retry and keeps failing meanwhile."""

import hashlib

import pytest

from leaseforge.core.transitions.actions.jobs import promote_job
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.retry_policy import Retry, revision_of
from leaseforge.model.validation import new_job
from tests.api.support import claim_next, settle
from tests.console.browsing import hidden_fields, words
from tests.console.job_detail.test_edit import PAYLOAD, edit, job_of, typed_in


async def fail(store, claimed, **details):
    await settle(store, claimed, Outcome.FAIL, error_kind="KeyError", delay_ms=60_000, **details)


async def run_again(store, job_id):
    await store.run(promote_job(job_id, action_id="timer"))
    return await claim_next(store, "mail")


@pytest.fixture
async def job_id(store, operator):
    job = new_job("send_email", PAYLOAD, queue="mail", key="acme", ordered=True, content_type="application/json")
    await store.run(enqueue_job(job))
    await fail(store, await claim_next(store, "mail"))
    return job.id


@pytest.fixture
async def review(operator, job_id):
    return (await edit(operator, job_id, lambda text: text.replace("ada@", "eve@"))).text


async def send(operator, job_id, review):
    path = f"/console/jobs/{job_id}/edit/run"
    return await operator.post(path, hidden_fields(review, path), payload=typed_in(review))


async def test_edit_outlasts_further_retries_keeps_secrets_and_is_done_once(operator, store, job_id, review):
    assert "Edit and retry…" in await operator.text(f"/console/jobs/{job_id}")
    assert "It keeps its place before the later jobs of its key." in words(review)
    assert not any(secret in review for secret in ("hunter2", hashlib.sha1(PAYLOAD).hexdigest()[:16]))
    await fail(store, await run_again(store, job_id))

    assert (await send(operator, job_id, review)).status_code == 303

    job = await job_of(store, job_id)
    assert (job.state, job.failures) == ("ready", 2)
    assert job.payload == b'{"to":"eve@example.org","amount":12.50,"user":{"password":"hunter2","name":"Ada"}}'
    assert (await send(operator, job_id, review)).status_code == 303
    assert "This was already done." in await operator.text(f"/console/jobs/{job_id}")
    assert (await job_of(store, job_id)).rev == job.rev


async def test_edit_of_a_job_that_runs_just_then_keeps_the_text(operator, store, job_id, review):
    claimed = await run_again(store, job_id)

    answer = await send(operator, job_id, review)

    assert (answer.status_code, "eve@" in typed_in(answer.text)) == (409, True)
    assert "The job is running" in words(answer.text)
    await fail(store, claimed)
    assert (await send(operator, job_id, review)).status_code == 303


@pytest.mark.parametrize(
    "details", [{"revision": revision_of(Retry(payload={"page": 2}))}, {"permanent": "told_so"}], ids=["newer", "dead"]
)
async def test_edit_of_a_job_that_has_changed_stores_nothing(operator, store, job_id, review, details):
    await fail(store, await run_again(store, job_id), **details)
    before = await job_of(store, job_id)

    answer = await send(operator, job_id, review)

    assert (answer.status_code, "eve@" in typed_in(answer.text)) == (409, True)
    assert "The job changed while you were editing" in words(answer.text)
    assert await job_of(store, job_id) == before


async def test_viewer_gets_no_editor(viewer, job_id):
    assert "Edit and retry" not in await viewer.text(f"/console/jobs/{job_id}")
    assert (await viewer.get(f"/console/jobs/{job_id}/edit")).status_code == 403
