"""Actions check their callers themselves, whatever the route has checked before."""

from dataclasses import replace

import pytest

from leaseforge.core.queries.jobs import get_job
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.features.batches.producer import create_batch
from leaseforge.features.bulk.model import BulkAction, BulkRequest
from leaseforge.model.errors import InvalidTransition
from leaseforge.model.query import parse_query
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from leaseforge_auth.access.permissions import Permission, Role
from leaseforge_auth.accounts.passwords import Passwords
from leaseforge_auth.accounts.store import create_account
from leaseforge_auth.accounts.users import Users
from leaseforge_auth.errors import NotPermitted, QueueNotPermitted, TokenNotFound
from leaseforge_auth.tokens.api_tokens import ApiTokens, TokenKind
from leaseforge_control.actions import catalog, enqueue, incidents, jobs, queues, steps, tokens, users
from leaseforge_control.actions.bulk_permissions import can_run, limit_restore
from leaseforge_control.actions.context import ActionContext
from leaseforge_control.actions.export import prepare_export
from leaseforge_control.actions.import_jobs import import_jobs
from leaseforge_control.incidents.store import list_open
from tests.api.support import evaluate_incidents, kill_job
from tests.control.actions.limited import caller


@pytest.fixture
def context(store):
    """Builds the context of an action for a caller with these permissions."""
    return lambda rule, *permissions, queues=None: ActionContext(rule, caller(*permissions, queues=queues), None, store)


@pytest.fixture
async def job(store):
    """A ready job of another user in the queue `mail`."""
    job = new_job("echo", queue="mail", created_by="grace")
    await store.run(enqueue_job(job))
    return job


async def test_an_action_needs_the_permission_of_its_rule(context, job):
    with pytest.raises(NotPermitted, match="queues:write"):
        await queues.pause_queue(context(catalog.QUEUE_PAUSE, Permission.QUEUES_READ), job.queue)


def test_an_action_that_forgets_to_check_its_queue_fails(context):
    with pytest.raises(RuntimeError, match="must call authorize"):
        context(catalog.QUEUE_PAUSE, Permission.QUEUES_WRITE).finish("queue_paused")


async def test_exporting_payloads_needs_the_permission_to_read_jobs(context):
    exporting = context(catalog.JOBS_EXPORT, Permission.PAYLOADS_READ)

    with pytest.raises(NotPermitted, match="jobs:read"):
        await prepare_export(exporting, parse_query(""), format="jsonl", with_content=True)


async def test_an_import_into_another_queue_is_refused_also_if_the_job_exists(context, job):
    with pytest.raises(QueueNotPermitted):
        await import_jobs(context(catalog.JOB_ENQUEUE, Permission.JOBS_ENQUEUE, queues=("shop",)), [job])


async def test_importers_learn_that_a_secret_of_their_own_job_differs(context):
    importing = context(catalog.JOB_ENQUEUE, Permission.JOBS_ENQUEUE)
    job = new_job("echo", {"password": "one"}, created_by="ada")

    _, changed = await import_jobs(importing, [job, replace(job, payload=b'{"password":"two"}')])

    assert "differs in payload" in changed.detail


async def test_the_creator_of_a_batch_adds_to_it_without_a_permission_to_read(context, store):
    batch = await store.run(create_batch([new_job("echo")], new_job("echo", created_by="ada"), within_ms=600_000))
    adding = context(catalog.JOB_ENQUEUE, Permission.JOBS_ENQUEUE)

    await enqueue.add_to_batch(adding, batch.id, [new_job("echo")], idempotency_key=None)

    assert (await store.run(get_job(batch.id))).members.open == 2


async def test_a_caller_who_sees_a_job_learns_which_permission_a_signal_needs(context, job):
    signalling = context(catalog.JOB_SIGNAL, Permission.JOBS_ENQUEUE, Permission.JOBS_READ)

    with pytest.raises(NotPermitted, match="jobs:write"):
        await steps.signal_job(signalling, job.id, "paid", b"1")


