"""What the dialogs that pause and purge say about the jobs of a queue."""

import pytest

from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.states import JobState
from leaseforge_console.queues import selection_routes
from tests.support.live_queue import LiveQueue, trim_call


@pytest.fixture
def queue(redis_url):
    """A queue with a type that has run and left no job, one that last ran a month ago, and one that has never run."""
    with LiveQueue(redis_url, "default") as opened:
        for job_type in ("reset_password", "retired"):
            opened.add(job_type)
            opened.settle(opened.claim_one(), Outcome.COMPLETE)
        opened.age("completed", [job.id for job in opened.jobs(JobState.COMPLETED)], 30 * 86_400_000)
        opened.run(trim_call("default"))
        opened.raw.hincrby(opened.key("types"), "retired", -30 * 86_400_000)
        opened.add("sync_crm", delay_ms=60_000)
        yield opened


@pytest.mark.parametrize("path", ["queues/default/pause", "selected-queues?action=pause&queue=default"])
async def test_a_pause_names_the_types_that_stop(operator, queue, path):
    assert "2 job types stop: reset_password, sync_crm Until" in await operator.text(f"/console/{path}")


async def test_a_pause_of_several_queues_names_the_types_of_the_first_ones(operator, queue, monkeypatch):
    monkeypatch.setattr(selection_routes, "MAX_DESCRIBED_QUEUES", 1)
    with LiveQueue(queue.url, "mail") as mail:
        mail.add("send")

    dialog = await operator.text("/console/selected-queues?action=pause&all=1")

    assert "default: reset_password, sync_crm Also all types of 1 more queue." in dialog


async def test_a_queue_with_damaged_statistics_can_still_be_paused(operator, queue):
    queue.raw.set(queue.key("types"), "damaged")

    assert "Paused default" in (await operator.submit("/console/queues/default/pause")).text


@pytest.mark.parametrize("ordered", [False, True])
async def test_a_purge_warns_of_gaps_only_in_a_queue_with_ordered_jobs(operator, queue, ordered):
    queue.add(key="acme", ordered=ordered)

    dialog = await operator.text("/console/queues/default/purge")

    assert ("run without the deleted ones" in dialog) is ordered
    usual, rare = dialog.split("If you use workflows, batches or jobs in parts")
    assert "The waiting jobs are deleted and do not run." in usual
    assert "the step stays failed and the batch stays ended." in rare
