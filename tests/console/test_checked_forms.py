"""The forms for jobs and schedules check what they send, and save what they show."""

import json
from dataclasses import dataclass
from datetime import date

import pytest

from leaseforge import task
from leaseforge.core.queries.jobs import get_job
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.features.schedules.actions import get_schedule, save_schedule
from leaseforge.features.workers.task_info import publish_payload_schemas
from leaseforge.model.schedule import Schedule
from leaseforge.model.validation import new_job
from leaseforge_console.formatting.task_defaults import TaskDefaults
from leaseforge_console.schedules.form import ScheduleForm
from tests.console.browsing import hidden_fields, words
from tests.console.job_detail.test_edit import die, edit, send, typed_in
from tests.support.published_tasks import disable_catalog_caches, publish

NEW_JOB, NEW_SCHEDULE = "/console/jobs/new", "/console/new-schedule"
EDIT_SCHEDULE = "/console/schedules/daily/edit?queue=mail"
TIMES = {"cron": "0 3 * * *", "timezone": "UTC", "overlap": "skip", "missed": "skip"}
ANYWAY = 'name="anyway"'


@dataclass
class Period:
    since: date


@task(queue="mail")
def report(day: date, period: Period | None = None) -> None: ...


@task(queue="mail", key=lambda account: account, ordered=True)
def book(account: str, cents: int = 0, password: str = "") -> None: ...


@pytest.fixture(autouse=True)
async def _published(store, monkeypatch, _clean):
    disable_catalog_caches(monkeypatch)
    await store.run(publish(report, book))
    await store.run(publish_payload_schemas({each.name: each.payload_schema for each in (report, book)}))


async def dead(store, job_type, payload, **options):
    job = await store.run(enqueue_job(new_job(job_type, payload, queue="mail", **options)))
    await die(store)
    return job.id


async def test_new_job_marks_the_field_and_offers_to_send_anyway(operator, store):
    fields = {"type": "report", "payload.period": '{"since": "14.03.2027"}'}

    refused = await operator.submit(f"{NEW_JOB}?type=report", **fields)
    sent = await operator.post(NEW_JOB, hidden_fields(refused.text, NEW_JOB) | fields, anyway="yes")

    assert (refused.status_code, ANYWAY in refused.text) == (422, True)
    assert 'id="payload-0-help">is required' in refused.text
    assert 'id="payload-1-help">period.since must be a date' in refused.text
    job = await store.run(get_job(sent.headers["location"].rpartition("/")[2]))
    assert json.loads(job.payload) == {"period": {"since": "14.03.2027"}}


@pytest.mark.parametrize(
    ("payload", "error", "is_offered"),
    [
        ('{"day": "2027-02-30"}', "Does not fit the task: day must be a date", True),
        ("{}", "Does not fit the task: day is required.", True),
        ("{", "The JSON ends too early", False),
    ],
)
async def test_new_job_checks_json(operator, payload, error, is_offered):
    refused = await operator.submit(NEW_JOB, type="report", payload=payload)

    assert (refused.status_code, ANYWAY in refused.text) == (422, is_offered)
    assert error in words(refused.text)


async def test_duplicate_marks_a_masked_field(operator, store):
    job_id = await dead(store, "book", {"account": "acme", "password": "hunter2"}, key="acme")
    fields = {"type": "book", "payload.account": "acme", "payload.password": "••••••", "anyway": "yes"}

    opened = await operator.get(f"{NEW_JOB}?like={job_id}")
    refused = await operator.post(NEW_JOB, hidden_fields(opened.text, NEW_JOB) | fields)

    assert refused.status_code == 422
    for page in (opened.text, refused.text):
        assert 'id="payload-2-help">has a masked value' in page


async def test_edit_and_retry_checks_the_payload_at_both_steps(operator, store):
    job_id = await dead(store, "report", {"day": "2027-02-28"})
    path, wrong = f"/console/jobs/{job_id}/edit", '{"day": "2027-02-30"}'

    refused = await edit(operator, job_id, lambda _: wrong)
    fields = hidden_fields(refused.text, path) | {"payload": wrong}
    skipped_review = await operator.post(f"{path}/retry", fields)
    await send(operator, job_id, (await operator.post(path, fields, anyway="yes")).text)

    assert (refused.status_code, skipped_review.status_code, ANYWAY in refused.text) == (422, 422, True)
    assert "day must be a date" in words(refused.text)
    assert (await store.run(get_job(job_id))).payload == b'{"day":"2027-02-30"}'


async def test_an_error_does_not_show_a_stored_secret(operator, store):
    job_id = await dead(store, "book", {"account": "acme", "password": 918273645}, key="acme")

    refused = await edit(operator, job_id, str)

    assert "password must be text" in words(refused.text)
    assert "918273645" not in refused.text


