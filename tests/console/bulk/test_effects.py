"""An operation says what else it touches, which jobs it leaves out, and why."""

import pytest

from leaseforge.core.queries.jobs import get_job
from leaseforge.core.transitions.actions.jobs import cancel_job
from leaseforge.core.transitions.actions.queues import configure_queue, pause_queue
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.batches.producer import create_batch
from leaseforge.features.bulk import results
from leaseforge.features.bulk.model import BulkAction, BulkRequest
from leaseforge.features.search.find import scan_jobs
from leaseforge.features.workers.registration import register_worker
from leaseforge.model.query import parse_query
from leaseforge.model.steps import StepKind
from leaseforge.model.validation import new_job
from leaseforge.store.call import Pause
from leaseforge_console.bulk.views import job_noun
from tests.api.support import claim_job, claim_next, settle, worker_report
from tests.console.browsing import words
from tests.console.bulk.test_operations_pages import _allow_a_slow_machine, prepare, run, text_with, wait_for  # noqa: F401
from tests.support.bulk_rounds import TOMORROW
from tests.support.live_queue import LiveQueue
from tests.support.steps import start, start_children, suspend
from tests.worker.hook_tasks import work

DAY_MS = 86_400_000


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
        "running at that moment; pause the queue and repeat the action 1",
        "cancelled in the meantime 1",
    )
    assert [text for text in ("Deleted 1", "1 running job is not included.", *reasons) if text not in page] == []


async def test_dialog_without_jobs_says_that_they_are_running(operator, store):
    await claim_job(store)

    dialog = await operator.text(f"{await prepare(operator, action='delete', q='queue:default')}/run")

    assert ("1 running job is not included." in dialog, "No job matches" in dialog) == (True, False)


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"action": "delete"}, "2 jobs are ordered. Other jobs of their keys run without them."),
        ({"action": "delete"}, "3 jobs belong to a batch or a workflow. A batch goes on without them"),
        ({"action": "delete"}, "Undo does not reverse that."),
        ({"action": "move", "to_queue": "other"}, "A running job stays behind, and moved jobs can pass it."),
        ({"action": "cancel"}, "Running jobs are asked to stop."),
        ({"action": "cancel", "q": "state:ready"}, "Jobs that start in the meantime keep running."),
    ],
)
async def test_dialog_says_what_happens_to_lines_and_batches(operator, store, fields, expected):
    await store.run(configure_queue("other", {"max_running": 1}))
    await add(store, 2, key="acme", ordered=True)
    await store.run(create_batch([new_job("echo") for _ in range(3)], new_job("echo")))

    path = await prepare(operator, **{"q": "queue:default"} | fields)

    assert expected in await operator.text(f"{path}/run")


async def test_cancel_announces_the_hooks_sends_them_without_a_worker_and_the_job_links_to_its_hook(operator, store):
    job, _ = await store.run(enqueue_jobs([work.job("a"), work.job("b")]))
    await add(store, 1)
    path = await prepare(operator, action="cancel", q="queue:default")
    assert "2 jobs have a failure hook. Cancelling a job enqueues its hook." in await operator.text(f"{path}/run")
    assert "It has a failure hook." in await operator.text(f"/console/jobs/{job.id}/cancel")

    await run(operator, store, path)

    hook = await store.run(get_job((await store.run(get_job(job.id))).hook_id))
    page = (await operator.get(f"/console/jobs/{job.id}")).text
    assert (hook.queue, hook.state) == ("hooks", "ready")
    assert f'/jobs/{hook.id}"' in page
    assert "Failure hook · Waiting" in words(page)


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


@pytest.fixture
def queue(redis_url):
    with LiveQueue(redis_url, "default") as queue:
        yield queue


def kill_family(queue):
    """Returns a parent that has died of its dead child."""
    parent = start(queue)
    queue.kill(*start_children(queue, parent, [queue.name]))
    queue.sweep()
    queue.kill(parent.id, permanent="step_failed")
    return parent.id


async def test_retry_warns_of_families_and_a_term_leaves_children_out(operator, store, queue):
    parent = kill_family(queue)

    path = await prepare(operator)
    everything = await operator.text(f"{path}/run")
    errors = [error.group for error in (await wait_for(store, path, "ready")).errors]
    recount = await operator.submit(f"{path}/run", error=errors, without_children="1")
    without_children = words(recount.text)

    assert "1 job is a child of a workflow. Parents may have gone on without their children." in everything
    assert "add -family:child to the query" in everything
    assert "1 job has child jobs. Children that did not complete run again" in without_children
    assert ("is a child" in without_children, "Only this job" in without_children) == (False, False)
    for query, count in {"family:Child": 1, f"family:child family:{parent}": 1, "-family:child": 1}.items():
        assert len(queue.run(scan_jobs(parse_query(query), cursor=None, limit=10)).matches) == count


