"""A form does not overwrite what someone else has done since it was shown."""

import html
import re
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

import pytest

from leaseforge import Schedule
from leaseforge.core.queries.jobs import get_job
from leaseforge.core.queries.queues import get_queue
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.features.schedules.actions import get_schedule, list_schedules, save_schedule, skip_next_run
from leaseforge.features.workers.registration import command_worker, register_worker
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.accounts.store import create_account, delete_account
from leaseforge_console.web import pauses
from leaseforge_control.incidents.store import get_incident
from tests.api.support import worker_report
from tests.console.browsing import hidden_fields, words
from tests.console.conftest import PASSWORD_HASH
from tests.console.incidents.test_incidents_page import open_incident

END = datetime.now(UTC).replace(second=0, microsecond=0) + timedelta(days=1)
UNTIL = f"{END:%Y-%m-%dT%H:%M}"
WARNING = "Do not resume before the fix"
DIGEST = "/console/schedules/digest"


@dataclass
class Form:
    """A form as a browser keeps it."""

    action: str
    fields: dict[str, str]

    @classmethod
    def of(cls, page, path):
        action = re.search(rf'method="post"\s+action="({re.escape(path)}[^"]*)"', page.text)[1]
        return cls(html.unescape(action), hidden_fields(page.text, action))

    async def send(self, visitor, **typed):
        answer = await visitor.post(self.action, self.fields | typed)
        return await visitor.get(answer.headers["location"]) if answer.is_redirect else answer


async def open_form(visitor, page, path=""):
    return Form.of(await visitor.get(page), path or page.partition("?")[0])


async def add_digest(store, cron="0 3 1 1 *"):
    await store.run(save_schedule("digest", new_job("echo", queue="mail"), Schedule(cron)))


@pytest.fixture(params=["queue", "key", "schedule"])
async def subject(request, store):
    """The address of its dialogs, and a function that reads its pause."""
    await store.run(enqueue_job(new_job("echo", queue="mail", key="acme")))
    await add_digest(store)

    async def read_pause():
        if request.param == "schedule":
            return pauses.find_schedule_pause(await store.run(get_schedule("digest")))
        return pauses.find_queue_pause(await store.run(get_queue("mail")), "acme" if request.param == "key" else None)

    paths = {"queue": "/console/queues/mail/{}", "key": "/console/queues/mail/{}?key=acme", "schedule": DIGEST + "/{}"}
    return paths[request.param].format, read_pause


@pytest.mark.parametrize(("theirs", "mine"), [("", UNTIL), (UNTIL, "")], ids=["shorter", "longer"])
async def test_pause_shows_the_other_pause_keeps_the_text_and_asks_again(operator, admin, subject, theirs, mine):
    path, read_pause = subject
    older = await open_form(operator, path("pause"))
    await (await open_form(admin, path("pause"))).send(admin, reason=WARNING, until=theirs)
    before = await read_pause()

    invalid = await older.send(operator, reason="deploy", until="soon")
    again = await Form.of(invalid, older.action).send(operator, reason="deploy", until=mine)

    assert await read_pause() == before
    assert re.search(f"Confirm again to replace it. Paused by admin .* Reason: {WARNING}", words(again.text))
    assert re.findall(r'name="(?:until|reason)"\s+value="([^"]*)"', again.text) == [mine, "deploy"]
    second = Form.of(again, older.action)
    for _ in range(2):
        assert (await second.send(operator, reason="deploy", until=mine)).status_code == 200
    after = await read_pause()
    assert (after.by, after.until, after.reason) == ("operator", END if mine else None, "deploy")


async def test_resume_asks_again_about_a_pause_that_it_did_not_show(operator, admin, subject):
    path, read_pause = subject
    await (await open_form(admin, path("pause"))).send(admin, reason="deploy")
    resume, change = await open_form(operator, path("resume")), await open_form(operator, path("pause"))
    await (await open_form(admin, path("pause"))).send(admin, reason=WARNING)

    again = await resume.send(operator, reason="deployed")

    assert (await read_pause()).reason == WARNING
    assert re.search(f"Confirm again to end it. Paused by admin .* Reason: {WARNING}", words(again.text))
    assert 'value="deployed"' in again.text
    await Form.of(again, resume.action).send(operator)
    assert (await resume.send(operator)).status_code == 200
    assert "The pause ended in the meantime." in (await change.send(operator)).text
    assert await read_pause() is None


