"""Actions of a limited account and a limited token on several queues, exports, and gRPC.

`test_entrances.py` tries each action with them, and `test_other_queues.py` each read.
"""

import re

import grpc
import pytest

from leaseforge.core.transitions.enqueue.calls import enqueue_job, enqueue_jobs
from leaseforge.features.batches.producer import create_batch
from leaseforge.features.bulk.actions import get_operation
from leaseforge.features.bulk.model import BulkState
from leaseforge.model.steps import StepKind
from leaseforge.model.validation import new_job
from leaseforge_api.grpc import calls
from leaseforge_api.grpc import queue_pb2 as messages
from leaseforge_api.grpc.queue_pb2_grpc import QueueServiceStub
from leaseforge_auth.access.permissions import Role
from tests.api.grpc.conftest import as_metadata, gateway
from tests.api.support import kill_job
from tests.control.actions.limited import check_refusal, limit_root
from tests.control.actions.test_other_queues import OWN, SECRET
from tests.support import eventually
from tests.support.live_queue import LiveQueue
from tests.support.steps import start, suspend

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("queues", [OWN, None])
async def test_a_producer_learns_nothing_about_a_job_by_signalling_it(queues, root, redis_url):
    with LiveQueue(redis_url, "billing") as billing:
        job = start(billing)
        suspend(billing, job, StepKind.SIGNAL)
    limit_root(redis_url, queues, Role.PRODUCER)

    answers = [
        await root.client.post(f"/api/jobs/{job.id}/signals", json={"name": "wait"}, headers=root.bearers[0]),
        await root.get(f"/console/jobs/{job.id}/steps/1/signal"),
        await root.post(f"/console/jobs/{job.id}/steps/1/signal", name="wait", value="1"),
        await root.post(f"/console/jobs/{job.id}/steps/1/signal", name="wait", value="{"),
    ]

    assert [(answer.status_code, "billing" in answer.text) for answer in answers] == [(404, False)] * 4


async def test_an_export_has_only_the_callers_queues(root, store):
    await store.run(enqueue_job(new_job("echo", {"to": "ada"}, queue="shop.eu")))

    with_payloads = (await root.get("/console/export/jobs.jsonl?payloads=1")).text
    without = (await root.get("/console/export/jobs.jsonl")).text

    for text in (with_payloads, without):
        assert set(re.findall(r'"queue":"([^"]+)"', text)) == {"mail", "shop.eu"}
    assert ('"ada"' in with_payloads, '"ada"' in without) == (True, False)


async def test_the_form_for_a_new_job_copies_no_payload_of_another_queue(root, subjects, store):
    example = await root.post("/console/jobs/new", type=SECRET, queue="mail", step="example")

    assert "There is no job of this type" in example.text
    assert (await root.get(f"/console/jobs/new?like={subjects[1]['job_id']}")).status_code == 404


async def test_a_repeated_request_shows_no_payload_after_its_queue_was_taken_away(root, store, redis_url):
    headers = root.bearers[0] | {"Idempotency-Key": "once"}
    job = {"type": "echo", "queue": "mail", "payload": {"order": SECRET}}
    created = await root.client.post("/api/jobs", json=job, headers=headers)
    limit_root(redis_url, ["shop.*"], Role.PRODUCER)

    await check_refusal(store, await root.client.post("/api/jobs", json=job, headers=headers), "mail", "job.enqueue")
    own = await root.client.get(created.headers["location"], headers=headers)
    assert (SECRET in created.text, own.status_code, SECRET in own.text) == (True, 404, False)


def job_in(queue):
    return {"type": "echo", "queue": queue}


@pytest.mark.parametrize(
    ("path", "body", "refused"),
    [
        ("/api/jobs/bulk", {"jobs": [job_in("shop.new"), job_in("ready")]}, "ready"),
        ("/api/jobs", job_in("shop"), "shop"),
        ("/api/jobs", job_in("Mail"), "Mail"),
        ("/api/jobs", job_in("mail2"), "mail2"),
        ("/api/batches", {"jobs": [job_in("shop.new"), job_in("ready")], "then": job_in("shop.new")}, "ready"),
        ("/api/batches", {"jobs": [job_in("shop.new")], "then": job_in("ready")}, "ready"),
        ("/api/batches", {"jobs": [job_in("shop.new")], "then": job_in("shop.new"), "member_of": ...}, None),
        ("/api/batches/{theirs}/jobs", {"jobs": [job_in("shop.new")]}, None),
        ("/api/batches/{own}/jobs", {"jobs": [job_in("shop.new"), job_in("ready")]}, "ready"),
        ("/api/bulk", {"action": "move", "q": "queue:mail", "to_queue": "ready"}, "ready"),
        ("/api/bulk", {"action": "move", "q": "queue:ready", "to_queue": "mail"}, "ready"),
        ("/api/bulk", {"action": "cancel", "q": "queue:mail queue:ready"}, "ready"),
        ("/api/bulk", {"action": "cancel", "q": "Queue:ready"}, "ready"),
    ],
)
async def test_an_action_on_several_queues_needs_all_of_them(path, body, refused, root, store):
    batches = {
        name: (await store.run(create_batch([new_job("echo", queue=queue)], new_job("echo", queue=queue)))).id
        for name, queue in (("own", "mail"), ("theirs", "ready"))
    }
    body = {name: batches["theirs"] if value is ... else value for name, value in body.items()}

    for headers in root.bearers:
        answer = await root.client.post(path.format(**batches), json=body, headers=headers)
        if refused:
            await check_refusal(store, answer, refused)
        else:
            assert answer.status_code == 404

    assert (await root.client.get("/api/queues/shop.new", headers=headers)).status_code == 404


