import re
from datetime import timedelta

from leaseforge.features.schedules.actions import (
    declare_schedule,
    get_schedule,
    list_schedules,
    pause_schedule,
    resume_schedule,
    save_schedule,
    skip_next_run,
)
from leaseforge.model.schedule import Schedule
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from tests.api.support import report_worker
from tests.console.browsing import Visitor, hidden_fields, words
from tests.support.raw_client import raw_client

NEW = "/console/new-schedule"
PAGE = "/console/schedules/mail%2Fdigest"
NAME = "mail/digest"
FORM = {
    "name": NAME,
    "type": "echo",
    "queue": "mail",
    "cron": "0 3 * * *",
    "timezone": "UTC",
    "overlap": "allow",
    "missed": "skip",
}
JOB = new_job("echo", {"password": "hunter2", "text": "<script>x"}, queue="mail", priority=5)


async def test_schedule_is_previewed_created_once_and_deleted(operator: Visitor, store: Store) -> None:
    await operator.get(NEW)
    assert "At 03:00 every day" in (await operator.post("/console/schedule-preview", FORM)).text
    assert "Every 15 minutes" in (await operator.get("/console/schedule-preview?every=15min")).text
    assert "Saved mail/digest" in (await operator.submit(NEW, **FORM)).text
    assert "with this name exists" in (await operator.submit(NEW, **FORM)).text
    assert "echo in mail At 03:00 every day" in await operator.text("/console/schedules")
    await operator.submit(f"{PAGE}/delete", f"{PAGE}/delete?queue=mail")
    assert (await store.run(list_schedules())).total == 0


async def test_run_now_says_that_the_previous_job_is_in_the_way(operator: Visitor) -> None:
    await operator.submit(NEW, **FORM | {"overlap": "skip"})

    first, second = [await operator.submit(PAGE, f"{PAGE}/run?queue=mail") for _ in range(2)]

    assert "Enqueued a run of mail/digest" in first.text
    assert "mail/digest did not run: its previous job has not finished" in second.text


async def test_form_refuses_a_step_that_is_no_interval(operator: Visitor) -> None:
    form = FORM | {"cron": "*/90 * * * *"}
    await operator.get(NEW)

    assert "*/90 does not mean every 90 minutes" in (await operator.post("/console/schedule-preview", form)).text
    assert "*/90 does not mean every 90 minutes" in (await operator.submit(NEW, **form)).text


async def test_invalid_field_is_named_and_kept(operator: Visitor) -> None:
    await operator.get(NEW)
    for field in ("name", "queue", "cron", "payload", "timezone", "jitter"):
        answer = await operator.post(NEW, FORM | {field: "not <valid>"})

        assert answer.status_code == 422
        assert f"Not saved. {field.capitalize()}:" in words(answer.text)
        assert "not &lt;valid&gt;" in answer.text


async def test_source_tells_a_schedule_of_a_program_from_one_of_a_user(operator: Visitor, store: Store) -> None:
    await store.run(save_schedule("cleanup", JOB, Schedule(every=60)))
    await operator.submit(NEW, **FORM)

    assert "Source Python client" in await operator.text("/console/schedules/cleanup")
    assert "Source operator" in await operator.text(PAGE)


async def test_editing_keeps_secrets_and_options_without_showing_them(operator: Visitor, store: Store) -> None:
    before = await store.run(save_schedule(NAME, JOB, Schedule(every=60)))
    pages = (await operator.get(PAGE)).text + (await operator.get(f"{PAGE}/edit")).text

    await operator.confirm(f"{PAGE}/edit", FORM)

    after = await store.run(get_schedule(NAME))
    assert (after.job, after.when.cron) == (before.job, "0 3 * * *")
    assert 'value="1 min"' in pages
    assert "hunter2" not in pages
    assert "&lt;script&gt;x" in pages


async def test_run_and_skip_act_once_when_submitted_twice(operator: Visitor, store: Store) -> None:
    await store.run(save_schedule(NAME, JOB, Schedule(every=3600, overlap="allow")))
    for action in ("run", "run", "skip"):
        path = f"{PAGE}/{action}?queue=mail"
        fields = hidden_fields((await operator.get(PAGE)).text, path)
        await operator.post(path, fields)
        await operator.post(path, fields)

    assert [run.outcome for run in (await store.run(get_schedule(NAME))).runs] == ["skipped", "enqueued", "enqueued"]


async def test_schedule_from_code_can_be_paused_but_not_edited(operator: Visitor, store: Store) -> None:
    await store.run(declare_schedule(NAME, JOB, Schedule(every=60), is_starting=True))
    assert "/edit" not in (await operator.get(PAGE)).text
    assert (await operator.post(f"{PAGE}/edit", FORM)).status_code == 409
    for until in ("soon", "2001-01-01T00:00"):
        assert (await operator.confirm(f"{PAGE}/pause", until=until)).status_code == 422
    await operator.confirm(f"{PAGE}/pause", until="2100-01-01T06:00", reason="Audit")
    for path in (PAGE, "/console/schedules", "/console/resume-schedules", f"{PAGE}/resume"):
        text = await operator.text(path)
        assert "Paused by operator " in text
        assert "until 1 Jan 2100, 06:00. Reason: Audit" in text
    await operator.confirm(f"{PAGE}/resume")
    assert not (await store.run(get_schedule(NAME))).is_paused


async def test_viewer_cannot_change_schedules(viewer: Visitor, store: Store) -> None:
    await store.run(save_schedule(NAME, JOB, Schedule(every=60)))
    assert "Run now" not in await viewer.text(PAGE)
    for action in ("edit", "pause", "resume", "run", "skip", "delete"):
        assert (await viewer.post(f"{PAGE}/{action}")).status_code == 403


