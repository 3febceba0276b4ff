"""The action that starts an export of jobs."""

from leaseforge.features.search.sets import select_queues
from leaseforge.features.search.spelling import resolve_query
from leaseforge.model.query import JobQuery
from leaseforge.store.async_store import Store
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.errors import NotPermitted
from leaseforge_control.actions.context import ActionContext


async def check_export(
    store: Store, identity: Identity, query: JobQuery, *, with_content: bool, with_secrets: bool
) -> JobQuery:
    """Returns the query to run. Raises NotPermitted unless the caller may export jobs in this form."""
    if not identity.can(Permission.JOBS_READ):
        raise NotPermitted(Permission.JOBS_READ)
    if with_content and not identity.can(Permission.PAYLOADS_READ):
        raise NotPermitted(Permission.PAYLOADS_READ)
    if with_secrets and not identity.can(Permission.PAYLOADS_REVEAL):
        raise NotPermitted(Permission.PAYLOADS_REVEAL)
    return await store.run(resolve_query(query))


async def prepare_export(
    context: ActionContext, query: JobQuery, *, format: str, with_content: bool, with_secrets: bool = False
) -> JobQuery:
    """Checks and audits an export, and returns the query to run. Raises NotPermitted, QueueNotFound."""
    store, identity = context.limited_store, context.identity
    query = await check_export(store, identity, query, with_content=with_content, with_secrets=with_secrets)
    context.authorize(*query.values("queue"))
    if query.values("queue"):
        await store.run(select_queues(query))  # Raises QueueNotFound.
    if with_content and context.audit:
        context.audit.exempt_from_quota()
    context.note(filter=str(query), format=format, payloads=with_content)
    return query
