"""Gives the jobs of concurrent callers the options of their tasks, with shared calls to Redis."""

import asyncio
from collections.abc import Callable
from contextlib import suppress

from leaseforge.core.transitions.enqueue.inheritance import inherit_at_once, inherit_each
from leaseforge.model.errors import BadInput, LeaseforgeError
from leaseforge.model.job_request import NewJob
from leaseforge.model.task_options import TaskCatalog
from leaseforge.store.async_store import Store
from leaseforge.store.shared_reads import SharedReads


class OptionBatcher:
    """For one event loop. Callers continue in the order of their calls, so that their jobs keep it.

    `find_catalog` returns a current copy of the catalog, or None to read it.
    """

    def __init__(self, store: Store, find_catalog: Callable[[], TaskCatalog | None] = lambda: None) -> None:
        self._store = store
        self._find_catalog = find_catalog
        self.callers = 0
        self._waiting: dict[object, NewJob] = {}
        self._reads = SharedReads(self._inherit_waiting, is_alone=lambda: self.callers == 1)

    async def drain(self) -> None:
        """Waits until all callers have continued."""
        while self.callers:
            with suppress(LeaseforgeError):
                await self._reads.get(None)
            await asyncio.sleep(0)

    async def inherit(self, job: NewJob) -> NewJob:
        """Returns the checked job with the options of its task. Raises BadInput or an error of Redis."""
        if not self.callers and (completed := inherit_at_once(job, self._store, self._find_catalog())):
            return completed
        caller = object()
        self._waiting[caller] = job
        self.callers += 1
        try:
            result = (await self._reads.get(None))[caller]
        finally:
            self.callers -= 1
            self._waiting.pop(caller, None)
        if isinstance(result, BadInput):
            raise result
        return result

    async def _inherit_waiting(self, _key: None) -> dict[object, NewJob | BadInput]:
        waiting, self._waiting = self._waiting, {}
        results = await self._store.run(inherit_each(list(waiting.values()), catalog=self._find_catalog()))
        return dict(zip(waiting, results, strict=True))
