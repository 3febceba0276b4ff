"""Finding a job by its id among many queues."""

from unittest.mock import patch

import pytest

from leaseforge import Client, JobNotFound
from leaseforge.core.queries.find_queues import find_queues_call, find_queues_with
from leaseforge.model.errors import ScriptFault
from leaseforge.model.keys import queue_key
from leaseforge.store.call import Pipeline
from tests.support.live_queue import LiveQueue

UNKNOWN = "00000000-0000-4000-8000-000000000000"
QUEUES = [f"queue-{number:02}" for number in range(30)]


@pytest.fixture
def ids(live_queue: LiveQueue) -> list[str]:
    with Client(live_queue.url) as client:
        return [client.enqueue("work", queue=queue).id for queue in QUEUES]


def test_only_the_queue_of_a_job_is_read(live_queue: LiveQueue, ids: list[str]) -> None:
    assert [live_queue.run(find_queues_with(f"job:{job_id}")) for job_id in ids] == [[queue] for queue in QUEUES]
    assert live_queue.run(find_queues_with(f"job:{UNKNOWN}")) == []


def test_a_client_reads_changes_and_misses_a_job_with_few_calls(live_queue: LiveQueue, ids: list[str]) -> None:
    with Client(live_queue.url) as client, patch.object(client.store, "run_many", wraps=client.store.run_many) as runs:
        assert client.job(ids[7]).queue == QUEUES[7]
        assert client.cancel(ids[7])
        with pytest.raises(JobNotFound):
            client.job(UNKNOWN)

    assert sum(len(run.args[0]) for run in runs.call_args_list) < len(QUEUES)


@pytest.mark.usefixtures("ids")
def test_a_queue_whose_settings_the_server_lacks_is_not_ruled_out(live_queue: LiveQueue) -> None:
    live_queue.raw.delete(queue_key(QUEUES[0], "meta"))

    assert live_queue.run(find_queues_call(QUEUES[:1], f"job:{UNKNOWN}")) == QUEUES[:1]


def test_all_queues_are_read_if_redis_refuses_the_script() -> None:
    plan = find_queues_with(f"job:{UNKNOWN}")
    next(plan)
    plan.send(QUEUES)
    assert isinstance(plan.send([QUEUES]), Pipeline)

    with pytest.raises(StopIteration) as end:
        plan.throw(ScriptFault("Unexpected flag in script shebang"))

    assert end.value.value == QUEUES
