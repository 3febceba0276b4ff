"""A search finds the few jobs of a type on its first page, wherever they are."""

from typing import Any

import pytest

from leaseforge.client.operations import Operations
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.search.find import JobPage, find_jobs
from leaseforge.model import limits
from leaseforge.model.query import parse_query
from leaseforge_cli.commands.acl import user_rules
from tests.engine.features.search.test_find import found
from tests.support.live_queue import LiveQueue

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _small_pages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "MAX_SEARCHED", 20)
    monkeypatch.setattr("leaseforge.features.search.rare_types._JOBS_PER_CALL", 30)


def bury(queue: LiveQueue, count: int = 3, others: int = 400, **fields: Any) -> list[str]:
    """Adds jobs of the type `rare` in the middle of others."""
    queue.add_many(others // 2, **fields)
    ids = [queue.add("rare", **fields) for _ in range(count)]
    queue.add_many(others // 2, **fields)
    return ids


def search(queue: LiveQueue, text: str = "type:rare", **options: Any) -> JobPage:
    return queue.run(find_jobs(parse_query(text), **options))


def ids_of(page: JobPage) -> list[str]:
    return [job.id for job in page.items]


@pytest.mark.parametrize("others", [400, 60], ids=["rare", "clustered"])
def test_the_first_page_has_the_jobs_in_their_usual_order_and_a_count(live_queue: LiveQueue, others: int) -> None:
    ready = bury(live_queue, others=others)
    scheduled = bury(live_queue, 1, others, delay_ms=3_600_000)

    page = search(live_queue, limit=2)
    rest = search(live_queue, cursor=page.next, limit=2)

    assert (ids_of(page), page.total) == (ready[:2], 4)
    assert ids_of(rest) == [ready[2], *scheduled]


def test_other_terms_and_several_types_apply(live_queue: LiveQueue) -> None:
    bury(live_queue)
    wanted = [live_queue.add(job_type, priority=-1) for job_type in ("rare", "rarer")]

    assert ids_of(search(live_queue, "type:rare type:rarer type:none priority:-1")) == wanted
    assert search(live_queue, "type:rare type:rarer", limit=1).total == 5


def test_a_later_search_sees_every_change(live_queue: LiveQueue) -> None:
    ended, deleted, replaced, promoted, kept = bury(live_queue, 5, 600)
    search(live_queue)

    live_queue.run(Operations().reprioritise(ended, 9))
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)
    live_queue.run(Operations().reprioritise(promoted, 5))
    for job_id in (deleted, replaced):
        live_queue.run(Operations().delete(job_id))
    live_queue.add("work", id=replaced)
    new = live_queue.add("rare", priority=1)

    assert ids_of(search(live_queue)) == [promoted, new, kept, ended]


@pytest.mark.one_server
def test_a_later_search_reads_only_the_jobs_of_the_type(live_queue: LiveQueue) -> None:
    ids = bury(live_queue)
    search(live_queue)
    live_queue.raw.config_resetstat()

    assert ids_of(search(live_queue)) == ids
    assert sum(entry["calls"] for entry in live_queue.raw.info("commandstats").values()) < 100
    assert live_queue.raw.pttl(live_queue.key("index:type:ready:rare")) > 0


def test_a_count_that_is_too_high_ends_the_search_at_the_end_of_the_set(live_queue: LiveQueue) -> None:
    ids = bury(live_queue)
    live_queue.raw.hincrby(live_queue.key("type_counts"), "ready:rare", 1)

    assert ids_of(search(live_queue)) == ids

    live_queue.raw.hincrby(live_queue.key("type_counts"), "ready:rare", -1)


@pytest.mark.one_server
def test_a_user_that_may_not_write_finds_the_jobs_on_a_later_page(live_queue: LiveQueue) -> None:
    ids = bury(live_queue)
    live_queue.raw.execute_command("ACL", "SETUSER", "only", "on", "nopass", *user_rules()["leaseforge-reader"].split())
    try:
        with LiveQueue(live_queue.url.replace("//", "//only:any@")) as reader:
            assert ids_of(search(reader)) == []
            assert found(reader, type="rare") == ids
    finally:
        live_queue.raw.acl_deluser("only")
