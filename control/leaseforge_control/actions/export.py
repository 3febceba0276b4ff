"""The action that starts an export of jobs."""

from leaseforge.features.search.sets import select_queues
from leaseforge.features.search.spelling import resolve_query
from leaseforge.model.query import JobQuery
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.errors import NotPermitted
from leaseforge_control.actions.context import ActionContext
from leaseforge_control.reads.queries import limit_query, limit_search, queues_of


async def prepare_export(context: ActionContext, query: JobQuery, *, format: str, with_content: bool) -> JobQuery:
    """Checks and audits an export, and returns the query to run. Raises NotPermitted, QueueNotFound."""
    if with_content and not context.identity.can(Permission.PAYLOADS_READ):
        raise NotPermitted(Permission.PAYLOADS_READ)
    query = await context.store.run(resolve_query(query))
    query = await (limit_query if with_content else limit_search)(context.store, context.identity, query)
    if with_content:
        context.authorize(*queues_of(query))
    if query.values("queue"):
        await context.store.run(select_queues(query))  # Raises QueueNotFound.
    if with_content and context.audit:
        context.audit.exempt_from_quota()
    context.note(filter=str(query), format=format, payloads=with_content)
    return query
