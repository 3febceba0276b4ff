"""For a limited account or token, the jobs of other queues do not exist on any page, route, export or stream.

The routes come from the application, so a new one is tried too.
"""

import re
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest
from msgspec import structs

from leaseforge.core.transitions.actions.queues import pause_queue
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.core.transitions.outbox.follow_ups import forward_follow_ups
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.bulk.actions import create_operation
from leaseforge.features.bulk.model import BulkAction, BulkRequest
from leaseforge.features.schedules.actions import save_schedule
from leaseforge.features.search.find import find_jobs
from leaseforge.features.statistics.history import WEEK_S
from leaseforge.features.workers.crashes import record_crash
from leaseforge.features.workers.model import RecentAttempts, ReportedJob, TypeAttempts
from leaseforge.features.workers.registration import register_worker
from leaseforge.model.keys import SYSTEM
from leaseforge.model.query import parse_query
from leaseforge.model.schedule import Schedule
from leaseforge.model.steps import Child, StepKind, Wait
from leaseforge.model.validation import new_job
from leaseforge_api.action_access import RULE
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.access.route_access import CHECKS_QUEUES, PUBLIC
from leaseforge_auth.accounts.saved_views import save_view
from leaseforge_auth.accounts.store import change_account, create_account, read_account
from leaseforge_control.incidents.store import list_open, sync_incidents
from tests.api.support import kill_job, worker_report
from tests.api.test_routes import ROUTES
from tests.console.browsing import words
from tests.console.conftest import PASSWORD, PASSWORD_HASH
from tests.console.furnished import Texts, furnish, read, walk
from tests.console.test_twice import Installation, browser
from tests.console.web.test_stream import Stream
from tests.control.actions.limited import check_refusal, create_token, limit_root
from tests.support.history import plant_runs
from tests.support.invalid_data import store_unchecked_job
from tests.support.live_queue import LiveQueue
from tests.support.raw_client import raw_client
from tests.support.steps import child_of, save, start

pytestmark = pytest.mark.slow

SECRET = "zq4711"
"""In every field of the jobs of all furnished queues. Callers here are limited to `mail` and `shop.*`."""
OWN = ["mail", "shop.*"]
TEXTS = Texts(
    **dict.fromkeys(("type", "progress", "log", "tag", "unique_key", "producer", "error_kind", "error"), SECRET),
    payload={"order": SECRET},
    result=f'"{SECRET}"'.encode(),
    search=(f"order:{SECRET}",),
    tracestate=f"shop={SECRET}",
)

SHOW_JOBS = """
    /api/approvals /api/bulk /api/delayed /api/dlq /api/dlq/groups /api/events /api/incidents /api/jobs /api/leases
    /api/jobs/{job_id} /api/jobs/{job_id}/log /api/jobs/{job_id}/steps /api/metrics/trends /api/metrics/types
    /api/queues /api/queues/{name}/held-keys /api/schedules /api/system/health /api/workers /dlq /jobs/{job_id}
    /console /console/delayed /console/export/jobs.csv /console/export/jobs.jsonl /console/failed /console/incidents
    /console/jobs /console/jobs/suggestions /console/jobs/{job_id} /console/leases /console/metrics
    /console/metrics/types.csv /console/operations /console/queues/{queue} /console/schedules /console/search/options
    /console/waits /console/workers/{worker_id}
"""
"""These routes must show the marker to an unlimited caller. Otherwise its absence would prove nothing."""