async def test_cancel_and_delete_keep_to_the_states_that_the_caller_names(context, job):
    cancelling, deleting = (context(rule, Permission.JOBS_WRITE) for rule in (catalog.JOB_CANCEL, catalog.JOB_DELETE))

    with pytest.raises(InvalidTransition):
        await jobs.cancel_job(cancelling, job.id, action_id="one", allowed_states=[JobState.SCHEDULED])
    with pytest.raises(InvalidTransition):
        await jobs.delete_job(deleting, job.id, allowed_states=[JobState.DEAD])


async def test_restoring_a_dead_job_needs_a_permission_for_dead_jobs(store):
    dead = await store.run(get_job(await kill_job(store)))

    jobs.check_restore_permission(caller(Permission.DLQ_WRITE), dead)
    with pytest.raises(NotPermitted):
        jobs.check_restore_permission(caller(Permission.DELAYED_WRITE), dead)


@pytest.mark.parametrize(
    ("action", "query", "expected"),
    [
        (BulkAction.RESTORE, "queue:mail was:dead", True),
        (BulkAction.RESTORE, "queue:mail", False),
        (BulkAction.ERASE, "queue:mail was:dead", False),
    ],
)
def test_the_permission_for_dead_jobs_runs_only_operations_on_those(action, query, expected):
    request = BulkRequest(action, parse_query(query), "grace")

    assert can_run(caller(Permission.DLQ_WRITE, queues=("mail",)), request) is expected


def test_an_operator_restores_jobs_of_every_state():
    request = BulkRequest(BulkAction.RESTORE, parse_query("queue:mail"), "ada")

    assert limit_restore(caller(Permission.DLQ_WRITE, Permission.JOBS_WRITE), request) == request


async def test_an_incident_without_a_queue_needs_all_queues(context, store):
    api_tokens = ApiTokens(store)
    token = await api_tokens.create(
        replace(caller(*Permission), kind="session"),
        name="expiring",
        kind=TokenKind.SERVICE,
        permissions=[Permission.JOBS_READ],
        ttl_s=30 * 86_400,
    )
    await api_tokens.identify(token.text)  # an unused token opens no incident
    await evaluate_incidents(store, after_s=29 * 86_400)
    [record] = [each for each in await store.run(list_open()) if each.incident.kind == "token_expiring"]

    with pytest.raises(QueueNotPermitted):
        await incidents.mute(
            context(catalog.INCIDENT_MUTE, Permission.INCIDENTS_WRITE, queues=("mail",)), record.id, 60
        )


async def test_the_account_page_revokes_only_the_callers_own_tokens(context, store):
    async def create_for(username):
        await store.run(create_account(username, password_hash="x", roles=[Role.VIEWER], origin="api"))
        owner = replace(caller(Permission.JOBS_READ), username=username, kind="session")
        return await api_tokens.create(owner, name="x", kind=TokenKind.PERSONAL, permissions=[Permission.JOBS_READ])

    api_tokens = ApiTokens(store)
    own, other = await create_for("ada"), await create_for("grace")
    revoking = context(catalog.TOKEN_REVOKE, Permission.TOKENS_WRITE, queues=("mail",))

    await tokens.revoke_token(revoking, api_tokens, own.id, only_own=True)
    with pytest.raises(TokenNotFound):
        await tokens.revoke_token(revoking, api_tokens, other.id, only_own=True)

    assert [token.id for token in (await api_tokens.listed(None, offset=0))[0]] == [other.id]


@pytest.mark.usefixtures("accounts_by_role")
async def test_a_token_for_accounts_cannot_disable_a_user_with_more_permissions(context, store):
    changing = context(catalog.USER_CHANGE, Permission.USERS_WRITE)

    with pytest.raises(NotPermitted):
        await users.change_user(changing, Users(store, Passwords()), "operator", disabled=True)


async def test_an_edit_needs_the_permission_to_change_jobs(context, job):
    editing = context(catalog.JOB_EDIT, Permission.DELAYED_WRITE)

    with pytest.raises(NotPermitted, match="jobs:write"):
        await jobs.edit_job(editing, job.id, action_id="one", payload=b"1", is_seen=lambda _: True)


def test_a_required_permission_counts_only_in_the_callers_queues():
    with pytest.raises(QueueNotPermitted):
        caller(Permission.PAYLOADS_READ, queues=("shop",)).require(Permission.PAYLOADS_READ, "mail")
