"""What a limited account and a limited token can read, on every route and gRPC method, and actions on several queues.

`test_entrances.py` tries each action with them.
"""

import re

import grpc
import pytest

from leaseforge.core.queries.jobs import list_jobs
from leaseforge.core.transitions.enqueue import enqueue_job, enqueue_jobs
from leaseforge.core.transitions.follow_ups import forward_follow_ups
from leaseforge.core.transitions.worker import Outcome
from leaseforge.features.batches.producer import create_batch
from leaseforge.features.bulk.actions import create_operation, get_operation
from leaseforge.features.bulk.model import BulkAction, BulkRequest, BulkState
from leaseforge.model.jobs import JobState
from leaseforge.model.query import parse_query
from leaseforge.model.steps import StepKind
from leaseforge.model.validation import new_job
from leaseforge_api.action_access import RULE
from leaseforge_api.grpc import calls
from leaseforge_api.grpc import queue_pb2 as messages
from leaseforge_api.grpc.queue_pb2_grpc import QueueServiceStub
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.access.route_access import ANY_IDENTITY, CHECKS_QUEUES, PUBLIC
from leaseforge_auth.accounts.saved_views import save_view
from leaseforge_auth.accounts.store import change_account, create_account, read_account
from leaseforge_control.incidents.store import list_open
from tests.api.grpc.conftest import as_metadata, gateway
from tests.api.support import kill_job
from tests.api.test_routes import ROUTES
from tests.console.browsing import words
from tests.console.conftest import PASSWORD, PASSWORD_HASH
from tests.console.furnished import Texts, furnish, read, walk
from tests.console.test_stream import Stream
from tests.console.test_twice import Installation, browser
from tests.control.actions.limited import check_refusal, create_token, limit_root
from tests.support import eventually
from tests.support.invalid_data import store_unchecked_job
from tests.support.live_queue import LiveQueue
from tests.support.steps import save, start, start_children, suspend

pytestmark = pytest.mark.slow

SECRET = "zq4711"
"""In payloads, results and search fields of all furnished queues. Callers here are limited to `mail` and `shop.*`."""
OWN = ["mail", "shop.*"]

SHOW_CONTENT = """
    /api/delayed /api/dlq /api/jobs /api/jobs/{job_id} /api/jobs/{job_id}/family /api/jobs/{job_id}/steps/{number}
    /api/queues/{name}/composition /api/queues/{name}/jobs /api/schedules/{schedule} /dlq /jobs/{job_id}
    /console /console/delayed /console/jobs /console/jobs/{job_id} /console/jobs/{job_id}/panel
    /console/jobs/{job_id}/payload /console/jobs/{job_id}/result /console/jobs/{job_id}/steps/{number} /console/leases
    /console/queues/{queue} /console/schedules/{schedule} /console/search /console/search/options
    /api/bulk /api/bulk/{operation_id} /console/operations /console/operations/{operation_id} /console/waits
    /console/workflows
"""
SHOW_NO_CONTENT = """
    /api/alerts /api/approvals /api/audit /api/audit/export /api/auth/me
    /api/dlq/groups /api/events /api/incidents /api/jobs/search-fields /api/jobs/{job_id}/log /api/jobs/{job_id}/steps
    /api/leases /api/metrics/history /api/metrics/releases /api/metrics/throughput /api/metrics/trends
    /api/metrics/types /api/openapi.json /api/queues /api/queues/{name} /api/queues/{name}/held-keys
    /api/schedule-preview /api/schedules /api/sessions /api/system/health /api/system/stats /api/system/version
    /api/tokens /api/users /api/users/{username} /api/users/{username}/sessions /api/workers /api/workers/{worker_id}
    /console/account /console/account/logout /console/account/password /console/account/tokens/new
    /console/account/tokens/{token_id}/revoke /console/alerts /console/api /console/api/openapi.json
    /console/audit /console/audit/export /console/dlq /console/failed
    /console/incidents /console/jobs/suggestions /console/live /console/metrics /console/metrics/types.csv
    /console/queues /console/schedule-preview
    /console/schedules /console/system /console/time-zone /console/tokens /console/users /console/users/{username}
    /console/views /console/views/new /console/waits/confirm
    /console/workers /console/workers/{worker_id}
"""
NEED_POSTGRES = ["/api/jobs/history", "/console/jobs/history"]
"""They show jobs with the same code as the other lists."""
DIALOGS_FOR_ANY_QUEUE = ["/console/export", "/console/jobs/new", "/console/new-schedule"]

