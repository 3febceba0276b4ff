"""Keeps searches within the queues of a limited caller."""

from leaseforge.core.queries.queues import list_queue_names
from leaseforge.model.query import RESERVED_NAMES, JobQuery, Term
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
    return await limit_query(store, identity, query) if is_limited_search(identity, query) else query


def is_limited_search(identity: Identity, query: JobQuery) -> bool:
    """True if the query covers only the caller's queues, because it can match search fields."""
    return identity.queues is not None and any(map(is_field_term, query.terms))


def is_field_term(term: Term) -> bool:
    """True if the term can match a search field."""
    return ":" in term.value if term.name == "tag" else term.name not in RESERVED_NAMES


def queues_of(query: JobQuery) -> tuple[str, ...]:
    """The queues that a query names, or else `ALL_QUEUES`."""
    return query.values("queue") or (ALL_QUEUES,)
