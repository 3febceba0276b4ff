"""An erasure removes a person's data from Redis and from the journal."""

import asyncio
import json
from contextlib import asynccontextmanager

import asyncpg
import pytest

from leaseforge.core.transitions.actions.journal_setting import enable_journal
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.bulk.history_search import run_history_searches
from leaseforge_control.background import bulk_runner
from tests.api.conftest import serving
from tests.control.actions.limited import create_token
from tests.engine.features.journal.conftest import dsn, empty_dsn, execute  # noqa: F401
from tests.engine.features.journal.copies import copy_all
from tests.support import eventually
from tests.support.invalid_data import store_unchecked_job
from tests.support.live_queue import LiveQueue, trim_call

ADDRESS = "ada@example.com"


class Shop:
    """A queue with a journal, and a server without the journal's URL."""

    def __init__(self, queue, store, client, headers, url):
        self.queue, self.store, self.client, self.headers, self.url = queue, store, client, headers, url

    async def forget(self, customer, error="", **fields):
        """Returns a completed job that only Postgres has."""
        payload = json.dumps({"to": ADDRESS if customer == 7003 else "bob"}).encode()
        job = store_unchecked_job(queue=self.queue.name, payload=payload, search=(f"customer:{customer}",), **fields)
        job_id = await self.store.run(job)
        if error:
            self.queue.settle(self.queue.claim_one(), Outcome.FAIL, error_kind="SMTPError", error_message=error)
            self.queue.sweep()
        self.queue.settle(self.queue.claim_one(), Outcome.COMPLETE)
        await copy_all(self.store, self.url)
        self.queue.age("completed", [job_id], 60_000)
        self.queue.run(trim_call(self.queue.name, age_ms=1))
        return job_id

    async def wait(self, path, state):
        async def read():
            operation = (await self.client.get(path, headers=self.headers)).json()
            return operation["state"] != state and operation

        return await eventually(read)

    async def count(self, action, query):
        created = await self.client.post("/api/bulk", json={"action": action, "q": query}, headers=self.headers)
        return await self.wait(created.headers["location"], "collecting")

    async def run(self, action, query):
        path = f"/api/bulk/{(await self.count(action, query))['id']}"
        (await self.client.post(f"{path}/run", headers=self.headers)).raise_for_status()
        operation = await self.wait(path, "running")
        await copy_all(self.store, self.url)
        return operation

    async def history(self):
        connection = await asyncpg.connect(self.url)
        rows = await connection.fetch("SELECT id FROM leaseforge.jobs WHERE payload IS NOT NULL")
        await connection.close()
        return {str(row["id"]) for row in rows}

    @asynccontextmanager
    async def searching(self):
        searches = asyncio.create_task(run_history_searches(self.store, self.url))
        yield
        searches.cancel()
        await asyncio.wait([searches])


@pytest.fixture
async def shop(store, redis_url, admin, dsn):  # noqa: F811
    await store.run(enable_journal(max_entries=5000, when_full="refuse"))
    with LiveQueue(redis_url) as queue:
        async with serving(store) as client:
            yield Shop(queue, store, client, admin, dsn)


@pytest.mark.parametrize(
    ("action", "query"),
    [
        ("delete", "customer:7003"),
        ("erase", "customer:7003"),
        ("delete", "id:{id}"),
        ("delete", "vip"),
        ("delete", "key:acme"),
        ("delete", "tag:all -customer:8000"),
    ],
)
async def test_jobs_that_only_the_journal_has_are_counted_and_erased(shop, action, query):
    erased = await shop.forget(7003, f"550 no mailbox {ADDRESS}", tags=("all", "vip"), key="acme")
    kept = await shop.forget(8000, tags=("all",), key="acme-2")

    async with shop.searching():
        operation = await shop.run(action, query.format(id=erased))

    assert (operation["state"], operation["counts"]["total"], operation["counts"]["done"]) == ("done", 1, 1)
    assert operation["warnings"][0].startswith("1 job is only in the job history.")
    assert await shop.history() == {kept}
    groups = await shop.client.get("/api/dlq/groups?seen_within=3600", headers=shop.headers)
    assert ("SMTPError" in groups.text, ADDRESS in groups.text) == (True, False)