@pytest.mark.parametrize(("outcome", "is_warned"), [(Outcome.FAIL, True), (Outcome.COMPLETE, False)])
async def test_retry_warns_that_a_final_job_does_not_wait_for_its_members(operator, queue, outcome, is_warned):
    then = queue.run(create_batch([new_job("member")], new_job("then")))
    queue.settle(queue.claim_one(), outcome, max_attempts=1)
    queue.sweep()
    queue.kill(then.id)

    dialog = await operator.text(f"{await prepare(operator)}/run")

    assert ("1 job ends a batch. Such jobs are retried last, but do not wait" in dialog) is is_warned


async def test_reschedule_counts_the_jobs_that_would_run_earlier(operator, queue):
    suspend(queue, start(queue), StepKind.SIGNAL, duration_ms=30 * DAY_MS)
    for delay_ms in (0, 1000, 30 * DAY_MS, 30 * DAY_MS):
        queue.add(delay_ms=delay_ms)

    path = await prepare(operator, action="reschedule", q="queue:default", at=f"{TOMORROW:%Y-%m-%dT%H:%M}")

    assert "2 jobs would run earlier than planned." in await operator.text(f"{path}/run")


async def test_move_warns_of_a_paused_key(operator, queue):
    queue.run(configure_queue("other", {"max_running": 1}))
    paused, free = queue.add(key="acme"), queue.add(key="ada")
    queue.run(pause_queue(queue.name, key="acme"))

    path = await prepare(operator, action="move", q="queue:default", to_queue="other")

    assert "1 job has a paused key. The pause does not apply in the new queue." in await operator.text(f"{path}/run")
    assert "Its key acme is paused." in await operator.text(f"/console/jobs/{paused}/move")
    assert "is paused" not in await operator.text(f"/console/jobs/{free}/move")


@pytest.mark.parametrize("action", ["retry", "cancel", "reschedule", "move"])
async def test_plain_jobs_get_no_warning(operator, queue, action):
    queue.run(configure_queue("other", {"max_running": 1}))
    queue.kill(queue.add())
    queue.add()
    values = {"at": f"{TOMORROW:%Y-%m-%dT%H:%M}", "to_queue": "other"}

    path = await prepare(operator, action=action, q="queue:default", **values)

    dialog = (await operator.get(f"{path}/run", htmx=True)).text.partition(f'action="{path}/run"')[2]
    assert ("Only this job." in dialog, "notice warn" in dialog) == (True, False)


@pytest.mark.parametrize(("starts", "is_advised"), [(5, True), (0, False)])
async def test_dialog_advises_a_pause_while_jobs_start_quickly(operator, queue, monkeypatch, starts, is_advised):
    def let_jobs_start(_seconds):
        queue.claim(starts)
        return Pause(0)

    queue.add_many(10)
    queue.run(register_worker(worker_report("one")))
    monkeypatch.setattr(results, "Pause", let_jobs_start)

    path = await prepare(operator, action="cancel", q="state:ready")

    dialog = await operator.text(f"{path}/run")

    assert ("Jobs start quickly in default." in dialog) is is_advised


async def test_deletion_promises_no_undo_for_jobs_of_the_history(operator, store, redis_url):
    await add(store, 3)
    path = await prepare(operator, action="delete", q="state:ready")
    with LiveQueue(redis_url) as queue:
        queue.raw.hset(f"lf:{{sys}}:bulk:{path.rpartition('/')[2]}", "in_history", 2)

    dialog = await operator.text(f"{path}/run")

    assert "You can restore 1 of them for 24 hours. 2 jobs are only in the job history." in dialog


async def test_deletion_says_that_it_includes_results_that_no_list_shows(operator, queue):
    job_id = queue.add(tags=("ada",))
    queue.settle(queue.claim_one(), Outcome.COMPLETE, keep_result_ms=600_000)
    queue.age("completed", [job_id], 2 * 86_400_000)
    queue.sweep()

    path = await prepare(operator, action="delete", q="tag:ada")

    assert "1 job is kept only for its result." in await operator.text(f"{path}/run")


@pytest.mark.parametrize(
    ("query", "noun"),
    [("state:held", "held job"), ("state:waiting", "waiting job"), ("state:scheduled -state:held", "scheduled job")],
)
def test_a_dialog_names_the_jobs_as_their_tab_does(query, noun):
    assert job_noun(BulkRequest(BulkAction.CANCEL, parse_query(query), "anna")) == noun
