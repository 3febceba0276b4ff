"""Further requests for a debounced job do not stop Run now. Other actions keep their guard."""

import pytest

from leaseforge.core.queries.jobs import get_job
from leaseforge.core.transitions.actions.jobs import reschedule_job
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.model.validation import new_job
from tests.console.browsing import hidden_fields


async def request_job(store):
    return (await store.run(enqueue_job(new_job("reindex", unique_key="shop", debounce_ms=600_000)))).id


@pytest.mark.parametrize(
    ("page", "verb", "is_rescheduled", "result"),
    [
        ("", "promote", False, (303, "ready")),
        ("/promote", "promote", False, (303, "ready")),
        ("", "promote", True, (409, "scheduled")),
        ("/promote", "promote", True, (409, "scheduled")),
        ("/cancel", "cancel", False, (409, "scheduled")),
        ("/delete", "delete", False, (409, "scheduled")),
    ],
)
async def test_a_form_that_is_older_than_the_last_request(admin, store, *, page, verb, is_rescheduled, result):
    job_id = await request_job(store)
    path = f"/console/jobs/{job_id}"
    form = hidden_fields((await admin.get(path + page)).text, f"{path}/{verb}")
    assert await request_job(store) == job_id
    if is_rescheduled:
        await store.run(reschedule_job(job_id, delay=3600, action_id="colleague"))

    answer = await admin.post(f"{path}/{verb}", form)

    assert (answer.status_code, (await store.run(get_job(job_id))).state) == result


async def test_a_current_form_cancels_a_debounced_job(admin, store):
    assert "Job cancelled." in (await admin.submit(f"/console/jobs/{await request_job(store)}/cancel")).text