QUERIES = {
    "/api/events": ["job={job_id}"],
    "/api/schedule-preview": ["cron=0 3 * * *"],
    "/api/incidents": ["", "state=closed"],
    "/api/jobs": ["", "q=id:{job_id}", "arguments=order", "state=deleted"],
    "/console/incidents": ["", "state=closed"],
    "/console/jobs": ["", "q=state:dead", "q={job_id}", "q=zq47", "arguments=order"],
    "/console/jobs/new": ["", "like={job_id}"],
    "/console/jobs/suggestions": ["add=zq", "add=type:"],
    "/console/export/jobs.csv": ["", "payloads=1"],
    "/console/export/jobs.jsonl": ["", "payloads=1"],
    "/console/operations/new": ["action=retry&q=queue:{queue}"],
    "/console/queues/{queue}": ["by=Order"],
    "/console/selected-queues": ["action=pause&queue={queue}"],
    "/console/waits": ["", "q=state:approval"],
    "/console/waits/confirm": ["action=skip&wait={waiting_id}.1"],
    "/console/search": ["q=zq", "q=state:dead"],
    "/console/search/options": ["q=zq", "q=state:dead", "q={job_id}"],
}
"""The query strings of a route, if the empty one is not enough."""
GETS = [route for route in ROUTES if route.method == "GET" and not route.opt.get(PUBLIC)]
DIALOGS = [route for route in GETS if RULE not in route.opt and CHECKS_QUEUES in route.opt]
DIALOGS_FOR_ANY_QUEUE = ["/console/export", "/console/jobs/new", "/console/new-schedule"]


@pytest.fixture(scope="module")
async def subjects(store, app, redis_url):
    """The furnished installation with the session of `root`, and a value of another queue for each path parameter."""
    await store.run(create_account("root", password_hash=PASSWORD_HASH, roles=[Role.ADMIN], origin="api"))
    await furnish(store, TEXTS)
    for _ in range(100):  # the overview names the most frequent value of a large backlog
        await store.run(store_unchecked_job(queue="held", search=TEXTS.search, key=SECRET))
    await store.run(store_unchecked_job(queue="ready", key=SECRET))
    await store.run(pause_queue("ready", key=SECRET, reason=SECRET))
    await store.run(save_schedule(SECRET, new_job(SECRET, queue="ready"), Schedule(cron="0 3 29 2 *")))
    await store.run(enqueue_job(new_job("echo", queue="mail")))
    with raw_client(redis_url) as raw:
        for ago_s in (0, WEEK_S):
            for queue, job_type, jobs in (("completed", SECRET, 40), ("mail", "echo", 2)):
                for place in (queue, SYSTEM):
                    plant_runs(raw, job_type, 10, ago_s=ago_s, jobs=jobs, queue=place)
    await add_shared_workers(store)
    query = parse_query(f"queue:ready order:{SECRET}")
    await store.run(create_operation("op", BulkRequest(BulkAction.CANCEL, query, "dora")))
    await save_view(store, "dora", list_name="jobs", name="An order", query=f"q=order:{SECRET}")
    [incident] = [record for record in await store.run(list_open()) if record.incident.queue == "a"]
    for hours in (1, 2):  # closes the other incident
        await store.run(sync_incidents([incident.incident], datetime.now(UTC) + timedelta(hours=hours)))
    made = Installation()
    async with browser(app) as visitor:
        await visitor.post("/console/login", username="root", password=PASSWORD)
        made.remember(redis_url, visitor)
    names = {"name": "ready", "queue": "ready", "schedule": "daily", "operation_id": "op", "username": "dora"}
    names |= {"job_id": await first_id(store, "completed"), "waiting_id": await first_id(store, "approval")}
    return made, names | {"number": "1", "incident_id": incident.id, "worker_id": "w%2F13", "alert": "on-call"}


async def first_id(store, queue):
    return (await store.run(find_jobs(parse_query(f"queue:{queue}")))).items[0].id


async def add_shared_workers(store):
    """Adds a running and a crashed worker that serve `mail`, and hold a job of another queue."""
    job = ReportedJob(await first_id(store, "running"), "running", SECRET, 1, 0)
    for pid, name in enumerate(("shared", "crashed"), start=1):
        report = structs.replace(
            worker_report(name),
            host="node-2",
            pid=pid,
            queues=("mail", "running"),
            running=(job,),
            running_count=1,
            abandoned=(job,),
            attempts=RecentAttempts(0, 9, (TypeAttempts("running", SECRET, 0, 9),)),
            ttl_ms=3_600_000,
        )
        await store.run(register_worker(report))
    await store.run(record_crash("node-2", 2, 137, SECRET))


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


def addresses(route, names):
    """Returns the addresses of a route, with the values of `names` for its parameters."""
    templates = (f"{route.template}?{query}" for query in QUERIES.get(route.template, [""]))
    return [re.sub(r"\{(\w+)\}", lambda found: names.get(found[1], "0"), each) for each in templates]