async def test_a_job_in_both_stores_counts_once(shop):
    await shop.forget(7003)
    shop.queue.kill(await shop.store.run(store_unchecked_job(queue="line", search=("customer:7003",))))
    await copy_all(shop.store, shop.url)

    async with shop.searching():
        operation = await shop.run("delete", "customer:7003")

    assert (operation["counts"]["total"], operation["counts"]["done"], await shop.history()) == (2, 2, set())


async def test_a_job_that_stays_only_for_its_result_is_erased_in_redis_too(shop):
    job_id = shop.queue.add(tags=("vip",))
    shop.queue.settle(shop.queue.claim_one(), Outcome.COMPLETE)
    shop.queue.raw.hset(shop.queue.record_key(job_id), "keep_until", shop.queue.now_ms() + 600_000)
    await copy_all(shop.store, shop.url)
    shop.queue.age("completed", [job_id], 60_000)
    shop.queue.run(trim_call(shop.queue.name, age_ms=1))
    assert shop.queue.raw.ttl(shop.queue.record_key(job_id)) > 0

    async with shop.searching():
        done = [(await shop.run(action, "tag:vip"))["counts"]["done"] for action in ("delete", "erase")]

    assert (done, shop.queue.raw.keys(f"*{job_id}*"), await shop.history()) == ([1, 1], [], set())


async def test_an_operation_and_its_audit_entry_keep_only_the_kind_of_an_error(shop):
    job_id = shop.queue.add()
    shop.queue.kill(job_id, error_kind="SMTPError", error_message=ADDRESS)

    operation = await shop.run("delete", f"queue:line group:{shop.queue.job(job_id).group}")

    stored = str(shop.queue.raw.hgetall(f"lf:{{sys}}:bulk:{operation['id']}"))
    for text in (stored, (await shop.client.get("/api/audit", headers=shop.headers)).text):
        assert ("SMTPError" in text, ADDRESS in text) == (True, False)


@pytest.mark.parametrize(("query", "is_advised"), [("customer:7003", True), ("customer:7003 state:dead", False)])
async def test_a_failed_deletion_advises_no_query_that_deletes_more(shop, monkeypatch, query, is_advised):
    monkeypatch.setattr(bulk_runner, "HISTORY_SILENCE_S", 0.0)

    operation = await shop.count("delete", query)

    assert (operation["state"], "state:waiting" in operation["error"]) == ("failed", is_advised)


@pytest.mark.parametrize("query", ["queue:line", "state:completed", "customer:7003 state:waiting state:delayed"])
async def test_clearing_a_queue_leaves_the_history_and_needs_no_postgres(shop, query):
    kept = await shop.forget(7003)

    assert (await shop.run("delete", query))["state"] == "done"
    assert await shop.history() == {kept}


async def test_an_erasure_fails_if_the_journal_cannot_be_searched(shop, monkeypatch):
    await shop.forget(7003)
    await execute(shop.url, "ALTER TABLE leaseforge.jobs RENAME TO away")
    async with shop.searching():
        refused = await shop.count("delete", "customer:7003")
    monkeypatch.setattr(bulk_runner, "HISTORY_SILENCE_S", 0)
    unanswered = await shop.count("delete", "customer:7003")

    assert (refused["state"], unanswered["state"]) == ("failed", "failed")
    assert "Postgres has no tables" in refused["error"]
    assert "No process with LEASEFORGE_PG_DSN" in unanswered["error"]


async def test_the_history_finds_a_field_only_in_the_queues_of_the_caller(shop, store):
    job_id = await shop.forget(7003)
    await shop.forget(8000)
    await store.run(store_unchecked_job(queue="other"))
    callers = [shop.headers, await create_token(store, ["line"]), await create_token(store, ["other"])]

    async with serving(store, PG_DSN=shop.url) as client:
        pages = [await client.get("/api/jobs/history?tag=customer:7003", headers=each) for each in callers]
        refused = await client.get("/api/jobs/history?tag=customer:7003&queue=line", headers=callers[2])

    assert [[job["id"] for job in page.json()["items"]] for page in pages] == [[job_id], [job_id], []]
    assert refused.status_code == 403
