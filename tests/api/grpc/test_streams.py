"""Many jobs over gRPC: in one message, and as a stream."""

from typing import Any

import grpc
import pytest

from leaseforge.core.queries.jobs import list_jobs
from leaseforge.model.states import JobState
from leaseforge.store.async_store import Store
from leaseforge_api.grpc.queue_pb2 import EnqueueResult, EnqueueTasksRequest, NewTask
from leaseforge_api.grpc.queue_pb2_grpc import QueueServiceStub
from tests.api.grpc.conftest import Metadata, gateway
from tests.support import eventually


async def ready_types(store: Store) -> list[str]:
    page = await store.run(list_jobs("default", JobState.READY, limit=100))
    return [job.type for job in page.items]


async def test_a_bulk_call_answers_each_job_in_order(stub: Any, store: Store, producer: Metadata) -> None:
    keyed = NewTask(task_type="a", idempotency_key="once")
    request = EnqueueTasksRequest(tasks=[keyed, NewTask(task_type="b"), keyed, NewTask(task_type="c", max_attempts=0)])

    answer = await stub.EnqueueTasks(request, metadata=producer)

    outcomes = [result.outcome for result in answer.results]
    assert outcomes == [EnqueueResult.CREATED, EnqueueResult.CREATED, EnqueueResult.DUPLICATE, EnqueueResult.CREATED]
    assert answer.results[2].task_id == answer.results[0].task_id
    assert await ready_types(store) == ["a", "b", "c"]


async def test_a_bulk_call_with_an_invalid_job_stores_none(stub: Any, store: Store, producer: Metadata) -> None:
    tasks = [NewTask(task_type="a"), NewTask(task_type="", delay_seconds=-1), NewTask(task_type="b", queue="a b")]

    with pytest.raises(grpc.aio.AioRpcError, match=r"tasks\[1\].delay_seconds: .*tasks\[2\].queue: ") as refused:
        await stub.EnqueueTasks(EnqueueTasksRequest(tasks=tasks), metadata=producer)

    assert refused.value.code() is grpc.StatusCode.INVALID_ARGUMENT
    assert await ready_types(store) == []


async def test_a_stream_acknowledges_each_job_in_order(stub: Any, store: Store, producer: Metadata) -> None:
    types = [f"task-{number:02}" for number in range(50)]
    types[20] = ""
    call = stub.EnqueueStream((NewTask(task_type=name) for name in types), metadata=producer)

    results = [result async for result in call]

    assert [result.outcome for result in results] == [
        EnqueueResult.CREATED if name else EnqueueResult.REFUSED for name in types
    ]
    assert "task_type: must not be empty" in results[20].message
    assert await ready_types(store) == [name for name in types if name]


async def test_a_client_that_leaves_a_stream_is_no_error(
    store: Store, producer: Metadata, caplog: pytest.LogCaptureFixture, capsys: pytest.CaptureFixture[str]
) -> None:
    closed_window = [("grpc.http2.lookahead_bytes", 0), ("grpc.http2.bdp_probe", 0)]
    async with gateway(store) as address, grpc.aio.insecure_channel(address, options=closed_window) as channel:
        call = QueueServiceStub(channel).EnqueueStream(metadata=producer)
        await call.write(NewTask(task_type="a"))
        await eventually(lambda: is_stored(store), within_s=30)
        call.cancel()

    logged = capsys.readouterr().out
    assert "code=CANCELLED" in logged
    assert "request_failed" not in logged
    assert not caplog.records


async def is_stored(store: Store) -> bool:
    return await ready_types(store) == ["a"]


async def test_a_key_and_its_limit_are_checked_and_stored(stub: Any, store: Store, producer: Metadata) -> None:
    cases = [("acme", 2), ("acme", 0), ("", 2), ("acme", -1)]
    tasks = (NewTask(task_type="a", key=key, key_limit=limit) for key, limit in cases)

    outcomes = [result.outcome async for result in stub.EnqueueStream(tasks, metadata=producer)]

    assert outcomes == [EnqueueResult.CREATED] * 2 + [EnqueueResult.REFUSED] * 2
    page = await store.run(list_jobs("default", JobState.READY))
    assert [(job.key, job.key_limit) for job in page.items] == [("acme", 2), ("acme", None)]


async def test_order_and_cost_are_checked_and_stored(stub: Any, store: Store, producer: Metadata) -> None:
    cases = [("acme", 2.5), ("acme", 0), ("", 1), ("acme", float("nan"))]
    tasks = (NewTask(task_type="a", key=key, ordered=True, cost=cost) for key, cost in cases)

    outcomes = [result.outcome async for result in stub.EnqueueStream(tasks, metadata=producer)]

    assert outcomes == [EnqueueResult.CREATED] * 2 + [EnqueueResult.REFUSED] * 2
    page = await store.run(list_jobs("default", JobState.READY))
    assert [job.cost for job in sorted(page.items, key=lambda job: job.order)] == [3, 1]


async def test_debounce_and_expiry_are_checked_and_stored(stub: Any, store: Store, producer: Metadata) -> None:
    burst = {"task_type": "a", "unique_key": "u", "debounce_seconds": 60, "debounce_for_seconds": 90}
    tasks = (NewTask(**burst, expires_seconds=seconds) for seconds in (1, 30, -1))

    outcomes = [result.outcome async for result in stub.EnqueueStream(tasks, metadata=producer)]

    assert outcomes == [EnqueueResult.CREATED, EnqueueResult.DUPLICATE, EnqueueResult.REFUSED]
    [job] = (await store.run(list_jobs("default", JobState.SCHEDULED))).items
    assert ((job.expires_at - job.due_at).seconds, (job.debounce_until - job.created_at).seconds) == (30, 90)