async def test_pause_all_needs_an_end_and_keeps_longer_pauses(operator: Visitor, store: Store) -> None:
    for name in (NAME, "other"):
        await store.run(save_schedule(name, JOB, Schedule(every=60)))
    assert (await operator.submit("/console/pause-schedules")).status_code == 422
    await operator.confirm(f"{PAGE}/pause")

    await operator.submit("/console/pause-schedules", until="2100-01-01T06:00")

    assert (await store.run(get_schedule(NAME))).next_run_at is None
    assert (await store.run(get_schedule("other"))).paused_until is not None


async def test_payload_that_is_nested_too_deep_is_refused(operator: Visitor) -> None:
    answer = await operator.submit(NEW, **FORM, payload="[" * 200 + "]" * 200)

    assert answer.status_code == 422
    assert "Nested deeper than 128 levels" in answer.text


async def test_edit_keeps_what_someone_else_has_changed_meanwhile(operator: Visitor, store: Store) -> None:
    await operator.submit(NEW, **FORM)
    edit = f"{PAGE}/edit?queue=mail"
    opened = FORM | hidden_fields((await operator.get(edit)).text, edit)
    await operator.post(edit, opened | {"cron": "0 4 * * *"})

    await operator.post(edit, opened | {"overlap": "skip"})
    conflict = await operator.post(edit, opened | {"cron": "0 5 * * *"})

    when = (await store.run(get_schedule(NAME))).when
    assert (when.cron, when.overlap) == ("0 4 * * *", "skip")
    assert "Someone changed this to 0 4 * * * in the meantime." in conflict.text


async def test_resume_all_undoes_pause_all_but_no_pause_without_an_end(operator: Visitor, store: Store) -> None:
    for name in ("off", "on"):
        await store.run(save_schedule(name, JOB, Schedule(every=30)))
    await operator.submit("/console/schedules/off/pause", "/console/schedules/off/pause?queue=mail")
    await operator.submit("/console/pause-schedules", until="2099-01-01T00:00")
    assert "Resume all…" in await operator.text("/console/schedules")

    assert "Resumed 1 schedule." in (await operator.submit("/console/resume-schedules")).text

    assert [info.is_paused for info in (await store.run(list_schedules())).schedules] == [True, False]
    assert re.search(r"Next runs (\d+ \w+, )?\d\d:\d\d:\d\d", await operator.text("/console/schedules/on"))


async def test_list_names_a_schedule_that_it_cannot_read(operator: Visitor, store: Store, redis_url: str) -> None:
    await store.run(save_schedule(NAME, JOB, Schedule(every=60)))
    with raw_client(redis_url) as raw:
        raw.hset(f"lf:{{mail}}:schedule:{NAME}", "definition", "damaged")

    text = await operator.text("/console/schedules")

    assert "mail/digest is missing from this list. The server cannot read schedule mail/digest of queue mail" in text
    assert "No schedules" not in text

    delete = f"{PAGE}/delete?queue=mail"
    assert f'href="{delete}"' in (await operator.get("/console/schedules")).text
    assert "Deleted mail/digest" in (await operator.submit(delete, delete)).text
    assert (await store.run(list_schedules())).total == 0


async def test_edit_saves_a_change_of_spaces(operator, store):
    await operator.submit(NEW, **FORM, payload='"a b"')

    await operator.confirm(f"{PAGE}/edit", FORM, payload='"a  b"')

    assert (await store.run(get_schedule(NAME))).job.payload == b'"a  b"'


async def test_untouched_lines_keep_the_payload_of_a_colleague(operator, store):
    await operator.submit(NEW, **FORM, payload="[\r\n  1\r\n]")
    seen = await operator.seen(f"{PAGE}/edit")
    await operator.confirm(f"{PAGE}/edit", FORM, payload="[2]")

    await operator.post(f"{PAGE}/edit", FORM, seen=seen, payload="[\r\n  1\r\n]\r\n", cron="0 4 * * *")

    info = await store.run(get_schedule(NAME))
    assert (info.job.payload, info.when.cron) == (b"[2]", "0 4 * * *")


async def test_form_warns_of_an_ignored_time_zone_and_an_unknown_type(operator, store):
    await report_worker(store, "w1")
    preview = "/console/schedule-preview?timezone=Europe/Berlin&every="

    assert "An interval ignores the time zone" in await operator.text(f"{preview}1d")
    assert "time zone" not in await operator.text(f"{preview}15min")
    assert (
        "No worker of default knows ecko."
        in (await operator.submit(NEW, **FORM | {"type": "ecko", "queue": "default"})).text
    )


async def test_list_of_one_queue_offers_no_action_on_all_queues(operator, store):
    await store.run(save_schedule(NAME, JOB, Schedule(every=60)))
    await operator.submit("/console/pause-schedules", until="2099-01-01T00:00")

    assert "Pause all… Resume all…" in await operator.text("/console/schedules")
    assert " all…" not in await operator.text("/console/schedules?queue=mail")


async def test_next_runs_leave_out_a_skipped_run(operator, store):
    first, second, third = (await store.run(save_schedule(NAME, JOB, Schedule("0 3 1 1 *")))).when.next_runs(3)
    await store.run(pause_schedule(NAME, until=first + timedelta(days=1)))
    await store.run(skip_next_run(NAME))
    await store.run(resume_schedule(NAME))

    upcoming = (await operator.text(PAGE)).partition("Next runs")[2].partition("Unfinished job")[0]

    assert [str(at.year) in upcoming for at in (first, second, third)] == [True, False, True]
