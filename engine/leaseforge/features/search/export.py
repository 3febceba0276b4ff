"""Reads all jobs that match a query, for an export."""

from collections.abc import AsyncIterator, Sequence

from leaseforge.core.queries.jobs import job_call
from leaseforge.features.search.find import find_jobs
from leaseforge.model import limits
from leaseforge.model.jobs import Job
from leaseforge.model.query import JobQuery
from leaseforge.store.async_store import Store
from leaseforge.store.call import Pipeline, Plan

_BATCH_WITH_CONTENT = 8
"""Jobs read at a time with payload and result. Each may have a megabyte."""


async def export_jobs(store: Store, query: JobQuery, *, with_content: bool, limit: int) -> AsyncIterator[Sequence[Job]]:
    """Yields all jobs that match: up to `limit`, and one more if there are more.

    Reads at most 100 jobs at a time, with payload and result at most eight. As in a search, jobs that change in the
    meantime may appear twice or not at all.
    """
    cursor: str | None = None
    left = limit + 1
    while left > 0:
        page = await store.run(find_jobs(query, cursor=cursor, limit=min(limits.MAX_PAGE, left)))
        if with_content:
            for start in range(0, len(page.items), _BATCH_WITH_CONTENT):
                yield await store.run(_read_with_content(page.items[start : start + _BATCH_WITH_CONTENT]))
        elif page.items:
            yield page.items
        left -= len(page.items)
        cursor = page.next
        if cursor is None:
            return


def _read_with_content(jobs: Sequence[Job]) -> Plan[list[Job]]:
    read = yield from Pipeline([job_call(job.queue, job.id) for job in jobs])
    return [job for job in read if job is not None]