@pytest.mark.parametrize(
    ("key", "edited", "status"),
    [("acme", '"globex"', 422), ("acme", '"acme", "cents": 5', 200), ("own", '"globex"', 200)],
)
async def test_edit_and_retry_refuses_to_change_the_key_of_the_task(operator, store, key, edited, status):
    job_id = await dead(store, "book", {"account": "acme"}, key=key, ordered=True)
    path = f"/console/jobs/{job_id}/edit"

    answer = await operator.submit(path, payload=f'{{"account": {edited}}}', anyway="yes")

    assert (answer.status_code, f"/jobs/new?like={job_id}" in answer.text) == (status, status == 422)


async def test_duplicate_takes_a_shortened_key_from_the_new_payload(operator, store):
    account = "https://example.com/" + "a" * 300
    job_id = await dead(store, "book", {"account": account}, key=book.job(account).key, ordered=True)

    page = await operator.get(f"{NEW_JOB}?like={job_id}")

    assert book.job(account).key not in page.text


async def test_new_schedule_names_the_missing_arguments(operator):
    form = TIMES | {"name": "daily", "type": "report"}

    empty = await operator.submit(NEW_SCHEDULE, **form)
    refused = await operator.submit(NEW_SCHEDULE, **form, payload='{"dy": "x"}')
    saved = await operator.submit(NEW_SCHEDULE, **form, payload='{"dy": "x"}', anyway="yes")

    assert (empty.status_code, refused.status_code, ANYWAY in refused.text) == (422, 422, True)
    assert "day is required; dy is unknown." in words(refused.text)
    assert "Saved daily" in saved.text


async def open_schedule(operator, store, payload, **options):
    await store.run(save_schedule("daily", new_job("echo", payload, queue="mail", **options), Schedule(every=60)))
    page = (await operator.get(EDIT_SCHEDULE)).text
    return page, TIMES | hidden_fields(page, EDIT_SCHEDULE) | {"type": "echo"}


async def test_a_schedule_saves_the_payload_that_it_shows(operator, store):
    page, form = await open_schedule(operator, store, {"to": "ada", "password": "hunter2"})

    retyped = await operator.post(EDIT_SCHEDULE, form, payload=typed_in(page), type="report")
    await operator.post(EDIT_SCHEDULE, form, payload=typed_in(page).replace("ada", "eve"))
    edited = await store.run(get_schedule("daily"))
    await operator.confirm(EDIT_SCHEDULE, form, payload="")

    assert "day is required" in words(retyped.text)
    assert "hunter2" not in page + retyped.text
    assert json.loads(edited.job.payload) == {"to": "eve", "password": "hunter2"}
    assert (await store.run(get_schedule("daily"))).job.payload == b"null"


async def test_a_marker_never_gets_the_secret_of_a_colleagues_payload(operator, store):
    page, form = await open_schedule(operator, store, {"to": "ada", "password": "hunter2"})
    await open_schedule(operator, store, {"api_key": "other", "password": "hunter2"})

    conflict = await operator.post(EDIT_SCHEDULE, form, payload=typed_in(page).replace("ada", "eve"))
    again = await operator.confirm(EDIT_SCHEDULE, form, payload=typed_in(conflict.text))

    assert (conflict.status_code, again.status_code) == (409, 422)
    assert "enter the real value" in again.text


async def test_a_payload_that_the_form_cannot_show_stays_and_is_checked_against_a_new_type(operator, store):
    page, form = await open_schedule(operator, store, b"\x00\xff", content_type="image/png")

    retyped = await operator.post(EDIT_SCHEDULE, form, type="report")
    await operator.post(EDIT_SCHEDULE, form)

    info = await store.run(get_schedule("daily"))
    assert 'name="payload"' not in page
    assert "payload does not fit this task" in words(retyped.text)
    assert (info.job.payload, info.when.cron) == (b"\x00\xff", "0 3 * * *")


async def test_a_user_who_may_not_read_a_payload_gets_no_field(store):
    info = await store.run(save_schedule("daily", new_job("echo", {"to": "ada"}), Schedule(every=60)))

    form = ScheduleForm.of(info, TaskDefaults(), with_payload=False)

    assert (form.has_payload_field, form.to_job("bob").payload) == (False, info.job.payload)


@pytest.mark.parametrize(
    ("path", "fields"),
    [
        (NEW_JOB, {"type": "echo", "payload": "{}", "at": "2020-01-01T00:00"}),
        (NEW_JOB, {"type": "echo", "payload": "{}", "expires_at": "2020-01-01T00:00"}),
        ("/console/new-user", {"username": "temp", "roles": "viewer", "ends_at": "2020-01-01T00:00"}),
        ("/console/pause-schedules", {"until": "2020-01-01T00:00"}),
    ],
)
async def test_a_past_time_is_refused(admin, path, fields):
    refused = await admin.submit(path, **fields)

    assert (refused.status_code, "Must be in the future." in refused.text) == (422, True)