QUERIES = {
    "/api/events": "job={job_id}",
    "/api/schedule-preview": "cron=0 3 * * *",
    "/console/operations/new": "action=retry&q=queue:ready",
    "/console/queues/{queue}": "by=Order",
    "/console/selected-queues": "action=pause&queue=ready",
    "/console/waits": "q=type:send_email",
    "/console/workflows": "q=type:send_email",
    "/console/waits/confirm": "action=skip",
    "/console/search": "q=type:send_email",
    "/console/search/options": "q=type:send_email",
}
CLOSED = [route for route in ROUTES if not route.opt.get(PUBLIC) and RULE not in route.opt]
READS = [route for route in CLOSED if CHECKS_QUEUES not in route.opt and route.method == "GET"]
DIALOGS = [route for route in CLOSED if CHECKS_QUEUES in route.opt]


@pytest.fixture(scope="module")
async def subjects(store, app, redis_url):
    """The furnished installation with the session of `root`, and a value for each path parameter."""
    await store.run(create_account("root", password_hash=PASSWORD_HASH, roles=[Role.ADMIN], origin="api"))
    texts = Texts(payload={"order": SECRET}, result=f'"{SECRET}"'.encode(), search=(f"order:{SECRET}",))
    await furnish(store, texts)
    for _ in range(100):  # the overview names the most frequent value of a large backlog
        await store.run(store_unchecked_job(queue="held", search=texts.search))
    await store.run(enqueue_job(new_job("echo", queue="mail")))
    [job] = (await store.run(list_jobs("completed", JobState.COMPLETED))).items
    query = parse_query(f"queue:ready order:{SECRET}")
    await store.run(create_operation("op", BulkRequest(BulkAction.CANCEL, query, "dora")))
    await save_view(store, "dora", list_name="jobs", name="An order", query=f"q=order:{SECRET}")
    [incident] = [record for record in await store.run(list_open()) if record.incident.queue == "a"]
    made = Installation()
    async with browser(app) as visitor:
        await visitor.post("/console/login", username="root", password=PASSWORD)
        made.remember(redis_url, visitor)
    names = {"name": "ready", "queue": "ready", "schedule": "daily", "operation_id": "op", "username": "dora"}
    names["number"] = "1"
    return made, names | {"job_id": job.id, "incident_id": incident.id, "worker_id": "w%2F13", "alert": "on-call"}


@pytest.fixture
async def root(subjects, app, store, redis_url, tokens, monkeypatch):
    """The browser of an account that is limited to OWN. `bearers` are its access token and a limited API token."""
    made, _ = subjects
    made.put_back(redis_url)
    app.state.live.refresh()
    monkeypatch.setattr("leaseforge_auth.audit.quota.BURST", 1_000_000)  # all cases share one account
    async with browser(app, made.cookies) as visitor:
        await visitor.get("/console/account")
        access_token = tokens.issue(await store.run(read_account("root"))).token
        visitor.bearers = [{"Authorization": f"Bearer {access_token}"}, await create_token(store, OWN)]
        limit_root(redis_url, OWN)
        yield visitor


def address(route, names):
    return re.sub(
        r"\{(\w+)\}", lambda found: names.get(found[1], "0"), f"{route.template}?{QUERIES.get(route.template, '')}"
    )


def test_every_route_is_classified():
    changes = [route for route in CLOSED if route not in READS + DIALOGS]
    classified = (SHOW_CONTENT + SHOW_NO_CONTENT).split() + NEED_POSTGRES

    assert sorted(route.template for route in READS) == sorted(classified)
    assert [str(route) for route in changes if not route.opt.get(ANY_IDENTITY)] == [], "add a rule to the catalog"


async def test_no_route_shows_content_of_other_queues(root, subjects, store, redis_url, subtests):
    for route in READS:
        if route.template == "/console/live":
            continue  # a stream without an end, see below
        with subtests.test(str(route)):
            path = address(route, subjects[1])
            limit_root(redis_url, OWN)
            for headers in root.bearers[: 1 if route.is_console else 2]:
                answer = await root.client.get(path, headers=headers)
                assert SECRET not in answer.text
                if route.template.endswith(("/payload", "/result")):
                    await check_refusal(store, answer, "completed", "payload.read")
            limit_root(redis_url, None)
            unlimited = await root.client.get(path, headers=root.bearers[0])
            assert (SECRET in unlimited.text) is (route.template in SHOW_CONTENT.split())
            if not route.template.endswith(("/payload", "/result")) and route.is_console:
                assert answer.status_code == unlimited.status_code


