"""Each action through every entrance: the console's forms, the API, and the TaskForge routes.

Each is tried by a limited account and a limited token too. `test_queue_limits.py` has the reads and gRPC.
"""

import re
from typing import NamedTuple

import pytest

from leaseforge.core.queries import jobs
from leaseforge.core.queries.jobs import get_job_summary
from leaseforge.features.batches.producer import create_batch
from leaseforge.features.bulk.actions import get_operation
from leaseforge.model.validation import new_job
from leaseforge_api.action_access import RULE
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.access.route_access import AUDIT, PERMISSION
from leaseforge_auth.accounts.store import read_account
from leaseforge_auth.audit.entries import Result
from leaseforge_control.actions import catalog
from leaseforge_control.actions.catalog import ActionRule, Scope
from leaseforge_control.incidents.store import get_incident
from tests.api.alerts.conftest import hosts  # noqa: F401 (blocks name resolution and outside connections)
from tests.api.test_routes import ROUTES
from tests.console.browsing import words
from tests.console.conftest import PASSWORD
from tests.console.test_twice import browser, changes, settled, stored
from tests.control.actions.limited import audit_entry, check_refusal, create_token, limit_root

pytestmark = pytest.mark.slow

BULK = "jobs:write dlq:write delayed:write"
JOB, QUEUE, SCHEDULE = "/jobs/{job_id}", "/queues/{queue}", "/schedules/{schedule}"
OPERATION, INCIDENT, WORKER = "/operations/{operation_id}", "/incidents/{incident_id}", "/workers/{worker_id}"
USER, ALERT, STEP = "/users/{username}", "/alerts/rules/{alert}", JOB + "/steps/{number}"
OWN_SESSION, OWN_TOKEN = "/account/sessions/{session_id}/end", "/account/tokens/{token_id}/revoke"


class Row(NamedTuple):
    """An action with its console forms and its API routes. A route acts on the subject of the first form, or of `like`.

    `queue` is given where the address of the form does not tell it. An action without `audit` is not audited.
    """

    audit: str
    permissions: str
    forms: str
    routes: str = ""
    body: dict | None = None
    like: str = ""
    queue: str = ""


