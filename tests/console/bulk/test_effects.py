"""An operation says what else it touches, which jobs it leaves out, and why."""

import pytest

from leaseforge.core.transitions.enqueue import enqueue_jobs
from leaseforge.core.transitions.job_actions import cancel_job
from leaseforge.core.transitions.queue_actions import configure_queue
from leaseforge.core.transitions.worker import Outcome
from leaseforge.features.batches.producer import create_batch
from leaseforge.model.validation import new_job
from tests.api.support import claim_job, claim_next, settle
from tests.console.bulk.test_operations_pages import _allow_a_slow_machine, prepare, run, text_with  # noqa: F401
from tests.support import eventually


async def add(store, count, **fields):
    return [job.id for job in await store.run(enqueue_jobs([new_job("echo", **fields) for _ in range(count)]))]


async def test_page_gives_the_reason_for_each_job_that_was_left_out(operator, store):
    await claim_job(store)
    *_, cancelled, _ = await add(store, 4)
    path = await prepare(operator, action="delete", q="queue:default")
    assert "1 running job is not included." in await operator.text(f"{path}/run")
    await settle(store, await claim_next(store, "default"), Outcome.COMPLETE)
    await claim_next(store, "default")
    await store.run(cancel_job(cancelled, action_id="other"))

    await run(operator, store, path)

    page = await operator.text(path)
    reasons = (
        "Skipped: ended in the meantime 1",
        "running at that moment; repeat the action 1",
        "cancelled in the meantime 1",
    )
    assert [text for text in ("Deleted 1", "1 running job is not included.", *reasons) if text not in page] == []


async def test_dialog_without_jobs_says_that_they_are_running(operator, store):
    await claim_job(store)

    dialog = await operator.text(f"{await prepare(operator, action='delete', q='queue:default')}/run")

    assert ("1 running job is not included." in dialog, "No job matches" in dialog) == (True, False)
    await eventually(lambda: text_with(operator, "/console/queues", "Jobs 1 operation "))


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"action": "delete"}, "2 jobs are ordered. Other jobs of their keys run without them."),
        ({"action": "delete"}, "3 jobs belong to a batch or a workflow. A batch goes on without them"),
        ({"action": "delete"}, "Undo does not reverse that."),
        ({"action": "move", "to_queue": "other"}, "A running job stays behind, and moved jobs can pass it."),
        ({"action": "cancel"}, "Running jobs are asked to stop."),
        ({"action": "cancel", "q": "state:ready"}, "Jobs that start first go on."),
    ],
)
async def test_dialog_says_what_happens_to_lines_and_batches(operator, store, fields, expected):
    await store.run(configure_queue("other", {"max_running": 1}))
    await add(store, 2, key="acme", ordered=True)
    await store.run(create_batch([new_job("echo") for _ in range(3)], new_job("echo")))

    path = await prepare(operator, **{"q": "queue:default"} | fields)

    assert expected in await operator.text(f"{path}/run")


async def test_move_of_dead_ordered_jobs_advises_no_pause(operator, store):
    await store.run(configure_queue("other", {"max_running": 1}))
    for _ in await add(store, 2, key="acme", ordered=True):
        await settle(store, await claim_next(store, "default"), Outcome.FAIL, error_kind="OSError", max_attempts=1)

    dialog = await operator.text(f"{await prepare(operator, action='move', q='state:dead', to_queue='other')}/run")

    assert ("They can run out of order." in dialog, "Pause the queue" in dialog) == (True, False)


async def test_trial_of_ordered_jobs_promises_no_jobs_of_each_error(operator, store):
    await add(store, 12, key="acme", ordered=True)
    for number in range(12):
        await settle(
            store, await claim_next(store, "default"), Outcome.FAIL, error_kind="AB"[number % 2], max_attempts=1
        )

    dialog = await operator.text(f"{await prepare(operator)}/run")

    assert ("Ordered jobs go oldest first." in dialog, "of each error" in dialog) == (True, False)


@pytest.mark.parametrize("states", ["state:ready", "-state:running"])
async def test_selection_of_waiting_jobs_stops_no_running_one(operator, store, states):
    ids = await add(store, 2)
    path = await prepare(operator, action="cancel", q=f"{states} type:echo", all="", id=ids)
    await claim_next(store, "default")

    counts = (await run(operator, store, path)).counts

    assert (counts.done, counts.changed_by_reason) == (1, {"left_query": 1})
