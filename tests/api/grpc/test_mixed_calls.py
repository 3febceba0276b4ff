"""Many callers use all methods at the same time, and no job is lost."""

import asyncio
from typing import Any

import pytest

from leaseforge.core.queries.queues import get_queue
from leaseforge.store.async_store import Store
from leaseforge_api.grpc.queue_pb2 import (
    EnqueueResult,
    EnqueueTaskRequest,
    EnqueueTasksRequest,
    GetJobRequest,
    NewTask,
)
from leaseforge_auth.access.permissions import Role
from tests.api.conftest import Bearer
from tests.api.grpc.conftest import Metadata, as_metadata

CALLERS = 32
TASK = NewTask(task_type="a", payload=b'{"a":1}')


@pytest.mark.parametrize("calls", [300, pytest.param(10_000, marks=[pytest.mark.soak, pytest.mark.timeout(600)])])
@pytest.mark.slow
async def test_mixed_calls_succeed(stub: Any, store: Store, bearer: Bearer, calls: int) -> None:
    metadata = as_metadata(bearer(Role.OPERATOR))
    numbers = iter(range(calls))

    async def caller() -> int:
        return sum([await make_call(stub, number, metadata) for number in numbers])

    enqueued = sum(await asyncio.gather(*(caller() for _ in range(CALLERS))))

    assert next(numbers, None) is None
    assert sum((await store.run(get_queue("default"))).counts.values()) == enqueued


async def make_call(stub: Any, number: int, metadata: Metadata) -> int:
    """One call, by its number. Returns how many jobs it enqueued."""
    match number % 4:
        case 0 | 1:
            request = EnqueueTaskRequest(task_type="a", payload=b"\x00\xff", delay_seconds=number % 2)
            answer = await stub.EnqueueTask(request, metadata=metadata)
            assert answer.status == "QUEUED"
            if number % 4 == 0:
                job = await stub.GetJob(GetJobRequest(id=answer.task_id), metadata=metadata)
                assert job.id == answer.task_id
            return 1
        case 2:
            results = (await stub.EnqueueTasks(EnqueueTasksRequest(tasks=[TASK] * 5), metadata=metadata)).results
        case _:
            results = [one async for one in stub.EnqueueStream(iter([TASK] * 5), metadata=metadata)]
    assert [one.outcome for one in results] == [EnqueueResult.CREATED] * 5
    return len(results)