@pytest.mark.parametrize(("parent_queue", "child_queue"), [("shop.eu", "billing"), ("billing", "shop.eu")])
async def test_no_route_shows_content_of_a_parent_or_child_in_another_queue(
    parent_queue, child_queue, root, store, redis_url
):
    def content(queue):
        return b"1" if queue == "shop.eu" else f'"{SECRET}"'.encode()

    with LiveQueue(redis_url, parent_queue) as parents, LiveQueue(redis_url, child_queue) as children:
        parent = start(parents)
        save(parents, parent, "charge", content(parent_queue))
        [child_id] = start_children(parents, parent, [child_queue])
        parents.run(forward_follow_ups(parent_queue))
        children.settle(children.claim_one(), Outcome.COMPLETE, result=content(child_queue))
        children.run(forward_follow_ups(child_queue))
    routes = [route for route in READS if "{job_id}" in route.template]
    assert routes
    names = [{"job_id": job_id, "number": number} for job_id in (parent.id, child_id) for number in "12"]
    paths = {address(route, each) for route in routes for each in names}
    paths |= {f"/console/jobs/{parent.id}/result?step={number}" for number in "12"}

    for path in paths:
        assert SECRET not in (await root.client.get(path, headers=root.bearers[1])).text, path
    body = {"reason": "a ticket", "step": 2}
    revealed = await root.client.post(f"/api/jobs/{parent.id}/reveal", json=body, headers=root.bearers[1])
    await check_refusal(store, revealed, "billing")
    assert "You may not read the results" in await root.text(f"/console/jobs/{parent.id}/steps/2")
    limit_root(redis_url, None)
    marked = f"/api/jobs/{parent.id}/steps/{1 if parent_queue == 'billing' else 2}"
    assert SECRET in (await root.client.get(marked, headers=root.bearers[0])).text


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


async def test_a_dialog_for_another_queue_says_why_it_does_not_open(root, subjects, store, subtests):
    queues = {"job_id": "completed", "queue": "ready", "schedule": "ready", "operation_id": "ready", "incident_id": "a"}
    assert {route.template for route in DIALOGS} > set(DIALOGS_FOR_ANY_QUEUE)
    for route in DIALOGS:
        with subtests.test(str(route)):
            path = address(route, subjects[1])
            answer = await (root.get(path) if route.method == "GET" else root.post(path))
            if route.template in DIALOGS_FOR_ANY_QUEUE:
                assert answer.status_code == 200
                continue
            named = [queue for name, queue in queues.items() if f"{{{name}}}" in route.template]
            await check_refusal(
                store, answer, named[0] if named else "ready" if re.search("queue[:=]ready", path) else "*"
            )


async def test_pages_offer_only_links_and_forms_that_the_user_may_use(root, redis_url):
    limit_root(redis_url, ["other"], Role.OPERATOR)
    offered = set()

    async for path, answer in walk(root):
        assert answer.status_code != 403, path
        assert SECRET not in answer.text, path
        offered |= {form.action.partition("?")[0] for form in read(path, answer.text)[1]}

    own_account = {action for action in offered if action.startswith(("/console/account", "/console/views"))}
    preferences = {f"/console/{name}" for name in ("logout", "theme", "keys", "time-zone")}
    # These forms ask for a queue, or cover only the user's queues.
    any_queue = {f"/console/{name}" for name in ("jobs/new", "new-schedule", "schedule-preview", "operations")}
    assert "/console/logout" in offered
    assert offered - own_account - preferences <= any_queue


async def test_live_pages_show_no_content_and_end_when_the_queues_change(root, subjects, app, store):
    async with browser(app) as visitor:  # the server remembers that this session has ended
        await visitor.post("/console/login", username="root", password=PASSWORD)
    paths = [f"/console/jobs/{subjects[1]['job_id']}", "/console/jobs", "/console/schedules/daily", "/console"]
    streams = [Stream(app, path, visitor.client.cookies["leaseforge"]) for path in [*paths, "/console/live"]]
    for stream in streams:
        await stream.wait_for("data: .*<")

    await store.run(change_account("root", roles=[Role.OPERATOR], queues=("mail",)))

    for stream in streams:
        await stream.ended()
        assert SECRET not in stream.text


