"""Large messages are counted before they are parsed."""

import contextlib

import grpc
import pytest
from hypothesis import given, seed
from hypothesis import strategies as st

from leaseforge.model.errors import BadInput
from leaseforge_api.grpc.field_limits import check_field_limits
from leaseforge_api.grpc.queue_pb2 import EnqueueTaskRequest, EnqueueTasksRequest, NewTask

MANY_TAGS = [""] * 40_000
FULL = NewTask(task_type="echo", payload=b"1" * 300, priority=-1, delay_seconds=0.5, tags=list("abcdefghijklmnop"))


@pytest.mark.parametrize(
    ("method", "content", "detail"),
    [
        ("EnqueueTasks", b"\x0a\x00" * 40_000, "tasks: must have 1 to 1,000 items"),
        (
            "EnqueueTasks",
            EnqueueTasksRequest(tasks=[FULL, NewTask(tags=MANY_TAGS)]).SerializeToString(),
            "tasks[1]: must have at most 16 tags",
        ),
        ("EnqueueTask", EnqueueTaskRequest(tags=MANY_TAGS).SerializeToString(), "must have at most 16 tags"),
    ],
    ids=["jobs", "tags in a list", "tags"],
)
async def test_too_many_fields_are_refused_before_parsing(address, producer, method, content, detail):
    async with grpc.aio.insecure_channel(address) as channel:
        with pytest.raises(grpc.aio.AioRpcError) as refused:
            # The parser would report the broken end instead.
            await channel.unary_unary(f"/queue.v1.QueueService/{method}")(content + b"\xff", metadata=producer)

    assert refused.value.code() is grpc.StatusCode.INVALID_ARGUMENT
    assert detail in refused.value.details()


async def test_a_message_at_the_limits_is_accepted(stub, producer):
    answer = await stub.EnqueueTasks(EnqueueTasksRequest(tasks=[FULL] * 1000), metadata=producer)

    assert len(answer.results) == 1000


@seed(1)
@given(st.binary(max_size=24), st.sampled_from(["EnqueueTask", "EnqueueTasks"]))
def test_any_bytes_pass_or_raise_bad_input(end, method):
    with contextlib.suppress(BadInput):
        check_field_limits(
            method, EnqueueTasksRequest(tasks=[NewTask(payload=b"1" * 70_000)]).SerializeToString() + end
        )