async def all_addresses(route, subjects, store):
    """Names subjects of other queues, then the caller's own."""
    theirs, mail_id = subjects[1], await first_id(store, "mail")
    own = {"name": "mail", "queue": "mail", "job_id": mail_id, "worker_id": "shared"}
    dead = {"job_id": await first_id(store, "dead"), "worker_id": "crashed"}
    return dict.fromkeys(path for names in ({}, dead, own) for path in addresses(route, theirs | names))


async def find_markers(store):
    """Returns a pattern for the marker and for the ids of the jobs of other queues, as pages shorten them."""
    jobs = (await store.run(find_jobs(parse_query("-queue:mail -queue:held"), limit=100))).items
    return re.compile("|".join([SECRET, *(rf"\b{job.id[:8]}" for job in jobs)]), re.IGNORECASE)


def find_leaks(markers, path, text):
    """An answer may repeat what its address has."""
    return {found for found in markers.findall(text) if found not in path}


async def test_no_route_shows_a_job_of_another_queue(root, subjects, store, redis_url, subtests):
    markers, showing = await find_markers(store), set()
    for route in GETS:
        if route.template == "/console/live":
            continue  # a stream without an end, see below
        paths = await all_addresses(route, subjects, store)
        if route.template == "/api/events":
            paths.popitem()  # the same for the caller's own job
        limit_root(redis_url, None)
        for path in paths:  # first, so that the caches have the data of all queues
            text = (await root.client.get(path, headers=root.bearers[0])).text
            if SECRET in text.rpartition("<main")[2]:  # the bell has it on every page
                showing.add(route.template)
                break
        limit_root(redis_url, OWN)
        for path in paths:
            for headers in root.bearers[: 1 if route.is_console else 2]:
                answer = await root.client.get(path, headers=headers)
                with subtests.test(path):
                    assert answer.status_code < 500
                    assert not find_leaks(markers, path, answer.text + answer.headers.get("location", ""))

    assert showing >= set(SHOW_JOBS.split())


async def test_no_live_page_streams_a_job_of_another_queue(root, subjects, app, store, redis_url):
    await store.run(create_account("watcher", password_hash=PASSWORD_HASH, roles=[Role.ADMIN], origin="api"))
    async with browser(app) as watcher:  # shares each topic with the limited user
        await watcher.post("/console/login", username="watcher", password=PASSWORD)
    markers, streamed = await find_markers(store), []
    pages = [route for route in GETS if route.is_console and CHECKS_QUEUES not in route.opt]
    for route in pages:
        for path in await all_addresses(route, subjects, store):
            streams = [Stream(app, path, each.client.cookies["leaseforge"]) for each in (watcher, root)]
            for stream in streams:
                await stream.answered()
            for stream in streams:
                if stream.content_type.startswith("text/event-stream"):
                    streamed.append(await stream.wait_for("event: (beat|gone|trouble)"))
            for stream in streams:
                await stream.close()
            assert not find_leaks(markers, path, streams[1].text), path

    assert sum(SECRET in text for text in streamed) > 10


async def test_the_event_stream_has_only_the_callers_queues_and_ends_when_they_change(root, app, store, redis_url):
    limit_root(redis_url, None)
    unlimited = Stream(app, "/api/events", "", headers=root.bearers[0])
    await unlimited.wait_for("event: synced")
    limited = Stream(app, "/api/events", "", headers=root.bearers[1])
    await limited.wait_for("event: synced")

    await kill_job(store, "dead")
    await kill_job(store, "mail")
    app.state.live.refresh()

    await unlimited.wait_for('event: job\ndata: [^\n]*"queue":"dead"')
    await limited.wait_for('event: job\ndata: [^\n]*"mail"')
    await limited.close()
    assert not find_leaks(await find_markers(store), "", limited.text)
    assert set(re.findall(r"event: (\w+)", limited.text)) == {"start", "queue", "worker", "job", "synced"}
    limit_root(redis_url, OWN)
    await unlimited.wait_for("not-authenticated")
    await unlimited.close()


