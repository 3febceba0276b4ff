"""GetJob and WatchJob."""

from collections.abc import Mapping
from typing import Any

import grpc
import pytest

from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.limits import MAX_RESULT_BYTES
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge_api.grpc.queue_pb2 import GetJobRequest
from leaseforge_api.grpc.queue_pb2_grpc import QueueServiceStub
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Role, permissions_of
from leaseforge_auth.accounts.store import Account, change_account
from leaseforge_auth.tokens.api_tokens import ApiTokens, TokenKind
from tests.api.conftest import Bearer
from tests.api.grpc.conftest import as_metadata, refusal
from tests.api.support import claim_next, settle
from tests.support import eventually
from tests.support.live_queue import LiveQueue
from tests.support.steps import start

RESULT = b'{"sent":1,"password":"hunter2"}'


@pytest.mark.parametrize(
    ("role", "result"),
    [
        (Role.PRODUCER, RESULT),
        (Role.OPERATOR, b'{"sent":1,"password":"[masked]"}'),
        (Role.VIEWER, b""),
    ],
)
async def test_a_job_is_shown_with_what_the_caller_may_read(
    stub: Any, store: Store, bearer: Bearer, role: Role, result: bytes
) -> None:
    job = await store.run(enqueue_job(new_job("a", created_by="producer")))
    await settle(store, await claim_next(store, "default"), Outcome.COMPLETE, result=RESULT)

    shown = await stub.GetJob(GetJobRequest(id=job.id), metadata=as_metadata(bearer(role)))

    assert shown.result_masked is (role is Role.OPERATOR)
    assert (shown.id, shown.task_type, shown.queue, shown.state, shown.attempts) == (
        job.id,
        "a",
        "default",
        "completed",
        1,
    )
    assert shown.result == result
    assert shown.finished_at >= shown.created_at > 0


async def test_client_with_a_higher_message_limit_gets_the_largest_result(address, redis_url, bearer):
    with LiveQueue(redis_url) as queue:
        job, result = start(queue), b'"%b"' % (b"x" * (MAX_RESULT_BYTES - 2))
        queue.settle(job, Outcome.COMPLETE, result=result)

    async with grpc.aio.insecure_channel(address, [("grpc.max_receive_message_length", 16 * 2**20)]) as channel:
        metadata = as_metadata(bearer(Role.OPERATOR))
        shown = await QueueServiceStub(channel).GetJob(GetJobRequest(id=job.id), metadata=metadata)

    assert shown.result == result


async def test_jobs_of_others_do_not_exist_for_a_producer(stub: Any, store: Store, bearer: Bearer) -> None:
    job = await store.run(enqueue_job(new_job("a", created_by="admin")))
    metadata = as_metadata(bearer(Role.PRODUCER))

    assert await refusal(stub.GetJob(GetJobRequest(id=job.id), metadata=metadata)) is grpc.StatusCode.NOT_FOUND
    watch = stub.WatchJob(GetJobRequest(id=job.id), metadata=metadata)
    assert await refusal(watch.read()) is grpc.StatusCode.NOT_FOUND


async def test_a_watch_sends_each_change_until_the_job_has_ended(stub: Any, store: Store, bearer: Bearer) -> None:
    job = await store.run(enqueue_job(new_job("a")))
    watch = aiter(stub.WatchJob(GetJobRequest(id=job.id), metadata=as_metadata(bearer(Role.OPERATOR))))

    first = await anext(watch)
    claimed = await claim_next(store, "default")
    second = await anext(watch)
    await settle(store, claimed, Outcome.COMPLETE, result=b"1")
    rest = [message async for message in watch]

    assert [message.state for message in (first, second, *rest)] == ["ready", "running", "completed"]
    assert rest[0].result == b"1"


async def test_a_watch_is_notified_of_the_end(
    stub: Any, redis_url: str, bearer: Bearer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("leaseforge_api.grpc.service.WATCH_S", 3600)
    with LiveQueue(redis_url) as queue:
        job_id = queue.add()
        watch = stub.WatchJob(GetJobRequest(id=job_id), metadata=as_metadata(bearer(Role.OPERATOR)), timeout=30)
        await eventually(lambda: queue.field(job_id, "waiters"), within_s=30)

        queue.kill(job_id)

    assert [message.state async for message in watch] == ["ready", "dead"]


async def test_a_watch_ends_when_the_caller_may_no_longer_read_the_job(
    stub: Any, store: Store, accounts_by_role: Mapping[Role, Account]
) -> None:
    roles = (Role.OPERATOR, Role.PRODUCER)
    owner = Identity("operator", roles, permissions_of(roles), "session")
    token = await ApiTokens(store).create(owner, name="a", kind=TokenKind.PERSONAL, roles=roles)
    job = await store.run(enqueue_job(new_job("a", created_by="admin")))
    watch = stub.WatchJob(GetJobRequest(id=job.id), metadata=(("authorization", f"Bearer {token.text}"),))
    await watch.read()

    await store.run(change_account(Role.OPERATOR, roles=[Role.PRODUCER]))

    assert await refusal(watch.read()) is grpc.StatusCode.NOT_FOUND
