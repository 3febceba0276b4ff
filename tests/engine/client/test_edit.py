"""A job that waits for a retry gets a new payload, and runs at once."""

import pydantic
import pytest

from leaseforge import BadInput, Context, JobNotFound, JobRef, PayloadTooLarge, task
from leaseforge.core.catalog.search_fields import publish_search_fields
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.limits import MAX_PAYLOAD_BYTES
from leaseforge.model.retry_policy import Retry, revision_of
from leaseforge.model.steps import StepKind
from leaseforge.model.validation import new_job
from tests.engine.core.transitions.claim.test_order import ORDERED, run_all
from tests.support.audit import audit_all
from tests.support.published_tasks import disable_catalog_caches, publish
from tests.support.steps import finish_part, save, start, steps_of, suspend


@pytest.fixture
def live_queue(live_queue):
    yield live_queue
    audit_all(live_queue.raw, live_queue.name)


def fail(queue, job, delay_ms=60_000, **details):
    queue.settle(job, Outcome.FAIL, error_kind="KeyError", delay_ms=delay_ms, **details)
    return job.id


@pytest.mark.slow
@pytest.mark.parametrize("state", ["retrying", "ready", "held"])
@pytest.mark.parametrize("payload", [2, "x" * 20_000], ids=["small", "large"])
async def test_edited_job_runs_first_in_its_line_and_keeps_its_failures_and_steps(client, live_queue, state, payload):
    job = start(live_queue, **ORDERED, expires_ms=3_600_000)
    later = live_queue.add_many(2, **ORDERED)
    save(live_queue, job, "charge")
    fail(live_queue, job, 60_000 if state == "retrying" else 0)
    if state == "held":
        await client.pause(live_queue.name, key="acme")
    live_queue.sweep()
    before = live_queue.job(job.id)
    assert (before.waits_for_retry, (before.waits_for and "held") or before.state) == (True, state)

    assert await client.edit(job.id, payload)

    edited = live_queue.job(job.id)
    assert (edited.payload.strip(b'"'), edited.failures) == (str(payload).encode(), 1)
    assert (edited.expires_at, list(steps_of(live_queue, job.id))) == (before.expires_at, ["charge"])
    if state == "held":
        assert run_all(live_queue) == []
        await client.resume(live_queue.name, key="acme")
    assert run_all(live_queue) == [job.id, *later]


@pytest.mark.parametrize(
    "end",
    [
        lambda queue, job: None,
        lambda queue, job: queue.settle(job, Outcome.RELEASE),
        lambda queue, job: suspend(queue, job, StepKind.SIGNAL),
        lambda queue, job: queue.settle(job, Outcome.COMPLETE),
        lambda queue, job: fail(queue, job, permanent="told_so"),
    ],
    ids=["running", "ready without a failure", "at a wait", "completed", "dead"],
)
async def test_other_jobs_are_refused(client, live_queue, end):
    job = start(live_queue)
    end(live_queue, job)

    with live_queue.unchanged():
        assert not await client.edit(job.id, 2)
    assert not live_queue.job(job.id).waits_for_retry


async def test_further_retries_do_not_refuse_an_edit_but_a_newer_payload_does(client, live_queue):
    job_id = fail(live_queue, start(live_queue, payload=b"1"), 0)
    seen = live_queue.job(job_id).payload
    fail(live_queue, live_queue.claim_one(), 0, revision=revision_of(Retry(payload=5)))
    assert not await client.edit(job_id, 2, old_payload=seen)

    seen = live_queue.job(job_id).payload
    fail(live_queue, live_queue.claim_one())

    assert await client.edit(job_id, 6, old_payload=seen)


async def test_repeated_edit_changes_nothing(client, live_queue):
    job_id = fail(live_queue, start(live_queue))
    await client.edit(job_id, 2, action_id="ticket")
    fail(live_queue, live_queue.claim_one())

    with live_queue.unchanged():
        assert await client.edit(job_id, 2, action_id="ticket")


async def test_search_finds_the_new_values(client, live_queue):
    live_queue.run(publish_search_fields({"work": ("order",)}))
    job_id = fail(live_queue, start(live_queue, payload=b'{"order":1}', search=("order:1",)))

    await client.edit(job_id, {"order": 2})

    assert [[job.id for job in await client.jobs(f"order:{number}")] for number in (1, 2)] == [[], [job_id]]