async def test_a_form_without_seen_is_asked_about_again(operator, subject):
    path, read_pause = subject
    for verb, is_paused in (("pause", True), ("resume", False)):
        form, before = await open_form(operator, path(verb)), await read_pause()
        del form.fields["seen"]

        again = await form.send(operator)

        assert await read_pause() == before
        await Form.of(again, form.action.partition("?")[0]).send(operator)
        assert bool(await read_pause()) == is_paused


@pytest.mark.parametrize("verb", ["edit", "skip", "delete"])
async def test_a_form_without_seen_leaves_a_schedule_alone(operator, store, verb):
    await add_digest(store)
    before = await store.run(get_schedule("digest"))
    await operator.get(DIGEST)
    typed = {"type": "echo", "cron": "0 4 2 1 *", "timezone": "UTC", "overlap": "skip", "missed": "run_once"}

    answer = await Form(f"{DIGEST}/{verb}", typed).send(operator)

    after = await store.run(get_schedule("digest"))
    assert "in the meantime" in answer.text
    assert (after.when, after.next_run_at) == (before.when, before.next_run_at)


async def test_a_typed_key_that_is_already_paused_gets_a_second_question(operator, admin, store):
    await store.run(enqueue_job(new_job("echo", queue="mail", key="acme")))
    await admin.submit("/console/queues/mail/pause?key=acme", reason=WARNING)

    again = await operator.submit("/console/queues/mail/pause?key=", key=" acme ", until=UNTIL)

    assert re.search(f"Pause acme in mail?.*{WARNING}", words(again.text))
    assert (await store.run(get_queue("mail"))).find_pause("acme").until is None


async def test_switch_and_toast_of_a_schedule_ask_about_another_pause(operator, admin, store):
    await add_digest(store)
    switch = await open_form(operator, "/console/schedules", f"{DIGEST}/pause")
    toast = Form.of(await switch.send(operator), f"{DIGEST}/resume")
    await (await open_form(admin, f"{DIGEST}/pause")).send(admin, reason=WARNING, until=UNTIL)

    switched, resumed = await operator.post(switch.action, htmx=True), await toast.send(operator)

    assert (switched.headers["hx-retarget"], WARNING in switched.text, WARNING in resumed.text) == (
        "#dialog",
        True,
        True,
    )
    assert (await store.run(get_schedule("digest"))).paused_until == END
    await Form.of(await switch.send(operator), f"{DIGEST}/pause").send(operator)
    await Form.of(await operator.get(f"{DIGEST}/resume"), f"{DIGEST}/resume").send(operator)
    await Form.of(await switch.send(operator), f"{DIGEST}/resume").send(operator)
    assert not (await store.run(get_schedule("digest"))).is_paused


async def test_resume_all_asks_again_about_a_later_pause(operator, admin, store):
    await add_digest(store)
    await admin.submit("/console/pause-schedules", until=UNTIL)
    older = await open_form(operator, "/console/resume-schedules")
    await (await open_form(admin, f"{DIGEST}/pause")).send(admin, reason=WARNING, until=UNTIL)

    again = await older.send(operator)

    assert (WARNING in again.text, (await store.run(get_schedule("digest"))).is_paused) == (True, True)
    assert "Resumed 1 schedule." in (await Form.of(again, older.action).send(operator)).text


async def test_skip_spares_a_run_that_the_page_did_not_show(operator, store):
    await add_digest(store)
    older = await open_form(operator, DIGEST, f"{DIGEST}/skip")
    before = await store.run(skip_next_run("digest"))

    assert "No further run was skipped." in (await older.send(operator)).text
    assert (await store.run(get_schedule("digest"))).next_run_at == before.next_run_at


