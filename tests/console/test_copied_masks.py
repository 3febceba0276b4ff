"""No form stores the mask of a secret that was copied from a page."""

import pytest

from leaseforge.features.schedules.actions import get_schedule, list_schedules, save_schedule
from leaseforge.model.schedule import Schedule
from leaseforge.model.steps import StepKind, StepState
from leaseforge.model.validation import new_job
from tests.console.browsing import words
from tests.console.job_detail.test_edit import typed_in
from tests.support.live_queue import LiveQueue
from tests.support.steps import start, steps_of, suspend

REFUSAL = "enter the real value"
COPIED = ['{"api_key": "[masked]"}', '{"url": "https://ada:[masked]@example.com"}', '[{"token": "••••••"}]']
SCHEDULE = {"name": "sync", "type": "echo", "queue": "mail", "every": "1h", "timezone": "UTC"}
SCHEDULE |= {"overlap": "skip", "missed": "skip"}


@pytest.mark.parametrize("payload", COPIED)
async def test_new_schedule(operator, store, payload):
    answer = await operator.submit("/console/new-schedule", **SCHEDULE, payload=payload)

    assert (answer.status_code, REFUSAL in answer.text) == (422, True)
    assert (await store.run(list_schedules())).total == 0


@pytest.mark.parametrize(("stored", "status"), [(b'{"api_key":"sk-1"}', 422), (b'{"note":"[masked]"}', 303)])
async def test_edited_schedule_unless_the_mask_is_its_stored_text(operator, store, stored, status):
    job = new_job("echo", stored, queue="mail", content_type="application/json")
    await store.run(save_schedule("sync", job, Schedule(every=60)))
    shown = typed_in((await operator.get("/console/schedules/sync/edit")).text)

    typed = shown.replace("•••••• #1", "[masked]")
    answer = await operator.confirm("/console/schedules/sync/edit", SCHEDULE, payload=typed)

    assert (answer.status_code, (await store.run(get_schedule("sync"))).job.payload) == (status, stored)


@pytest.mark.parametrize(("value_type", "value"), [("", COPIED[0]), ("str", "[masked]")])
@pytest.mark.parametrize("is_selected", [False, True], ids=["one job", "selection"])
async def test_signal(operator, redis_url, value_type, value, is_selected):
    with LiveQueue(redis_url) as queue:
        job = start(queue)
        suspend(queue, job, StepKind.SIGNAL, value_type=value_type)
        dialog = (f"/console/waits/confirm?action=signal&wait={job.id}.1", "/console/waits/signal")

        answer = await operator.submit(
            *dialog if is_selected else [f"/console/jobs/{job.id}/steps/1/signal"], value=value
        )

        assert (answer.status_code, REFUSAL in words(answer.text)) == (422, True)
        assert steps_of(queue, job.id)["wait"].state is StepState.WAITING