@pytest.mark.parametrize("text", [f"order:{SECRET}", f"tag:order:{SECRET}", f"ORDER:{SECRET} order:{SECRET}", SECRET])
async def test_a_search_by_field_covers_only_the_callers_queues(text, root, store):
    job_id = await store.run(
        store_unchecked_job(queue="shop.eu", search=(f"order:{SECRET}",), tags=(SECRET, f"ORDER:{SECRET}"))
    )

    for headers in root.bearers:
        found = (await root.client.get("/api/jobs", params={"q": text}, headers=headers)).json()
        assert ([job["id"] for job in found["items"]], found["total"]) == ([job_id], 1)
        for path in ("/api/dlq", "/api/delayed"):
            assert (await root.client.get(path, params={"q": text}, headers=headers)).json()["items"] == []
        await check_refusal(store, await root.client.get(f"/api/jobs?q=queue:ready {text}", headers=headers), "ready")
    for path in ("/console/jobs", "/console/delayed", "/console/search/options", "/console/export/jobs.csv"):
        page = (await root.get(f"{path}?q={text}")).text
        assert set(re.findall(r"(?:jobs/|\n)([0-9a-f-]{36})", page)) == (set() if "delayed" in path else {job_id})
    assert "Searched only your queues" in await root.text(f"/console/jobs?q={text}")
    await check_refusal(store, await root.get(f"/console/jobs?q=queue:ready {text}"), "ready")
    assert not re.search(r"\d\d+ jobs", words((await root.get(f"/console/jobs/suggestions?add={text}")).text))


async def test_the_id_of_any_job_still_opens_it(root, subjects):
    job_id = subjects[1]["job_id"]

    assert (await root.get(f"/console/search?q={job_id}")).headers["location"] == f"/console/jobs/{job_id}"


async def test_an_export_has_payloads_only_of_the_callers_queues(root, store):
    await store.run(enqueue_job(new_job("echo", {"to": "ada"}, queue="shop.eu")))

    with_payloads = (await root.get("/console/export/jobs.jsonl?payloads=1")).text
    without = (await root.get("/console/export/jobs.jsonl")).text

    assert set(re.findall(r'"queue":"([^"]+)"', with_payloads)) == {"mail", "shop.eu"}
    assert ('"ada"' in with_payloads, '"queue":"ready"' in without, SECRET in without) == (True, True, False)


async def test_the_form_for_a_new_job_copies_no_payload_of_another_queue(root, subjects, store):
    example = await root.post("/console/jobs/new", type="send_email", queue="mail", step="example")

    assert "There is no job of this type" in example.text
    await check_refusal(store, await root.get(f"/console/jobs/new?like={subjects[1]['job_id']}"), "completed")


async def test_a_repeated_request_shows_no_payload_after_its_queue_was_taken_away(root, store, redis_url):
    headers = root.bearers[0] | {"Idempotency-Key": "once"}
    job = {"type": "echo", "queue": "mail", "payload": {"order": SECRET}}
    created = await root.client.post("/api/jobs", json=job, headers=headers)
    limit_root(redis_url, ["shop.*"], Role.PRODUCER)

    await check_refusal(store, await root.client.post("/api/jobs", json=job, headers=headers), "mail", "job.enqueue")
    own = await root.client.get(created.headers["location"], headers=headers)
    assert (SECRET in created.text, own.status_code, SECRET in own.text) == (True, 200, False)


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
        ("/api/batches", {"jobs": [job_in("shop.new")], "then": job_in("shop.new"), "member_of": ...}, "ready"),
        ("/api/batches/{theirs}/jobs", {"jobs": [job_in("shop.new")]}, "ready"),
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
        await check_refusal(store, await root.client.post(path.format(**batches), json=body, headers=headers), refused)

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
            assert (await stub.GetJob(wanted, metadata=metadata)).result == b""
            assert [job.result async for job in stub.WatchJob(wanted, metadata=metadata)] == [b""]

        stream = stub.EnqueueStream(metadata=as_metadata(root.bearers[0]))
        await stream.write(task("mail"))
        assert (await stream.read()).outcome == first.CREATED
        limit_root(redis_url, ["completed"])
        await stream.write(task("mail"))
        assert (await stream.read()).outcome == first.REFUSED
        stream.cancel()
        assert SECRET.encode() in (await stub.GetJob(wanted, metadata=as_metadata(root.bearers[0]))).result
    assert logged == [("queue_refused", "ready")] * 6 + [("queue_refused", "mail")]
