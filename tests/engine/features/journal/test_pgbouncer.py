"""The restore drill through a real PgBouncer in transaction mode, over TLS."""

import asyncio
from collections import Counter
from urllib.parse import urlsplit

import pytest

from leaseforge.core.transitions.actions.journal_setting import enable_journal
from leaseforge.features.journal import reconcile as reconciling
from leaseforge.features.journal.changes import restore_jobs
from leaseforge.features.journal.migrate import migrate
from leaseforge.features.journal.postgres import ConnectionPool
from leaseforge.features.journal.reconcile import reconcile
from leaseforge.model.errors import StoreFull
from leaseforge.store.async_store import Store
from tests.engine.features.journal.copies import copy_all
from tests.engine.features.journal.postgres import PgBouncer
from tests.engine.features.journal.test_reconcile import fill, run_all
from tests.support.live_queue import LiveQueue


@pytest.mark.one_server
async def test_interrupted_restore_continues_and_leaves_no_statement_behind(
    empty_dsn: str, pgbouncer: PgBouncer, store: Store, live_queue: LiveQueue, monkeypatch: pytest.MonkeyPatch
) -> None:
    dsn = pgbouncer.dsn(urlsplit(empty_dsn).path[1:])
    await migrate(dsn)
    await store.run(enable_journal(max_entries=100_000, when_full="refuse"))
    unfinished, _ = fill(live_queue, 70)
    await copy_all(store, dsn)
    live_queue.raw.flushdb()
    limit = live_queue.raw.config_get("maxmemory")["maxmemory"]

    def restore_until_full(*arguments):
        if live_queue.raw.keys(live_queue.key("job:*")):
            live_queue.raw.config_set("maxmemory", 1)
        return restore_jobs(*arguments)

    with monkeypatch.context() as patch:
        patch.setattr(reconciling, "MAX_RESTORED", 15)
        patch.setattr(reconciling, "restore_jobs", restore_until_full)
        try:
            with pytest.raises(StoreFull):
                await reconcile(store, dsn)
        finally:
            live_queue.raw.config_set("maxmemory", limit)

    # The next process would give its first statement the same name as the one left behind.
    pool = ConnectionPool(dsn)
    async with pool.running(), pool.transaction() as connection:
        assert await connection.fetch("SELECT name FROM pg_prepared_statements") == []
    results = await asyncio.gather(reconcile(store, dsn), reconcile(store, dsn))

    assert sum(result.restored for result in results) == len(unfinished) + 70 // 7 - 15
    assert run_all(live_queue) == Counter(unfinished)
    await copy_all(store, dsn)
    live_queue.raw.flushdb()
    assert (await reconcile(store, dsn)).restored == 70 // 7