async def test_a_subject_of_another_queue_is_not_found(root, subjects, subtests):
    by_id = [route for route in GETS if re.search(r"\{(job_id|operation_id|incident_id|schedule)\}", route.template)]

    assert by_id
    for route in by_id:
        with subtests.test(str(route)):
            [path] = addresses(route, subjects[1])
            assert (await root.client.get(path, headers=root.bearers[1])).status_code == 404


@pytest.mark.parametrize("queue", ["dead", "unknown"])
async def test_a_request_that_names_another_queue_is_refused(queue, root, store, subtests):
    by_parameter = """
        /api/jobs /api/dlq /api/dlq/groups /api/delayed /api/leases /api/approvals /api/schedules /api/jobs/history
        /api/metrics/throughput /api/metrics/types /api/metrics/history /api/metrics/trends /console/leases
        /console/waits /console/schedules /console/metrics /console/metrics/types.csv /console/jobs/history
    """
    by_search = """
        /api/jobs /api/dlq /console/jobs /console/failed /console/delayed /console/waits /console/export
        /console/export/jobs.csv
    """
    in_path = [route for route in GETS if re.search(r"/queues/\{", route.template)]
    paths = [path for route in in_path for path in addresses(route, {"name": queue, "queue": queue})]
    paths += [f"{path}?queue={queue}" for path in by_parameter.split()]
    paths += [f"{path}?q=queue:mail queue:{queue}" for path in by_search.split()]

    for path in paths:
        with subtests.test(path):
            await check_refusal(store, await root.client.get(path, headers=root.bearers[1]), queue)


async def test_lists_and_their_totals_have_the_callers_own_subjects(root, store):
    await kill_job(store, "shop.eu")
    await store.run(save_schedule("own", new_job("echo", queue="mail"), Schedule(cron="0 3 29 2 *")))
    for name in ("first", "second"):
        await store.run(create_operation(name, BulkRequest(BulkAction.CANCEL, parse_query("queue:mail"), "dora")))
    [record] = await store.run(list_open())
    own = replace(record.incident, queue="mail")
    await store.run(sync_incidents([record.incident, own], datetime.now(UTC)))

    async def get(path):
        return (await root.client.get(path, headers=root.bearers[1])).json()

    totals = {"jobs": 2, "queues": 2, "dlq": 1, "dlq/groups": 1, "schedules": 1, "bulk": 2, "incidents": 1}
    assert {name: (await get(f"/api/{name}"))["total"] for name in totals} == totals
    assert (await get("/api/incidents?state=closed"))["total"] == 0
    assert (await get("/api/system/stats"))["dead"] == 1
    assert (await get("/api/metrics/history"))["total"]["completed"] == 2
    assert sum(point["completed"] for point in (await get("/api/metrics/throughput?step=300"))["points"]) == 2
    first = await get("/api/bulk?limit=1")
    second = await get(f"/api/bulk?limit=1&cursor={first['next']}")
    assert ({first["items"][0]["id"], second["items"][0]["id"]}, second["next"]) == ({"first", "second"}, None)
    assert (await get("/api/workers/shared"))["queues"] == ["mail"]


async def test_a_caller_whose_queues_do_not_exist_yet_gets_empty_lists(root, redis_url):
    limit_root(redis_url, ["new.*"])

    assert (await root.client.get("/api/jobs", headers=root.bearers[0])).json()["items"] == []
    assert (await root.get("/console/export/jobs.jsonl?payloads=1")).text == ""