class Order(pydantic.BaseModel):
    number: int
    shop: str = "main"


@pytest.mark.parametrize("permanent", ["", "permanent"], ids=["edit", "retry"])
async def test_search_finds_the_default_of_a_field_that_stays_unset(client, live_queue, permanent):
    @task
    def work(ctx: Context, order: Order) -> None: ...

    job_id = fail(live_queue, start(live_queue, search=("shop:outlet",)), permanent=permanent)
    job, order = JobRef(job_id, live_queue.name, True, work), Order(number=2)

    assert await (client.retry(job, payload=order) if permanent else client.edit(job, order))

    assert [job.id for job in await client.jobs("shop:main")] == [job_id]
    assert (await client.job(job_id)).payload == b'{"number":2}'


async def test_bad_input_changes_nothing(client, live_queue):
    job_id = fail(live_queue, start(live_queue))

    with live_queue.unchanged():
        with pytest.raises(PayloadTooLarge):
            await client.edit(job_id, "x" * MAX_PAYLOAD_BYTES)
        with pytest.raises(BadInput, match="old_payload"):
            await client.edit(job_id, 2, old_payload={})
        with pytest.raises(JobNotFound):
            await client.edit("00000000-0000-4000-8000-000000000000", 2)


@pytest.mark.parametrize(
    ("end_attempt", "is_edited"),
    [
        (lambda queue, job: queue.settle(job, Outcome.FAIL, error_kind="bad_payload"), True),
        (lambda queue, job: queue.settle(job, Outcome.FAIL, error_kind="unknown_type"), True),
        (lambda queue, job: queue.settle(job, Outcome.RELEASE), True),
        (lambda queue, job: queue.settle(job, Outcome.CRASH), True),
        (lambda queue, job: queue.settle(job, Outcome.FAIL, error_kind="KeyError"), False),
        (lambda queue, job: queue.settle(job, Outcome.SNOOZE), False),
        (lambda queue, job: suspend(queue, job, StepKind.SLEEP, duration_ms=0), False),
        (finish_part, False),
    ],
)
async def test_ordered_job_counts_as_edited_until_an_attempt_accepts_the_payload(
    client, live_queue, end_attempt, is_edited
):
    await client.edit(fail(live_queue, start(live_queue, **ORDERED)), 2)
    job = live_queue.claim_one()

    end_attempt(live_queue, job)

    live_queue.sweep()
    assert (job.is_edited, live_queue.claim_one().is_edited) == (True, is_edited)


async def test_unordered_job_never_counts_as_edited(client, live_queue):
    await client.edit(fail(live_queue, start(live_queue)), 2)

    assert not live_queue.claim_one().is_edited


@task(key=lambda account: account, ordered=True)
def book(account: str, cents: int = 0) -> None: ...


@pytest.mark.parametrize("verb", ["edit", "retry"])
@pytest.mark.parametrize(
    ("account", "options", "edited", "is_refused"),
    [
        ("acme", {"ordered": True}, {"account": "globex"}, True),
        ("acme", {"key_limit": 2}, {"account": "globex"}, True),
        ("a" * 300, {"ordered": True}, {"account": "globex"}, True),
        ("acme", {"ordered": True}, {"cents": 5}, False),
        ("acme", {"ordered": True, "key": "chosen"}, {"account": "globex"}, False),
        ("acme", {}, {"account": "globex"}, False),
    ],
    ids=["ordered", "limit", "long", "other field", "own key", "only turns"],
)
async def test_new_payload_cannot_leave_the_order_or_limit_of_its_key(
    client, live_queue, monkeypatch, verb, account, options, edited, is_refused
):
    disable_catalog_caches(monkeypatch)
    live_queue.run(publish(book, queues=[live_queue.name]))
    before = {"account": account}
    job = new_job(book.name, before, queue=live_queue.name, **{"key": book.job(account).key} | options)
    live_queue.run(enqueue_job(job))
    fail(live_queue, live_queue.claim_one(), max_attempts=1 if verb == "retry" else 3)

    change = client.edit(job.id, before | edited) if verb == "edit" else client.retry(job.id, payload=before | edited)

    if is_refused:
        with pytest.raises(BadInput, match="another key"):
            await change
    else:
        assert await change
    assert (live_queue.job(job.id).payload == job.payload) is is_refused
