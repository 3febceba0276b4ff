import json
from urllib.parse import parse_qs, urlsplit

import pytest

from leaseforge import Client
from leaseforge.model.errors import SettingsError
from leaseforge_api.compat import list_notices, repeat_with_old_kinds
from leaseforge_api.settings import ServerSettings
from leaseforge_api.system.schemas import finding
from leaseforge_control.incidents.model import Incident
from tests.console.conftest import another, app, redis_url, settings, store, viewer  # noqa: F401 - fixtures
from tests.support import eventually_sync
from tests.support.leaseforge_processes import SECRET

ID = "0b0e1f0c-7f0b-4c59-9d55-0d9a3f6f3a11"


@pytest.fixture
def api(api_server):
    with api_server.process.client(api_server.admin) as client:
        yield client


@pytest.mark.parametrize(
    ("sent", "shown"),
    [
        ({"kind": "fixed", "base_seconds": 40}, ("fixed", 40, 40)),
        ({"base_seconds": 1, "cap_seconds": 60}, ("exponential", 1, 60)),
    ],
)
def test_jobs_take_and_show_a_backoff(api, sent, shown):
    created = api.post("/api/jobs", json={"type": "work", "backoff": sent}).json()
    api.post("/api/jobs/bulk", json={"jobs": [{"type": "work", "backoff": sent}]})

    jobs = [created, api.get(f"/api/jobs/{created['id']}").json(), *api.get("/api/jobs").json()["items"]]

    assert [tuple(job["backoff"].values()) for job in jobs] == [shown] * 4
    assert [(job["retry_delay_seconds"], job["max_retry_delay_seconds"]) for job in jobs] == [shown[1:]] * 4


@pytest.mark.parametrize(
    ("path", "body", "field"),
    [
        ("/api/jobs", {"type": "work", "backoff": {}, "retry_delay_seconds": 1}, "backoff"),
        ("/api/jobs", {"type": "work", "backoff": {"kind": "linear"}}, "backoff.kind"),
        ("/api/bulk", {"action": "delete", "filter": {"queue": "a"}, "q": "queue:b"}, "filter"),
        ("/api/bulk", {"action": "delete", "filter": {}}, "q"),
        ("/api/bulk", {"action": "delete"}, "q"),
    ],
)
def test_unclear_requests_are_refused(api, path, body, field):
    answer = api.post(path, json=body)

    assert (answer.status_code, [error["field"] for error in answer.json()["errors"]]) == (400, [field])


@pytest.mark.parametrize(
    ("filter", "total"),
    [
        ({"queue": "mail", "type": "send", "tag": "a b"}, 1),
        ({"states": ["ready", "scheduled"], "created_since": "2020-01-01T00:00:00Z"}, 3),
        ({"state": "scheduled", "created_until": "2999-01-01T00:00:00Z"}, 1),
        ({"ids": [ID]}, 1),
        ({"state": "dead", "groups": [{"queue": "mail", "key": "0123456789abcdef"}]}, 0),
    ],
)
def test_bulk_operations_take_and_show_a_filter(api, api_server, filter, total):
    with Client(api_server.redis_url) as client:
        client.enqueue("send", queue="mail", tags=["a b"], id=ID)
        client.enqueue("send", queue="mail", delay=600)
        client.enqueue("send")

    created = api.post("/api/bulk", json={"action": "delete", "filter": filter})
    eventually_sync(lambda: api.get(created.headers["location"]).json()["state"] != "collecting")

    operation = api.get(created.headers["location"]).json()
    assert (operation["filter"], operation["counts"]["total"]) == (filter, total)


def test_filter_that_lacks_a_term_of_the_query_cannot_be_sent_again(api):
    shown = api.post("/api/bulk", json={"action": "delete", "q": "state:ready -type:keep"}).json()["filter"]

    assert shown == {"state": "ready", "q": "-type:keep"}
    assert api.post("/api/bulk", json={"action": "delete", "filter": shown}).status_code == 400


def test_event_stream_has_the_topic_notices(api):
    with api.stream("GET", "/api/events?topics=notices") as stream:
        start = next(line for line in stream.iter_lines() if line.startswith("data: "))

    assert json.loads(start.removeprefix("data: "))["topics"] == ["notices"]


def test_damaged_queue_is_found_under_its_old_kind():
    incident = Incident("queue_damaged", "Cannot read mail", "", None, queue="mail")

    assert [(key, notice.kind) for key, notice in list_notices([incident]).items()] == [
        ("foreign_keys:mail", "foreign_keys")
    ]
    assert [found.kind for found in repeat_with_old_kinds([finding(incident)])] == ["queue_damaged", "foreign_keys"]


@pytest.mark.parametrize(
    ("link", "path", "q"),
    [
        ("/dead", "/failed", None),
        ("/dead?queue=mail", "/failed", "queue:mail"),
        ("/dead/jobs?type=send&within=900", "/jobs", "state:dead type:send finished:900s"),
        ("/delayed?type=send", "/jobs", "state:scheduled state:retrying type:send"),
        ("/jobs?state=ready&tag=a+b&text=boom&queue=", "/jobs", 'state:ready tag:"a b" error:boom'),
        ("/export/jobs.csv?state=dead&type=send", "/export/jobs.csv", "state:dead type:send"),
        ("/export/dead.jsonl", "/export/jobs.jsonl", "state:dead"),
        ("/find?q=mail", "/search", "mail"),
        ("/palette?q=mail", "/search/options", "mail"),
        (f"/dead/{ID}/delete", f"/jobs/{ID}/delete", None),
    ],
)
async def test_console_links_lead_to_the_same_jobs(viewer, link, path, q):  # noqa: F811
    answer = await viewer.client.get("/console" + link)

    target = urlsplit(answer.headers["location"])
    assert (target.path, parse_qs(target.query).get("q", [None])) == ("/console" + path, [q])


def test_allowed_origins_stop_the_start_and_name_the_new_setting():
    environ = {
        "LEASEFORGE_AUTH_SECRET": SECRET,
        "LEASEFORGE_OIDC_ISSUER": "https://login.example.com",
        "LEASEFORGE_OIDC_ALLOWED_ORIGINS": "https://app.example.com",
    }

    with pytest.raises(SettingsError, match="set LEASEFORGE_OIDC_RETURN_URLS"):
        ServerSettings.read(environ)
