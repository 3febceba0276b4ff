"""The page of a job that only the Postgres journal still has."""

import re
from collections.abc import Iterator, Mapping
from html import unescape

import pytest

from leaseforge.core.transitions.actions.jobs import cancel_job
from leaseforge.core.transitions.actions.journal_setting import enable_journal
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.journal.migrate import migrate
from leaseforge.model.keys import queue_key
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from tests.api.support import claim_next, settle
from tests.console.browsing import Visitor, hidden_fields, words
from tests.engine.features.journal.copies import copy_all
from tests.engine.features.journal.postgres import PostgresServer
from tests.support.live_queue import trim_call
from tests.support.raw_client import raw_client


@pytest.fixture(scope="module")
def postgres() -> Iterator[PostgresServer]:
    server = PostgresServer()
    yield server
    server.close()


@pytest.fixture(scope="module")
def settings(postgres: PostgresServer) -> Mapping[str, str]:
    return {"LEASEFORGE_PG_DSN": postgres.dsn()}


async def add_cancelled(store: Store, postgres: PostgresServer) -> str:
    job_id = (await store.run(enqueue_job(new_job("mail", {"to": "ada"}, queue="mail")))).id
    await store.run(cancel_job(job_id, action_id="1"))
    await copy_all(store, postgres.dsn(), "mail")
    return job_id


@pytest.fixture
async def forgotten(store: Store, postgres: PostgresServer, redis_url: str, _clean: None) -> str:
    """The id of a cancelled job that Redis no longer has."""
    await migrate(postgres.dsn())
    await store.run(enable_journal(max_entries=5000, when_full="refuse"))
    job_id = await add_cancelled(store, postgres)
    with raw_client(redis_url) as raw:
        raw.zadd(queue_key("mail", "cancelled"), {job_id: 1})
    await store.run(trim_call("mail", age_ms=1))
    return job_id


async def test_the_page_says_where_the_job_is_and_offers_only_to_delete_it(operator: Visitor, forgotten: str) -> None:
    path = f"/console/jobs/{forgotten}"

    page = (await operator.get(path)).text
    payload = await operator.get(f"{path}/payload")
    question = (await operator.get(f"{path}/delete")).text
    deleted = await operator.post(f"{path}/delete", hidden_fields(question, f"{path}/delete"))

    assert "kept in the journal, no longer in Redis" in words(page)
    assert "ada" in page
    assert "Retry…" not in page
    assert "Duplicate" not in page
    assert payload.json() == {"to": "ada"}
    assert deleted.status_code == 303
    assert (await operator.get(path)).status_code == 404


async def test_the_history_lists_the_newest_jobs_first(
    operator: Visitor, store: Store, postgres: PostgresServer, forgotten: str
) -> None:
    newest = await add_cancelled(store, postgres)

    jobs = (await operator.get("/console/jobs")).text
    first = (await operator.get("/console/jobs/history?type=mail&queue=&limit=1")).text
    [older] = re.findall(r'href="([^"]+)" rel="next"', first)
    second = (await operator.get(unescape(older))).text
    none = (await operator.get("/console/jobs/history?type=other")).text

    assert 'href="/console/jobs/history"' in jobs
    assert f"/console/jobs/{newest}" in first
    assert f"/console/jobs/{forgotten}" in second
    assert "No ended job matches" in words(none)


async def test_while_postgres_is_away_the_page_says_so(
    operator: Visitor, forgotten: str, postgres: PostgresServer
) -> None:
    postgres.stop()
    page = await operator.get(f"/console/jobs/{forgotten}")
    postgres.start()

    assert page.status_code == 503
    assert "Postgres is not available" in words(page.text)


async def test_the_history_filters_by_each_field_and_leaves_out_deleted_jobs(
    operator: Visitor, store: Store, postgres: PostgresServer, forgotten: str
) -> None:
    job = new_job("bill", queue="billing", tags=["vip"], created_by="shop")
    await store.run(enqueue_job(job))
    await settle(store, await claim_next(store, "billing"), Outcome.FAIL, error_kind="OSError", max_attempts=1)
    await copy_all(store, postgres.dsn(), "billing")

    for search in ("queue=billing", "type=bill", "state=dead", "tag=vip", "created_by=shop"):
        page = (await operator.get(f"/console/jobs/history?{search}")).text
        assert (job.id in page, forgotten in page) == (True, False), search
    await operator.submit(f"/console/jobs/{job.id}/delete")
    await copy_all(store, postgres.dsn(), "billing")
    assert job.id not in (await operator.get("/console/jobs/history")).text