NEW_SCHEDULE = {"job": {"type": "echo", "queue": "ready"}, "cron": "0 5 29 2 *"}
NEW_JOB = {"type": "echo", "queue": "ready"}
EXPORTED_JOB = NEW_JOB | {"id": "00000000-0000-4000-8000-000000000001", "payload": {}}
TABLE = [
    Row("", "jobs:enqueue", "/jobs/new", "POST /api/jobs", NEW_JOB),
    Row("", "jobs:enqueue", "", "POST /api/jobs/bulk", {"jobs": [NEW_JOB]}, "/jobs/new"),
    Row("", "jobs:enqueue", "", "POST /api/jobs/import", {"jobs": [EXPORTED_JOB]}, "/jobs/new"),
    Row("", "jobs:enqueue", "", "POST /api/batches", {"jobs": [NEW_JOB], "then": NEW_JOB}, "/jobs/new"),
    Row("", "jobs:enqueue", "", "POST /api/batches/*/jobs", {"jobs": [NEW_JOB]}, "/jobs/new"),
    Row("", "jobs:enqueue", "", "POST /enqueue", {"type": "echo"}, "/jobs/new", queue="default"),
    Row(
        "jobs.export", "jobs:read", "", "GET /console/export/jobs.csv,GET /console/export/jobs.jsonl", like="/jobs/new"
    ),
    Row("jobs.reveal", "payloads:reveal", "/export/secrets.jsonl", queue="ready"),
    Row("job.retry", "jobs:write", f"{JOB}/retry {JOB}/edit/retry", "POST /api/jobs/*/retry"),
    Row("job.edit", "jobs:write", f"{JOB}/edit/run", "POST /api/jobs/*/edit", {"payload": {"mended": True}}),
    Row("job.requeue", "jobs:write", f"{JOB}/requeue", "POST /api/jobs/*/requeue"),
    Row("job.promote", "delayed:write", f"{JOB}/promote", "POST /api/delayed/*/promote"),
    Row("job.move", "jobs:write", f"{JOB}/move"),
    Row("job.reprioritise", "jobs:write", f"{JOB}/reprioritise", "POST /api/jobs/*/reprioritise", {"priority": 3}),
    Row("job.reschedule", "jobs:write", f"{JOB}/reschedule", "POST /api/jobs/*/reschedule", {"delay_seconds": 600}),
    Row("job.cancel", "jobs:write", f"{JOB}/cancel", "POST /api/jobs/*/cancel"),
    Row("job.cancel", "delayed:write", "", "DELETE /api/delayed/*", like=f"{JOB}/promote"),
    Row("job.delete", "jobs:write", f"{JOB}/delete", "DELETE /api/jobs/*", like=f"{JOB}/retry"),
    Row("job.restore", "jobs:write dlq:write", f"{JOB}/restore", "POST /api/jobs/*/restore"),
    Row("job.reveal", "payloads:reveal", f"{JOB}/reveal", "POST /api/jobs/*/reveal", {"reason": "a ticket"}),
    Row("job.inspect", "jobs:write", f"{JOB}/stack", "POST /api/leases/*/stack"),
    Row("job.restart", "jobs:write", f"{JOB}/restart", "POST /api/leases/*/restart"),
    Row("job.decide", "jobs:approve", f"{STEP}/decision", "POST /api/jobs/*/steps/*/decision", {"approved": True}),
    Row("job.skip", "jobs:write", f"{STEP}/skip", "POST /api/jobs/*/steps/*/skip"),
    Row("job.signal", "jobs:write jobs:enqueue", f"{STEP}/signal", "POST /api/jobs/*/signals", {"name": ...}),
    Row("job.decide", "jobs:approve", "/waits/decision", queue="approval"),
    Row("job.signal", "jobs:write", "/waits/signal", queue="signal"),
    Row("job.skip", "jobs:write", "/waits/skip", queue="signal"),
    Row("job.cancel", "jobs:write", "/waits/cancel", queue="signal"),
    Row("dlq.retry", "dlq:write", "", "POST /api/dlq/*/retry,POST /dlq/*/retry", like=f"{JOB}/retry"),
    Row("dlq.delete", "dlq:write", "", "DELETE /api/dlq/*", like=f"{JOB}/retry"),
    Row("dlq.purge", "dlq:write", "", "POST /api/dlq/purge", like="/resume-schedules", queue="*"),
    Row("dlq.mark_known", "dlq:write", "/failed/known", "POST /api/dlq/groups/known", {"queue": ..., "group": ...}),
    Row("queue.pause", "queues:write", f"{QUEUE}/pause", "POST /api/queues/*/pause"),
    Row("queue.resume", "queues:write", f"{QUEUE}/resume", "POST /api/queues/*/resume"),
    Row("queue.pause", "queues:write", "/selected-queues/pause"),
    Row("queue.resume", "queues:write", "/selected-queues/resume"),
    Row("queue.forgive", "queues:write", f"{QUEUE}/forgive", "POST /api/queues/*/forgive"),
    Row("queue.purge", "queues:write", f"{QUEUE}/purge", "POST /api/queues/*/purge"),
    Row("queue.configure", "queues:write", f"{QUEUE}/settings", "PATCH /api/queues/*", {"max_running": 7}),
    Row("bulk.create", BULK, "/operations", "POST /api/bulk", {"action": "retry", "q": "queue:dead"}, queue="dead"),
    Row("bulk.run", BULK, f"{OPERATION}/run", "POST /api/bulk/*/run"),
    Row("bulk.pause", BULK, f"{OPERATION}/pause", "POST /api/bulk/*/pause"),
    Row("bulk.abort", BULK, f"{OPERATION}/abort {OPERATION}/discard", "POST /api/bulk/*/abort"),
    Row("schedule.save", "schedules:write", f"{SCHEDULE}/edit /new-schedule", "PUT /api/schedules/*", NEW_SCHEDULE),
    Row("schedule.preview", "schedules:write", "/schedule-preview"),
    Row("schedule.pause", "schedules:write", f"{SCHEDULE}/pause", "POST /api/schedules/*/pause"),
    Row("schedule.resume", "schedules:write", f"{SCHEDULE}/resume", "POST /api/schedules/*/resume"),
    Row("schedule.run", "schedules:write", f"{SCHEDULE}/run", "POST /api/schedules/*/run"),
    Row("schedule.skip", "schedules:write", f"{SCHEDULE}/skip", "POST /api/schedules/*/skip"),
    Row("schedule.delete", "schedules:write", f"{SCHEDULE}/delete", "DELETE /api/schedules/*"),
    Row("schedule.pause_all", "schedules:write", "/pause-schedules", queue="*"),
    Row("schedule.resume_all", "schedules:write", "/resume-schedules", queue="*"),
    Row("incident.acknowledge", "incidents:write", f"{INCIDENT}/acknowledge", "POST /api/incidents/*/acknowledge"),
    Row("incident.mute", "incidents:write", f"{INCIDENT}/mute", "POST /api/incidents/*/mute"),
    Row("incident.unmute", "incidents:write", f"{INCIDENT}/unmute", "POST /api/incidents/*/unmute"),
    Row(
        "incident.assign", "incidents:write", f"{INCIDENT}/assign", "POST /api/incidents/*/assign", {"assignee": "dora"}
    ),
    Row("worker.quiet", "workers:write", f"{WORKER}/quiet", "POST /api/workers/*/quiet"),
    Row("worker.resume", "workers:write", f"{WORKER}/resume", "POST /api/workers/*/resume"),
    Row("worker.quiet", "workers:write", "/selected-workers/quiet"),
    Row("worker.resume", "workers:write", "/selected-workers/resume"),
    Row("worker.stop", "workers:write", f"{WORKER}/stop", "POST /api/workers/*/stop"),
    Row("worker.dismiss", "workers:write", f"{WORKER}/dismiss"),
    Row("alert.save", "alerts:write", f"{ALERT}/edit /alerts/new", "PUT /api/alerts/*", {"url": ""}),
    Row("alert.test", "alerts:write", f"{ALERT}/test", "POST /api/alerts/*/test"),
    Row("alert.delete", "alerts:write", f"{ALERT}/delete", "DELETE /api/alerts/*"),
    Row("view.save", "jobs:read", "/views"),
    Row("view.rename", "jobs:read", "/views/{view_id}/rename"),
    Row("view.delete", "jobs:read", "/views/{view_id}/delete"),
    Row(
        "user.create",
        "users:write",
        "/new-user",
        "POST /api/users",
        {"username": "new", "roles": ["viewer"], "password": PASSWORD},
    ),
    Row(
        "user.change",
        "users:write",
        f"{USER}/disable {USER}/enable {USER}/roles {USER}/end-date {USER}/password",
        "PATCH /api/users/*",
        {"disabled": True},
    ),
    Row("user.delete", "users:write", f"{USER}/delete", "DELETE /api/users/*"),
    Row("user.logout", "users:write", f"{USER}/logout", "POST /api/users/*/logout"),
    Row("user.logout", "", "/account/logout", "POST /api/sessions/end-all"),
    Row("session.revoke", "users:write", USER + "/sessions/{session_id}/end", "DELETE /api/users/*/sessions/*"),
    Row("session.revoke", "", OWN_SESSION, "DELETE /api/sessions/*"),
    Row("token.create", "", "/account/tokens/new", "POST /api/tokens", {"name": "deploy", "role": "viewer"}),
    Row("token.revoke", "", OWN_TOKEN, "DELETE /api/tokens/*"),
    Row("token.revoke", "tokens:write", "/tokens/{token_id}/revoke"),
]
"""`...` in a body stands for the value of the form's field with that name."""
ENTRANCES = [
    pytest.param(row, entrance, id=entrance)
    for row in TABLE
    for entrance in [*(f"POST /console{form}" for form in row.forms.split()), *filter(None, row.routes.split(","))]
]