@pytest.mark.parametrize(("parent_queue", "child_queue"), [("shop.eu", "billing"), ("billing", "shop.eu")])
@pytest.mark.parametrize("outcome", [Outcome.COMPLETE, Outcome.FAIL])
async def test_no_route_shows_a_parent_or_child_in_another_queue(
    parent_queue, child_queue, outcome, root, store, redis_url
):
    parent_text, child_text = (SECRET if queue == "billing" else "own" for queue in (parent_queue, child_queue))
    with LiveQueue(redis_url, parent_queue) as parents, LiveQueue(redis_url, child_queue) as children:
        parent = start(parents, type=parent_text)
        save(parents, parent, "charge", f'"{parent_text}"'.encode())
        child = replace(child_of(parent, child_queue), type=child_text)
        wait = Wait(StepKind.CHILDREN, "map", 600_000, children=(Child(child.id, child.queue),))
        parents.settle(parent, Outcome.SUSPEND, wait=wait, follow_ups=(child,))
        parents.run(forward_follow_ups(parent_queue))
        failure = {"error_kind": child_text, "error_message": child_text, "max_attempts": 1}
        ending = failure if outcome is Outcome.FAIL else {"result": f'"{child_text}"'.encode()}
        children.settle(children.claim_one(), outcome, **ending)
        children.run(forward_follow_ups(child_queue))
    own_id, other_id = (parent.id, child.id) if parent_queue == "shop.eu" else (child.id, parent.id)
    routes = [route for route in GETS if "{job_id}" in route.template]
    paths = {path for route in routes for n in "12" for path in addresses(route, {"job_id": own_id, "number": n})}
    paths |= {f"/console/jobs/{own_id}/result?step=2", "/api/jobs", "/console/jobs", "/console/export/jobs.jsonl"}

    for path in paths:
        answer = await root.client.get(path, headers=root.bearers[1])
        assert answer.status_code < 500, path
        assert SECRET not in answer.text, path
        assert f'href="/console/jobs/{other_id}' not in answer.text, path
    family = (await root.client.get(f"/api/jobs/{own_id}/family", headers=root.bearers[1])).json()
    assert [(member["id"], member["depth"]) for member in family["members"]] == [(own_id, 0)]
    if own_id == parent.id:
        body = {"reason": "a ticket", "step": 2}
        revealed = await root.client.post(f"/api/jobs/{own_id}/reveal", json=body, headers=root.bearers[1])
        await check_refusal(store, revealed, "billing")
        assert "You may not read the results" in await root.text(f"/console/jobs/{own_id}/steps/2")
    limit_root(redis_url, None)
    assert SECRET in await root.text(f"/console/jobs/{own_id}")


async def test_a_dialog_for_all_queues_says_why_it_does_not_open(root, subjects, store, subtests):
    for route in DIALOGS:
        if not re.search(r"\{(job_id|operation_id|incident_id|schedule)\}", route.template):
            with subtests.test(str(route)):
                path = addresses(route, subjects[1])[0]
                answer = (
                    await root.get(path) if route.is_console else await root.client.get(path, headers=root.bearers[1])
                )
                if route.template in DIALOGS_FOR_ANY_QUEUE:
                    assert answer.status_code == 200
                else:
                    await check_refusal(store, answer, "ready" if "ready" in path else "*", "queue.read")


async def test_pages_offer_only_links_and_forms_that_the_user_may_use(root, redis_url):
    limit_root(redis_url, ["other"], Role.OPERATOR)
    offered = set()

    async for path, answer in walk(root):
        assert answer.status_code == 200, path
        assert SECRET not in answer.text, path
        offered |= {form.action.partition("?")[0] for form in read(path, answer.text)[1]}

    own_account = {action for action in offered if action.startswith(("/console/account", "/console/views"))}
    preferences = {f"/console/{name}" for name in ("logout", "theme", "keys", "time-zone")}
    # These forms ask for a queue, or cover only the user's queues.
    any_queue = {f"/console/{name}" for name in ("jobs/new", "new-schedule", "schedule-preview", "operations")}
    assert "/console/logout" in offered
    assert offered - own_account - preferences <= any_queue


async def test_live_pages_end_when_the_queues_change(root, app, store):
    async with browser(app) as visitor:  # the server remembers that this session has ended
        await visitor.post("/console/login", username="root", password=PASSWORD)
    paths = [f"/console/jobs/{await first_id(store, 'mail')}", "/console/jobs", "/console"]
    streams = [Stream(app, path, visitor.client.cookies["leaseforge"]) for path in [*paths, "/console/live"]]
    for stream in streams:
        await stream.wait_for("data: .*<")

    await store.run(change_account("root", roles=[Role.OPERATOR], queues=("mail",)))

    for stream in streams:
        await stream.ended()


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
    await check_refusal(store, await root.get(f"/console/jobs?q=queue:ready {text}"), "ready")
    assert not re.search(r"\d\d+ jobs", words((await root.get(f"/console/jobs/suggestions?add={text}")).text))
