"""The forms for a job and a schedule show what a job inherits, and ask for what it cannot."""

import pytest

from leaseforge import task
from leaseforge.core.queries.jobs import get_job
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.features.schedules.actions import get_schedule
from tests.console.browsing import words
from tests.support.published_tasks import disable_catalog_caches, publish

NEW = "/console/jobs/new"
TIMES = {"cron": "0 3 * * *", "timezone": "UTC", "overlap": "skip", "missed": "skip"}


@task(queue="events", priority=5, key=lambda account: account, ordered=True, expires=300)
def apply_event(account: str) -> None: ...


@task(queue="events", cost=lambda text: len(text), key=lambda text: text[:1], key_limit=2)
def translate(text: str) -> None: ...


@task(queue="events")
def plain() -> None: ...


@pytest.fixture(autouse=True)
async def _published(store, monkeypatch, _clean):
    disable_catalog_caches(monkeypatch)
    await store.run(publish(apply_event, translate, plain))


async def read_created(store, answer):
    return await store.run(get_job(answer.url.path.rpartition("/")[2]))


async def test_new_job_shows_and_gets_the_options_of_its_task(operator, store):
    page = await operator.text(f"{NEW}?type=apply_event")
    job = await read_created(store, await operator.submit(NEW, type="apply_event", payload='{"account": "a"}'))

    facts = (
        "Queue events Priority 5 Key The payload's field account Key limit 1 at a time, in order Expires after 5 min"
    )
    assert facts in page
    assert (job.queue, job.priority, job.key, job.ordered) == ("events", 5, "a", True)
    assert "In other, no option of the task applies" in await operator.text(f"{NEW}?type=apply_event&queue=other")


async def test_new_job_asks_for_what_only_the_task_can_compute(operator, store):
    form = {"type": "translate", "payload": '{"text": "abc"}'}

    refused = await operator.submit(NEW, **form)
    job = await read_created(store, await operator.submit(NEW, **form, job_key="a", cost="3"))

    assert refused.status_code == 422
    assert "Cost Required. Enter it below" in words(refused.text)
    assert 'class="wrong" id="field-job_key-help"' in refused.text
    assert 'class="wrong" id="field-cost-help"' in refused.text
    assert (job.key, job.key_limit, job.cost) == ("a", 2, 3)


async def test_duplicate_copies_only_the_values_that_the_payload_does_not_give(operator, store):
    pages = []
    for job in (apply_event.job("a"), translate.job("abc")):
        await store.run(enqueue_job(job))
        pages.append(" ".join((await operator.get(f"{NEW}?like={job.id}")).text.split()))

    assert 'name="job_key" value=""' in pages[0]
    assert 'name="job_key" value="a"' in pages[1]
    assert 'name="cost" value="3"' in pages[1]
    assert "not copied" not in "".join(pages)


async def test_schedule_inherits_again_when_its_payload_or_its_type_changes(operator, store):
    async def save(path, **fields):
        await (operator.confirm if path == edit else operator.submit)(path, **TIMES, **fields)
        job = (await store.run(get_schedule("nightly"))).job
        return job.queue, job.priority, job.key, job.key_limit, job.expires_ms

    edit = "/console/schedules/nightly/edit"
    assert "Key limit 1 at a time Expires" in await operator.text("/console/new-schedule?type=apply_event")
    created = await save("/console/new-schedule", name="nightly", type="apply_event", payload='{"account": "a"}')
    assert created == ("events", 5, "a", 1, 300_000)
    assert await save(edit, type="apply_event", payload='{"account": "b"}') == ("events", 5, "b", 1, 300_000)
    assert await save(edit, type="plain", payload="{}") == ("events", 0, None, None, None)
    refused = await operator.confirm(edit, **TIMES, type="translate", cost="2")
    assert "Key: Is required" in words(refused.text)
    assert await save(edit, type="translate", key="k", cost="2") == ("events", 0, "k", 2, None)
