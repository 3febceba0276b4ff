"""The action that starts an export of jobs."""

from leaseforge.features.search.sets import select_queues
from leaseforge.features.search.spelling import resolve_query
from leaseforge.model.query import JobQuery
from leaseforge.store.async_store import Store
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.errors import NotPermitted
from leaseforge_control.actions.context import ActionContext
from leaseforge_control.reads.queries import limit_query, limit_search, queues_of


async def limit_export(
    store: Store, identity: Identity, query: JobQuery, *, with_content: bool, with_secrets: bool
) -> JobQuery:
    """Returns the query for the jobs that the caller may export in this form. Raises NotPermitted."""
    if not identity.can(Permission.JOBS_READ):
        raise NotPermitted(Permission.JOBS_READ)
    if with_content and not identity.can(Permission.PAYLOADS_READ):
        raise NotPermitted(Permission.PAYLOADS_READ)
    if with_secrets and not identity.can(Permission.PAYLOADS_REVEAL):
        raise NotPermitted(Permission.PAYLOADS_REVEAL)
    query = await store.run(resolve_query(query))
    return await (limit_query if with_content else limit_search)(store, identity, query)


async def prepare_export(
    context: ActionContext, query: JobQuery, *, format: str, with_content: bool, with_secrets: bool = False
) -> JobQuery:
    """Checks and audits an export, and returns the query to run. Raises NotPermitted, QueueNotFound."""
    store, identity = context.store, context.identity
    query = await limit_export(store, identity, query, with_content=with_content, with_secrets=with_secrets)
    if with_content:
        context.authorize(*queues_of(query))
    if query.values("queue"):
        await store.run(select_queues(query))  # Raises QueueNotFound.
    if with_content and context.audit:
        context.audit.exempt_from_quota()
    context.note(filter=str(query), format=format, payloads=with_content)
    return query
