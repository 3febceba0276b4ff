"""The rules on data from Redis."""

from dataclasses import replace
from datetime import timedelta
from unittest.mock import AsyncMock

import pytest
import redis

from leaseforge import Schedule
from leaseforge.core.transitions.enqueue import enqueue_jobs
from leaseforge.features.schedules.actions import save_schedule
from leaseforge.model.keys import queue_key
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge_control.incidents import rules
from leaseforge_control.incidents.store import sync_incidents
from leaseforge_control.live.poller import Live
from tests.api.support import kill_job, report_worker
from tests.support.server_reports import HEALTHY


async def counts(live: Live) -> dict[str, int | None]:
    return {incident.key: incident.count for incident in (await live.snapshot()).incidents if incident.queue}


async def test_faults_in_redis_open_incidents(
    store: Store, redis_client: redis.Redis, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rules, "BEHIND_S", 0)
    await store.run(enqueue_jobs([new_job(name) for name in ("echo", "resize", "resize")]))
    await report_worker(store, "one")
    for name in ("early", "late", "later"):
        await store.run(save_schedule(name, new_job("echo"), Schedule("0 3 * * *")))
    redis_client.zadd(queue_key("default", "schedules"), {"late": 1000, "later": 2000})

    assert await counts(Live(store)) == {
        "unknown_type:default:resize": 2,
        "queue_behind:default": 3,
        "schedule_late:default:late": None,
        "schedule_late:default:later": None,
    }


async def test_signals_are_cached_until_an_operator_acts(store: Store) -> None:
    live = Live(store, every_s=3600)
    await live.snapshot()
    await kill_job(store, "mail")
    assert await counts(live) == {}

    live.refresh()

    assert list((await counts(live)).values()) == [1]
    assert (await live.snapshot()).new_failures == 1


@pytest.mark.parametrize(("minutes_ago", "is_shown"), [(None, True), (50, True), (70, False)])
async def test_a_failover_is_shown_for_an_hour_after_any_server_saw_it(
    store: Store, monkeypatch: pytest.MonkeyPatch, minutes_ago: int | None, is_shown: bool
) -> None:
    monkeypatch.setattr(store, "servers", AsyncMock(return_value=[replace(HEALTHY, promotion_id="a1")]))
    if minutes_ago:
        first = await Live(store).snapshot()
        opened_at = first.now - timedelta(minutes=minutes_ago)
        earlier = [replace(incident, since=opened_at) for incident in first.incidents]
        for found, now in ((earlier, opened_at), ((), opened_at), ((), first.now)):
            await store.run(sync_incidents(found, now))

    assert ("failover:a1" in {incident.key for incident in (await Live(store).snapshot()).incidents}) is is_shown