def without_names(route):
    return re.sub(r"\{\w+\}", "*", str(route))


DECLARED = {without_names(route): route.opt for route in ROUTES if RULE in route.opt}


def test_the_table_has_every_entrance_and_every_rule():
    assert sorted(without_names(case.id) for case in ENTRANCES) == sorted(DECLARED)
    assert {opt[RULE] for opt in DECLARED.values()} == {
        rule for rule in vars(catalog).values() if isinstance(rule, ActionRule)
    }


def test_every_audited_route_has_a_phrase_with_both_forms_of_its_verb():
    names = {route.opt[AUDIT] for route in ROUTES if AUDIT in route.opt}
    assert "job.retry" in names
    for name in names:
        assert re.match(r"\w+/\w+ ", catalog.PHRASES[name]), name


async def queue_of(store, subject, form):
    if "job_id" in subject:
        return (await store.run(get_job_summary(subject["job_id"], with_deleted=True))).queue
    if "incident_id" in subject:
        return (await store.run(get_incident(subject["incident_id"]))).incident.queue
    if "operation_id" in subject:
        return (await store.run(get_operation(subject["operation_id"]))).order.query.values("queue")[0]
    return "ready" if "schedule" in subject else subject.get("queue") or form.fields["queue"]


@pytest.mark.parametrize(("row", "entrance"), ENTRANCES)
async def test_an_action_is_audited_and_refuses_callers_who_are_limited_to_other_queues(
    row, entrance, installation, app, store, redis_url, tokens, monkeypatch
):
    method, path = entrance.split()
    is_form = entrance.startswith("POST /console")
    template = path if is_form else "/console" + (row.like or row.forms.split()[0])
    form, opt = installation.forms[template], DECLARED[without_names(entrance)]
    subject = re.match(re.sub(r"\{(\w+)\}", r"(?P<\1>[^/?]+)", template), form.action).groupdict()
    installation.put_back(redis_url)
    if path.startswith("/api/batches/"):
        batch = create_batch([new_job("echo", queue="ready")], new_job("echo", queue="ready"), within_ms=600_000)
        subject = {"job_id": (await store.run(batch)).id}
    bearer = {"Authorization": f"Bearer {tokens.issue(await store.run(read_account('root'))).token}"}
    body = row.body and {name: form.fields[name] if value is ... else value for name, value in row.body.items()}
    monkeypatch.setattr("leaseforge_auth.audit.quota.BURST", 1_000_000)  # all cases share one account
    queue = "*" if opt[RULE].scope is Scope.GLOBAL else row.queue
    limited_token = await create_token(store, ["other", "dead.*"])

    is_schedule_by_name = "schedule" in subject and not is_form and method != "PUT"

    async def send(headers):
        if is_form:
            return await visitor.post(form.action, form.fields)
        url = path.replace("*", "{}").format(*subject.values())
        url += "?q=queue:ready&payloads=true" if method == "GET" else ""
        return await visitor.client.request(method, url, json=body, headers=headers)

    async with browser(app, installation.cookies) as visitor:
        if opt[RULE].scope is Scope.CALLER:
            limit_root(redis_url, ["other"], Role.OPERATOR)
        else:
            limit_root(redis_url, ["other", "dead.*"])
            queue = queue or await queue_of(store, subject, form)
            before = await settled(redis_url) if "operation_id" in subject else stored(redis_url)
            for headers in [bearer] if path.startswith("/console") else [bearer, limited_token]:
                refused = await send(headers)
                if path.startswith(("/console/waits/", f"/console{JOB}/delete")):  # they report a job that is gone
                    assert refused.status_code == 303
                elif subject.keys() & {"job_id", "operation_id", "incident_id"} or is_schedule_by_name:
                    assert (refused.status_code, "send_email" in refused.text) == (404, False)
                else:
                    await check_refusal(store, refused, queue, opt[RULE].audit)
            assert changes(before, stored(redis_url)) == {}
            limit_root(redis_url, None if queue == "*" else [queue, form.fields.get("to_queue", queue)])
        answer = await send(bearer)

    assert answer.status_code < 400, words(answer.text)
    assert (opt.get(AUDIT, ""), " ".join(opt.get(PERMISSION, ()))) == (row.audit, row.permissions)
    if not row.audit:
        assert "x-audit-id" not in answer.headers
        return
    outcome = await audit_entry(store, answer)
    assert (outcome.action, outcome.user) == (row.audit, "root")
    # The furnished alert rule has no destination.
    assert outcome.result is (Result.FAILED if row.audit == "alert.test" else Result.OK)
    if row.audit.startswith("bulk."):
        await settled(redis_url)


@pytest.mark.parametrize("path", ["/api/jobs/{}/retry", "/api/dlq/{}/retry", "/dlq/{}/retry"])
async def test_a_retry_searches_the_queues_once(path, installation, app, store, redis_url, tokens, monkeypatch):
    installation.put_back(redis_url)
    job_id = installation.forms[f"/console{JOB}/retry"].action.split("/")[3]
    bearer = {"Authorization": f"Bearer {tokens.issue(await store.run(read_account('root'))).token}"}
    searches, search = [], jobs.find_queues_with
    monkeypatch.setattr(jobs, "find_queues_with", lambda key: searches.append(key) or search(key))
    async with browser(app) as visitor:
        answer = await visitor.client.post(path.format(job_id), headers=bearer)

    assert (answer.status_code, searches) == (200, [f"job:{job_id}"])
