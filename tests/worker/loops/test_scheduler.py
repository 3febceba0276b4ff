"""Workers declare and fire schedules."""

from datetime import datetime

from leaseforge import Context, Schedule, Worker, task
from leaseforge.features.schedules.actions import get_schedule, save_schedule
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import connect
from leaseforge.tasks.registry import Registry
from leaseforge_worker.loops.scheduler import RETRY_S, Scheduler
from tests.support import eventually_sync
from tests.support.live_queue import LiveQueue


def test_worker_runs_a_scheduled_task_with_its_due_time(redis_url: str) -> None:
    seen: dict[str, datetime | None] = {}

    @task(schedule=Schedule(every=1))
    def tick(ctx: Context) -> None:
        seen[ctx.job_id] = ctx.job.scheduled_at

    with Worker([tick], redis_url=redis_url):
        eventually_sync(lambda: seen)

    with LiveQueue(redis_url) as line:
        first = line.run(get_schedule("tick")).runs[-1]
    assert (first.state, first.due_at) == ("completed", seen[first.id])


async def test_damaged_schedule_stops_no_other_and_is_tried_again_later(redis_url: str) -> None:
    now = 0.0
    with LiveQueue(redis_url) as line:
        for name in ("damaged", "good"):
            line.run(save_schedule(name, new_job("work", queue=line.name), Schedule(every=86_400)))
            line.raw.zadd(line.key("schedules"), {name: line.now_ms()})
        line.raw.hset(line.key("schedule:damaged"), "definition", "?")
        async with connect(redis_url) as store:
            scheduler = Scheduler(store, Registry(), clock=lambda: now)

            assert await scheduler.fire(line.name, ["damaged", "good"])
            assert len(line.ready()) == 1
            assert not await scheduler.fire(line.name, ["damaged"])
            now += RETRY_S
            assert await scheduler.fire(line.name, ["damaged"])
