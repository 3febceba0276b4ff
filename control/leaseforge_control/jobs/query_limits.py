"""Keeps searches and their results within the queues of a limited caller."""

from dataclasses import replace

from leaseforge.core.queries.queues import list_queue_names
from leaseforge.features.search.composition import Composition
from leaseforge.model.query import RESERVED_NAMES, JobQuery
from leaseforge.store.async_store import Store
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.queues import ALL_QUEUES


async def limit_query(store: Store, identity: Identity, query: JobQuery) -> JobQuery:
    """Adds the caller's queues to a query that names none. Raises QueueNotPermitted if it names another queue."""
    if identity.queues is None:
        return query
    if not query.values("queue"):
        own = [name for name in await store.run(list_queue_names()) if identity.has_queue(name)]
        query = query.narrow(queue=own or None)
    identity.require_queues(*queues_of(query))
    return query


async def limit_search(store: Store, identity: Identity, query: JobQuery) -> JobQuery:
    """Does the same if the query can match search fields, because their values come from payloads."""
    has_fields = any(
        ":" in term.value if term.name == "tag" else term.name not in RESERVED_NAMES for term in query.terms
    )
    return await limit_query(store, identity, query) if has_fields else query


def limit_composition(identity: Identity, composition: Composition) -> Composition:
    """Outside the caller's queues, removes the tags that look like search fields."""
    if identity.has_queue(composition.queue):
        return composition
    return replace(composition, tags=tuple(tag for tag in composition.tags if ":" not in tag.value))


def queues_of(query: JobQuery) -> tuple[str, ...]:
    """The queues that a query names, or else `ALL_QUEUES`."""
    return query.values("queue") or (ALL_QUEUES,)