async def test_a_refused_move_keeps_its_dialog(root, store):
    answer = await root.post("/console/operations", action="move", q="queue:mail", all="1", to_queue="ready")

    await check_refusal(store, answer, "ready", "bulk.create")
    assert re.findall(r'<option value="([^"]+)"', answer.text) == ["mail"]


async def test_a_bulk_operation_keeps_the_queues_of_its_creator(root, store, redis_url):
    await store.run(enqueue_jobs([new_job("echo", queue="shop.eu")]))
    await kill_job(store, "shop.us")
    order = {"action": "cancel", "q": "state:ready -queue:shop.us"}
    created = (await root.client.post("/api/bulk", json=order, headers=root.bearers[1])).json()["id"]
    limit_root(redis_url, None)

    async def is_in(state):
        return (await store.run(get_operation(created))).state is state

    await eventually(lambda: is_in(BulkState.READY))
    assert (await root.client.post(f"/api/bulk/{created}/run", headers=root.bearers[0])).status_code == 200
    await eventually(lambda: is_in(BulkState.DONE))

    operation = await store.run(get_operation(created))
    assert (operation.queues, operation.counts.done) == (("mail", "shop.eu"), 2)


async def test_a_limited_token_cannot_revoke_the_tokens_of_others(root, store):
    await check_refusal(store, await root.client.delete("/api/tokens/0", headers=root.bearers[1]), "*", "token.revoke")


async def test_every_grpc_method_follows_the_limit(root, subjects, store, redis_url, monkeypatch):
    def task(queue):
        return messages.NewTask(task_type="echo", payload=b"{}", queue=queue)

    async def refusal(call):
        with pytest.raises(grpc.aio.AioRpcError) as refused:
            await call
        return refused.value.code(), "the queue ready" in refused.value.details()

    logged = []
    monkeypatch.setattr(calls.log, "warning", lambda event, **fields: logged.append((event, fields["queue"])))
    tried = {"EnqueueTask", "EnqueueTasks", "EnqueueStream", "GetJob", "WatchJob"}
    assert set(messages.DESCRIPTOR.services_by_name["QueueService"].methods_by_name) == tried
    wanted, denied = messages.GetJobRequest(id=subjects[1]["job_id"]), (grpc.StatusCode.PERMISSION_DENIED, True)
    async with gateway(store) as listening, grpc.aio.insecure_channel(listening) as channel:
        stub = QueueServiceStub(channel)
        for metadata in map(as_metadata, root.bearers):
            one = messages.EnqueueTaskRequest(task_type="echo", payload=b"{}", queue="ready")
            assert await refusal(stub.EnqueueTask(one, metadata=metadata)) == denied
            many = messages.EnqueueTasksRequest(tasks=[task("mail"), task("ready")])
            assert await refusal(stub.EnqueueTasks(many, metadata=metadata)) == denied
            first, second = [
                each async for each in stub.EnqueueStream([task("ready"), task("mail")], metadata=metadata)
            ]
            assert (first.outcome, second.outcome) == (first.REFUSED, first.CREATED)
            assert "the queue ready" in first.message
            assert await refusal(stub.GetJob(wanted, metadata=metadata)) == (grpc.StatusCode.NOT_FOUND, False)
            assert await refusal(stub.WatchJob(wanted, metadata=metadata).read()) == (grpc.StatusCode.NOT_FOUND, False)

        stream = stub.EnqueueStream(metadata=as_metadata(root.bearers[0]))
        await stream.write(task("mail"))
        assert (await stream.read()).outcome == first.CREATED
        limit_root(redis_url, ["completed"])
        await stream.write(task("mail"))
        assert (await stream.read()).outcome == first.REFUSED
        stream.cancel()
        assert SECRET.encode() in (await stub.GetJob(wanted, metadata=as_metadata(root.bearers[0]))).result
    assert logged == [("queue_refused", "ready")] * 6 + [("queue_refused", "mail")]
