"""What the page and the dialogs of a job say about its key, its parts and its family, and that the actions do that."""

import html
import re

import pytest

from leaseforge.core.queries.steps import list_steps
from leaseforge.core.transitions.actions.jobs import cancel_job
from leaseforge.core.transitions.actions.queues import configure_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.batches.producer import create_batch
from leaseforge.model.states import JobState
from leaseforge.model.steps import StepState
from leaseforge.model.validation import new_job
from tests.api.support import report_worker
from tests.support.live_queue import LiveQueue
from tests.support.steps import child_of, finish_part, save, start, start_children


@pytest.fixture
def queue(redis_url):
    with LiveQueue(redis_url, "default") as opened:
        yield opened


@pytest.fixture
def line(queue):
    """The ids of six ordered jobs. The first has failed and waits for a retry."""
    ids = queue.add_many(6, key="<acme>", ordered=True)
    queue.settle(queue.claim(9)[0], Outcome.FAIL, delay_ms=60_000, error_kind="ValueError")
    return ids


async def test_the_page_of_a_blocking_job_counts_and_lists_the_jobs_behind_it(viewer, line):
    page = (await viewer.get(f"/console/jobs/{line[0]}")).text
    [link] = re.findall(r'href="([^"]+)">View waiting jobs', page)

    assert "5 later jobs of the key &lt;acme&gt; wait for this job.</b> The key is blocked" in page
    assert set(re.findall(r'<tr id="job-([^"]+)"', (await viewer.get(html.unescape(link))).text)) == set(line)
    assert f"Job {line[0][:8]} must end first, then 4 more." in await viewer.text(f"/console/jobs/{line[5]}")
    assert "wait for this job" not in await viewer.text(f"/console/jobs/{line[5]}")


@pytest.mark.parametrize(
    ("position", "verb", "text"),
    [
        (0, "cancel", "5 later jobs of the key <acme> wait for this job. They run without it"),
        (4, "delete", "1 later job of the key <acme> waits for this job. It runs without it"),
        (5, "cancel", "Future jobs of the key run without it."),
        (2, "move", "It no longer waits for 2 earlier jobs in default."),
        (0, "reschedule", "wait for this job. It keeps its place"),
        (3, "reprioritise", "It still waits for 3 earlier jobs"),
        (1, "promote", "It still waits for 1 earlier job of"),
    ],
)
async def test_dialogs_say_what_happens_to_the_line(operator, line, position, verb, text):
    dialog = await operator.text(f"/console/jobs/{line[position]}/{verb}")

    assert text in dialog
    assert "You can retry it later" not in dialog


@pytest.mark.parametrize(("removal", "verb"), [("cancel", "requeue"), ("delete", "restore")])
async def test_a_job_that_returns_to_its_line_has_the_place_that_its_dialog_names(operator, queue, line, removal, verb):
    path = f"/console/jobs/{line[0]}"
    await operator.submit(f"{path}/{removal}")
    second = queue.claim_one()

    dialog = await operator.text(f"{path}/{verb}")
    await operator.submit(f"{path}/{verb}")
    queue.make_due(line[0])
    queue.settle(second, Outcome.COMPLETE)

    assert "may have run already. It waits for 1 job of the key. It holds back 4 waiting jobs" in dialog
    assert [second.id, *(job.id for job in queue.claim(9))] == [line[1], line[0]]


async def test_a_dead_ordered_job_is_retried_only_through_its_dialog_and_its_deletion_affects_nothing(operator, queue):
    dead, _ = queue.add_many(2, key="acme", ordered=True)
    queue.kill(dead)

    assert "Retry…" in await operator.text(f"/console/jobs/{dead}")
    assert "It can run out of order." in await operator.text(f"/console/jobs/{dead}/retry")
    assert "of the key" not in await operator.text(f"/console/jobs/{dead}/delete")


async def test_an_ordered_job_names_the_unordered_jobs_that_keep_it_from_starting(viewer, queue):
    report = start(queue, type="report", key="acme")
    ordered = queue.add(key="acme", ordered=True)
    queue.claim()

    page = (await viewer.get(f"/console/jobs/{ordered}")).text

    [link] = re.findall(r'href="([^"]+)">View running jobs', page)
    assert "It cannot start while unordered jobs of the key acme run." in page
    assert re.findall(r'<tr id="job-([^"]+)"', (await viewer.get(html.unescape(link))).text) == [report.id]


@pytest.mark.parametrize(
    ("limits", "cost", "cause"),
    [
        ({"rate": 1}, 600, "Rate limit of 1 unit/s reached"),
        ({"rate": 0.001}, 1, "Rate limit of 0.001/s reached."),
        ({"max_running": 1}, 1, "Limit of 1 at a time reached."),
    ],
)
async def test_a_job_that_a_limit_holds_does_not_wait_for_a_worker(viewer, store, queue, limits, cost, cause):
    _, waiting = (queue.add("echo", cost=cost) for _ in range(2))
    await report_worker(store, "one")
    queue.run(configure_queue(queue.name, limits))
    queue.claim(2)
    queue.raw.hincrby(queue.record_key(waiting), "ready_at", -60_000)

    page = await viewer.text(f"/console/jobs/{waiting}")

    assert cause in page
    assert "for a worker" not in page


