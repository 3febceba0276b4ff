"""Searches the arguments of the jobs that a query selects. They have no index, so a request reads a limited part."""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from leaseforge.core.queries.jobs import check_page
from leaseforge.features.search.counts import count_jobs
from leaseforge.features.search.find import JobPage, cursor_after, read_matches, scan_jobs
from leaseforge.features.search.payloads import Payload, read_payloads
from leaseforge.features.search.scanner import Match
from leaseforge.features.search.spelling import resolve_query
from leaseforge.model import limits
from leaseforge.model.query import JobQuery
from leaseforge.store.async_store import Store
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.errors import NotPermitted
from leaseforge_control.jobs.arguments import find_words, parse_words

MAX_PAYLOAD_BYTES = 64 * 1024
MAX_JOBS = 20_000
MAX_BYTES = 8 * 1024 * 1024
"""A request ends with the job that reaches one of these two limits."""
_BATCH = MAX_BYTES // MAX_PAYLOAD_BYTES


@dataclass(frozen=True, slots=True)
class ArgumentPage:
    """The matches of one request. The query selects `selected` jobs, or None if they are too many to count.

    `found.searched` of them were looked at, including `skipped` ones whose payload is too large. `excerpts` has the
    masked text around each match, by job id.
    """

    found: JobPage
    selected: int | None
    skipped: int
    excerpts: Mapping[str, str]


@dataclass(slots=True)
class _Search:
    """The progress of one request."""

    words: Sequence[str]
    limit: int
    searched: int = 0
    skipped: int = 0
    size: int = 0
    excerpts: dict[Match, str] = field(default_factory=dict)

    @property
    def is_full(self) -> bool:
        return len(self.excerpts) == self.limit or self.size >= MAX_BYTES

    async def check(self, store: Store, matches: Sequence[Match]) -> Match | None:
        """Searches the payloads of these jobs. Returns the last one that it checked if it stops before their end."""
        before = self.searched
        for start in range(0, len(matches), _BATCH):
            chunk = matches[start : start + _BATCH]
            keys = [(match.job_set.queue, match.job_id) for match in chunk]
            payloads = await store.run(read_payloads(keys, max_bytes=MAX_PAYLOAD_BYTES))
            await asyncio.to_thread(self._match, chunk, [payloads[key] for key in keys])
            if self.is_full:
                break
        checked = self.searched - before
        return matches[checked - 1] if checked < len(matches) else None

    def _match(self, matches: Sequence[Match], payloads: Sequence[Payload]) -> None:
        for match, payload in zip(matches, payloads, strict=True):
            self.searched += 1
            if payload.content is None:
                self.skipped += 1
                continue
            self.size += len(payload.content)
            if (excerpt := find_words(payload, self.words)) is not None:
                self.excerpts[match] = excerpt
            if self.is_full:
                return


def _limit_to_payloads(identity: Identity, query: JobQuery) -> JobQuery:
    """Narrows a query to the jobs whose payloads the caller may read. Raises NotPermitted."""
    if not (identity.can(Permission.PAYLOADS_READ) and identity.can(Permission.JOBS_READ)):
        if not identity.can(Permission.JOBS_READ_OWN):
            raise NotPermitted(Permission.PAYLOADS_READ)
        query = query.narrow(creator=identity.creator)
    return query


async def search_arguments(
    store: Store, identity: Identity, query: JobQuery, text: str, *, cursor: str | None, limit: int
) -> ArgumentPage:
    """Returns the next jobs of the query whose masked arguments have all words of `text`.

    Raises BadInput, NotPermitted and QueueNotFound.
    """
    check_page(0, limit)
    search = _Search(parse_words(text), limit)
    query = _limit_to_payloads(identity, await store.run(resolve_query(query)))
    is_first_page, scanned = cursor is None, 0
    while True:
        scan = await store.run(scan_jobs(query, cursor=cursor, limit=min(limits.MAX_SEARCHED, MAX_JOBS - scanned)))
        stop = await search.check(store, scan.matches)
        cursor = cursor_after(scan.selection, stop) if stop else scan.next
        scanned += scan.searched
        if cursor is None or search.is_full or scanned >= MAX_JOBS:
            break
    jobs = await store.run(read_matches(list(search.excerpts), scan.selection.matcher))
    is_complete = is_first_page and cursor is None
    selected = search.searched if is_complete else (await store.run(count_jobs(query))).total
    found = JobPage(
        jobs, len(jobs) if is_complete else None, search.searched, selected or 0, cursor, scan.selection.as_of_ms
    )
    return ArgumentPage(
        found, selected, search.skipped, {match.job_id: text for match, text in search.excerpts.items()}
    )