async def test_delete_asks_again_about_an_edited_schedule(operator, store):
    await add_digest(store)
    older = await open_form(operator, f"{DIGEST}/delete")
    await add_digest(store, "0 4 1 1 *")

    again = await older.send(operator)

    assert (await store.run(list_schedules())).total == 1
    await store.run(skip_next_run("digest"))
    assert "Deleted digest." in (await Form.of(again, older.action).send(operator)).text


@pytest.mark.parametrize("page", ["", "/panel"])
async def test_run_now_spares_a_job_that_someone_has_rescheduled(operator, admin, store, page):
    job = await store.run(enqueue_job(new_job("echo", delay_ms=60_000)))
    path = f"/console/jobs/{job.id}"
    older = await open_form(operator, path + page, f"{path}/promote")
    await admin.submit(f"{path}/reschedule", at=UNTIL)

    assert "The job changed in the meantime." in words((await older.send(operator)).text)
    assert (await store.run(get_job(job.id))).due_at == END
    await (await open_form(operator, path + page, f"{path}/promote")).send(operator)
    assert (await store.run(get_job(job.id))).state is JobState.READY


async def test_incident_keeps_the_mute_the_assignee_and_the_acknowledgement_of_someone_else(operator, admin, store):
    path = await open_incident(store)
    mute, assign = await open_form(operator, f"{path}/mute"), await open_form(operator, f"{path}/assign")
    undo = Form.of(await mute.send(operator, length="hour"), f"{path}/unmute")
    unmute = await open_form(operator, "/console/incidents", f"{path}/unmute")
    await admin.submit(f"{path}/mute", length="week")
    await admin.submit(f"{path}/assign", assignee="admin")
    await admin.post(f"{path}/acknowledge")
    before = await store.run(get_incident(path.rpartition("/")[2]))

    muted, assigned = await mute.send(operator, length="day"), await assign.send(operator, assignee="operator")
    for form in (undo, unmute, Form(mute.action, mute.fields | {"length": "known"})):
        assert "Nothing was changed." in (await form.send(operator)).text
    assert "admin has already acknowledged" in (await Form(f"{path}/acknowledge", {}).send(operator)).text

    assert await store.run(get_incident(before.id)) == before
    assert ("Muted until" in words(muted.text), 'value="day" selected' in muted.text) == (True, True)
    assert "Someone changed this to admin" in assigned.text
    await Form.of(assigned, assign.action).send(operator, assignee="operator")
    await Form.of(await Form.of(muted, mute.action).send(operator, length="day"), f"{path}/unmute").send(operator)
    after = await store.run(get_incident(before.id))
    assert (after.assignee, after.is_muted) == ("operator", False)


@pytest.mark.parametrize(("command", "until"), [("stop", None), ("quiet", END)])
async def test_quiet_does_not_replace_the_command_of_someone_else(operator, store, command, until):
    await store.run(register_worker(worker_report("w1")))
    older = await open_form(operator, "/console/workers/w1", "/console/workers/w1/quiet")
    await store.run(command_worker("w1", command, until=until))

    assert "Nothing was sent." in (await older.send(operator)).text
    reply = await store.run(register_worker(worker_report("w1")))
    assert (reply.command, bool(reply.until_ms)) == (command, bool(until))


@pytest.mark.parametrize("action", ["delete", "end-date"])
async def test_a_dialog_spares_a_new_account_with_the_same_name(admin, store, action):
    await store.run(create_account("ada", password_hash=PASSWORD_HASH, roles=[Role.VIEWER], origin="api"))
    older = await open_form(admin, f"/console/users/ada/{action}")
    await store.run(delete_account("ada"))
    await store.run(create_account("ada", password_hash=PASSWORD_HASH, roles=[Role.OPERATOR], origin="api"))
    if action == "end-date":
        older = Form.of(await older.send(admin, ends_at="soon"), older.action)

    answer = await older.send(admin, typed="ada", ends_at=UNTIL)

    assert (answer.status_code, "The user has changed" in answer.text) == (409, True)
    assert "End date None" in await admin.text("/console/users/ada")
