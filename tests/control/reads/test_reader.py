"""Reading content needs both the permission and the queue, for each kind of data."""

from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest

from leaseforge.core.queries.jobs import get_job
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.core.transitions.outbox.follow_ups import forward_follow_ups
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.core.transitions.steps.calls import decide_step
from leaseforge.features.journal.history import HistoryPage
from leaseforge.features.schedules.actions import get_schedule, save_schedule
from leaseforge.model.errors import JobNotFound
from leaseforge.model.query import parse_query
from leaseforge.model.schedule import Schedule
from leaseforge.model.steps import StepKind
from leaseforge.model.validation import new_job
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.errors import NotPermitted
from leaseforge_control.reads.limited_store import limit_worker
from leaseforge_control.reads.reader import Reader
from leaseforge_control.reads.visibility import FromPayload, limit
from tests.console import sample
from tests.control.actions.limited import caller
from tests.support.invalid_data import store_unchecked_job
from tests.support.live_queue import LiveQueue
from tests.support.steps import save, start, start_children, suspend

VIEWER = caller(Permission.JOBS_READ)
MAIL_TEAM = caller(Permission.JOBS_READ, Permission.PAYLOADS_READ, queues=("mail",))

for_each_caller = pytest.mark.parametrize(
    ("identity", "can_read"), [(MAIL_TEAM, True), (VIEWER, False)], ids=["mail", "viewer"]
)


@pytest.fixture
def mail(redis_url):
    with LiveQueue(redis_url, "mail") as queue:
        yield queue


@for_each_caller
@pytest.mark.parametrize(("payload", "result"), [(b"1", None), (b"", b"2")])
async def test_the_payload_and_the_result_are_each_protected(identity, can_read, payload, result, store, mail):
    job = replace(await store.run(get_job(start(mail).id)), payload=payload, result=result)

    seen = limit(identity, job)

    assert (seen.payload, seen.result) == ((payload, result) if can_read else (b"", None))


@for_each_caller
async def test_the_payload_of_a_schedule_is_protected(identity, can_read, store):
    await store.run(save_schedule("daily", new_job("echo", [1], queue="mail"), Schedule(cron="0 3 * * *")))

    schedule = await Reader(store, identity).run(get_schedule("daily"))

    assert schedule.job.payload == (b"[1]" if can_read else b"")


@for_each_caller
def test_crash_logs_and_values_from_payloads_are_protected(identity, can_read):
    assert limit(identity, sample.worker("mail", last_log="secret")).last_log == ("secret" if can_read else "")
    assert limit(identity, FromPayload("mail", "secret")).value == ("secret" if can_read else None)


@pytest.mark.parametrize("queues", [("mail", "shop"), ()])
def test_a_crash_log_needs_all_queues_of_its_worker(queues):
    assert limit_worker(MAIL_TEAM.queues, sample.worker(*queues, last_log="secret")).last_log == ""


@for_each_caller
async def test_the_values_of_steps_are_protected(identity, can_read, store, mail):
    parent = start(mail)
    save(mail, parent, "charge", b"1")
    start_children(mail, parent, ["mail"])
    mail.run(forward_follow_ups("mail"))
    mail.settle(mail.claim_one(), Outcome.COMPLETE, result=b"2")
    reader = Reader(store, identity)
    job = await reader.get_job(parent.id)

    saved, children = await reader.get_step(job, 1), await reader.get_step(job, 2)

    assert (saved.step.value, children.step.children[0].result) == ((b"1", b"2") if can_read else (None, None))
    assert saved.is_hidden is not can_read


async def test_a_viewer_sees_the_decision_of_an_approval(store, mail):
    claim = start(mail)
    suspend(mail, claim, StepKind.APPROVAL)
    reader = Reader(store, VIEWER)
    job = await reader.get_job(claim.id)
    assert not (await reader.get_step(job, 1)).is_hidden

    await store.run(decide_step(job.id, 1, approved=True, by="grace", reason=""))

    assert b"grace" in (await reader.get_step(job, 1)).step.value


async def test_the_creator_of_a_job_needs_a_permission_to_read_it(store):
    job = new_job("echo", [1], created_by="ada")
    await store.run(enqueue_job(job))

    assert (await Reader(store, caller(Permission.JOBS_READ_OWN)).get_job(job.id)).payload == b"[1]"
    with pytest.raises(JobNotFound):
        await Reader(store, caller(Permission.JOBS_ENQUEUE)).get_job(job.id)


async def test_searching_arguments_needs_the_permission_to_read_jobs(store):
    reader = Reader(store, caller(Permission.PAYLOADS_READ))

    with pytest.raises(NotPermitted):
        await reader.search_arguments(parse_query(""), "ada", cursor=None, limit=1)


@for_each_caller
async def test_a_job_is_limited_whether_it_comes_from_redis_or_the_journal(identity, can_read, store):
    job_id = await store.run(store_unchecked_job([1], queue="mail"))
    page = HistoryPage((await store.run(get_job(job_id)),), None)
    reader = Reader(store, identity, Mock(search=AsyncMock(return_value=page)))

    from_redis = await reader.get_job(job_id)
    [from_journal] = (await reader.search_history(queue=None, tag=None, created_by=None)).items

    assert from_redis.payload == from_journal.payload == (b"[1]" if can_read else b"")


async def test_a_count_covers_only_the_callers_queues(store):
    for queue in ("mail", "shop"):
        await store.run(store_unchecked_job(queue=queue, search=("order:7",)))
    reader = Reader(store, MAIL_TEAM)

    assert (await reader.count_jobs(parse_query("order:7"))).total == 1
    with pytest.raises(NotPermitted, match="shop"):
        await reader.count_jobs(parse_query("queue:mail queue:shop order:7"))