def run_second_part(queue):
    first = start(queue, payload={"page": 1})
    finish_part(queue, first, {"page": 2})
    queue.make_due(first.id)
    return queue.claim_one()


@pytest.mark.parametrize(
    ("outcome", "verb", "text"),
    [
        (Outcome.COMPLETE, "requeue", "Only its last part runs again"),
        (Outcome.FAIL, "retry", "It continues with the part that failed"),
        (Outcome.CANCELLED, "requeue", "It continues with its latest part"),
        (None, "restart", "from the start of its current part"),
    ],
)
async def test_a_job_in_parts_runs_only_its_latest_part_again(operator, queue, outcome, verb, text):
    second = run_second_part(queue)
    if outcome:
        queue.settle(second, outcome, max_attempts=1)

    dialog = await operator.text(f"/console/jobs/{second.id}/{verb}")
    await operator.submit(f"/console/jobs/{second.id}/{verb}")

    assert (text in dialog, "same payload" in dialog) == (True, False)
    assert queue.claim_one().payload == b'{"page":2}'


@pytest.mark.parametrize(
    ("path", "text"),
    [
        ("{}", "This is the payload of its latest part."),
        ("{}/requeue", "Only its last part runs again"),
        ("{}/steps/1/retry", "These are the steps of its latest part."),
        ("new?like={}", "so the new job skips the earlier ones."),
    ],
)
async def test_payload_and_steps_are_named_as_those_of_the_latest_part(operator, queue, path, text):
    second = run_second_part(queue)
    save(queue, second, "fetch")
    queue.settle(second, Outcome.COMPLETE)

    assert text in await operator.text(f"/console/jobs/{path.format(second.id)}")


@pytest.mark.parametrize(("verb", "way_back"), [("delete", "restore"), ("cancel", "requeue")])
async def test_removing_a_child_fails_the_wait_of_its_parent_for_good(operator, queue, verb, way_back):
    parent = start(queue, type="order")
    [child] = start_children(queue, parent, [queue.name])

    dialog = await operator.text(f"/console/jobs/{child}/{verb}")
    await operator.submit(f"/console/jobs/{child}/{verb}")
    await operator.submit(f"/console/jobs/{child}/{way_back}")

    assert re.search("If order still waits for it, that step fails. .* does not reverse that", dialog)
    assert [step.state for step in queue.run(list_steps(parent.id)).items] == [StepState.FAILED]


async def test_a_follow_up_is_no_child(operator, queue):
    parent = start(queue)
    follow_up = child_of(parent, queue.name)
    queue.settle(parent, Outcome.COMPLETE, follow_ups=(follow_up,))

    assert "child job" not in await operator.text(f"/console/jobs/{follow_up.id}/delete")


async def test_children_of_a_deleted_parent_go_on(operator, queue):
    parent = start(queue)
    [child] = start_children(queue, parent, [queue.name])

    dialog = await operator.text(f"/console/jobs/{parent.id}/delete")
    await operator.submit(f"/console/jobs/{parent.id}/delete")

    assert "Its child jobs go on." in dialog
    assert (queue.raw.hlen(queue.key("outbox")), queue.claim_one().id) == (0, child)


@pytest.fixture
def batch(queue):
    """The ids of the only member of a batch and of its final job."""
    member, then = new_job("part", queue=queue.name), new_job("report", queue=queue.name)
    queue.run(create_batch([member], then))
    return member.id, then.id


async def test_deleting_the_last_member_ends_its_batch_for_good(operator, queue, batch):
    member, then = batch

    dialog = await operator.text(f"/console/jobs/{member}/delete")
    await operator.submit(f"/console/jobs/{member}/delete")
    await operator.submit(f"/console/jobs/{member}/restore")

    assert "Its batch can end without it. Undo does not restart a batch that has ended." in dialog
    assert queue.job(then).waits_for is None


async def test_the_final_job_of_a_batch_neither_stops_its_members_nor_waits_again(operator, queue, batch):
    member, then = batch
    cancel = await operator.text(f"/console/jobs/{then}/cancel")
    queue.run(cancel_job(then, action_id="one"))

    retry = await operator.text(f"/console/jobs/{then}/requeue")
    await operator.submit(f"/console/jobs/{then}/requeue")

    assert ("This does not stop its 1 unfinished job." in cancel, "It starts at once." in retry) == (True, True)
    assert (queue.state(member), queue.state(then)) == (JobState.READY, JobState.READY)
