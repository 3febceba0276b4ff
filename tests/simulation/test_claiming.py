"""Slots stay busy, order and limits hold, and a fleet does no work twice: at any distance, with any traffic."""

import asyncio
import statistics

import pytest

from tests.simulation.checks import broken, measure
from tests.simulation.scenarios import MIXED, Producer, Queue, Scenario, create_fleet, draw_scenario, simulate
from tests.simulation.virtual import DistantStore
from tests.support.raw_client import raw_client

pytestmark = [pytest.mark.slow, pytest.mark.one_server]

TRICKLES = (Queue("a", "trickle"), Queue("b", "trickle"))
REPORTS = Queue("c", "backlog", 0.05, weight=1)
CASES = {
    "trickles before a backlog": Scenario(10, 1, 16, (*TRICKLES, Queue("c", "backlog", 0.1))),
    "trickles before quick jobs": Scenario(5, 1, 16, (*TRICKLES, Queue("c", "backlog", 0.01))),
    "trickles before slow jobs": Scenario(30, 1, 16, (*TRICKLES, Queue("c", "backlog", 1.0))),
    "drips before a backlog": Scenario(30, 1, 16, (Queue("a", "drip"), Queue("b", "drip"), Queue("c", "backlog", 0.2))),
    "a rate before a backlog": Scenario(20, 1, 16, (Queue("a", "backlog", 0, "rate"), Queue("b", "backlog", 0.2))),
    "bursts under a rate before a backlog": Scenario(
        30, 1, 16, (Queue("a", "burst", 0, "rate"), Queue("b", "empty"), Queue("c", "backlog", 0.2)), 15
    ),
    "an empty queue before a backlog": Scenario(30, 1, 16, (Queue("a", "empty"), Queue("b", "backlog", 0.05))),
    "an empty queue and one slot": Scenario(30, 1, 1, (Queue("a", "empty"), Queue("b", "backlog", 0.2))),
    "quick bursts beside a backlog": Scenario(
        0.2, 1, 16, (Queue("a", "burst", weight=1), Queue("b", "backlog", 0.05, weight=1))
    ),
    "a slow backlog arrives during a large claim": Scenario(30, 1, 1, (Queue("a", "burst", weight=1), REPORTS)),
    "two quick backlogs beside a slow one": Scenario(
        5, 1, 1, (Queue("a", "backlog", weight=1), Queue("b", "backlog", weight=1), REPORTS)
    ),
    "a slow burst after a quick one": Scenario(1, 12, 4, (Queue("a", "burst", MIXED),)),
    "a rate for 40 workers": Scenario(1, 40, 4, (Queue("a", "backlog", 1.0, "rate"),)),
    "a rate that one worker could serve": Scenario(1, 4, 16, (Queue("a", "backlog", 0.4, "rate"),)),
    "key rates that one worker could serve": Scenario(1, 4, 16, (Queue("a", "backlog", 0.4, "key_rate"),)),
}
SEEDS = [2, *(pytest.param(seed, marks=pytest.mark.soak) for seed in (4, 8, 13, 15, 20, 22))]


@pytest.mark.parametrize("case", CASES)
def test_known_case(redis_url, case):
    values = measure(redis_url, CASES[case])

    assert "claims of a job" in values, "too few jobs ran"
    assert broken(values) == {}


@pytest.mark.parametrize("seed", SEEDS)
def test_drawn_scenario(redis_url, seed):
    scenario = draw_scenario(seed)

    values = measure(redis_url, scenario)

    assert values, scenario
    assert broken(values) == {}, scenario


def test_distance_does_not_lower_a_rate_without_a_burst(redis_url):
    scenario = Scenario(30, 1, 16, (Queue("a", "backlog", 0.29, "rate"),), duration_s=10)

    assert measure(redis_url, scenario)["limit reached"] > 0.9


@pytest.mark.parametrize("limit", ["rate", "key_rate"])
def test_late_wake_tokens_do_not_lower_a_rate(redis_url, monkeypatch, limit):
    """In a cluster, a worker with many queues waits for the token of one after another."""

    async def wait_late(store, queues, *, timeout_s):
        await asyncio.sleep(0.5)
        return await wait(store, queues, timeout_s=timeout_s)

    wait = DistantStore.wait
    monkeypatch.setattr(DistantStore, "wait", wait_late)
    scenario = Scenario(1, 1, 16, (Queue("a", "backlog", 0.4, limit),), duration_s=10)

    assert measure(redis_url, scenario)["limit reached"] > 0.95


def test_tasks_of_equal_length_leave_an_urgent_job_a_slot_soon(redis_url):
    scenario = Scenario(5, 1, 16, (*TRICKLES, Queue("c", "backlog", 0.1)))

    async def main(fleet):
        fleet.enqueue("c", [0.1] * 800)
        for queue in TRICKLES:
            fleet.start(Producer(fleet, scenario, queue).run())
        fleet.start_workers()
        await asyncio.sleep(5)

    urgent = create_fleet(redis_url, scenario).run(main).started("a")[200:]  # the first claim fills all slots at once

    round_trips = [(job.started_at - job.enqueued_at) / scenario.round_trip_s for job in urgent]
    assert statistics.median(round_trips) < 5


@pytest.mark.parametrize("workers", [1, 4])
def test_few_jobs_of_a_backlog_start_while_an_urgent_job_waits(redis_url, workers):
    async def main(fleet):
        fleet.enqueue("b", [fleet.chance.uniform(0.005, 0.015) for _ in range(1500)])
        fleet.start_workers()
        await asyncio.sleep(0.05)
        for _ in range(40):
            await asyncio.sleep(fleet.chance.uniform(0, 0.06 / workers))
            fleet.enqueue("a", [0.01])
        await asyncio.sleep(0.03)

    scenario = Scenario(0.2, workers, 8, (Queue("a", "drip"), Queue("b", "backlog")))
    record = create_fleet(redis_url, scenario).run(main)

    backlog = record.started("b")
    passing = [
        sum(job.enqueued_at < other.started_at < job.started_at for other in backlog) for job in record.started("a")
    ]
    assert len(passing) == 40
    assert statistics.mean(passing) < workers


@pytest.mark.parametrize("round_trips", [0.2, 0.7, 1.2, 1.7])
def test_a_worker_that_is_becoming_full_keeps_no_job_from_an_idle_one(redis_url, round_trips):
    scenario = Scenario(10, 2, 2, (Queue("a", "drip"), Queue("b", "drip")))

    async def main(fleet):
        fleet.start_workers()
        for _ in range(6):
            await asyncio.sleep(fleet.chance.uniform(1.5, 2.5))
            fleet.enqueue("b", [1.0, 1.0])
            await asyncio.sleep(round_trips * scenario.round_trip_s)
            fleet.enqueue("a", [1.0])
        await asyncio.sleep(1.5)

    jobs = create_fleet(redis_url, scenario).run(main).jobs.values()

    assert [job.attempt for job in jobs] == [1] * 18
    assert max(job.started_at - job.enqueued_at for job in jobs) < 10 * scenario.round_trip_s


def test_same_seed_gives_the_same_run(redis_url):
    queues = (Queue("a", "trickle", 0.01, "key_rate", 1), Queue("b", "backlog", 0.05, weight=2))
    first, second = (simulate(redis_url, Scenario(5, 3, 4, queues, duration_s=0.5)) for _ in range(2))

    assert first.exchanges == second.exchanges


def test_each_follow_up_is_forwarded_once(redis_url):
    async def main(fleet):
        fleet.follow_ups = 10
        fleet.enqueue("a", [0.05] * 200)
        fleet.start_workers()
        await asyncio.sleep(1)

    assert create_fleet(redis_url, Scenario(5, 12, 4, (Queue("a", "burst"),))).run(main).forwarded == 2000


def test_follow_up_of_a_quiet_queue_waits_for_few_jobs_of_a_busy_one(redis_url):
    async def main(fleet):
        fleet.follow_ups = 1
        fleet.enqueue("busy", [fleet.chance.uniform(0.01, 0.03) for _ in range(600)])
        fleet.start_workers()
        await asyncio.sleep(0.2)
        fleet.enqueue("quiet", [0])
        await asyncio.sleep(2)

    scenario = Scenario(5, 1, 16, (Queue("quiet", "drip"), Queue("busy", "backlog")))
    record = create_fleet(redis_url, scenario).run(main)

    [parent] = record.started("quiet")
    passing = sum(parent.started_at < job.started_at < record.forwarded_at["quiet"] for job in record.started("busy"))
    assert passing < 100


@pytest.mark.parametrize(("slots", "follow_ups"), [(1, 20), (16, 2)])
def test_follow_ups_of_empty_tasks_keep_up(redis_url, slots, follow_ups):
    lags = []

    async def main(fleet):
        fleet.follow_ups = follow_ups
        fleet.enqueue("a", [0] * (2400 // follow_ups))
        fleet.start_workers()
        while fleet.record.forwarded < 2400:
            await asyncio.sleep(0.001)
            lags.append(len(fleet.record.started("a")) * follow_ups - fleet.record.forwarded)

    create_fleet(redis_url, Scenario(1, 1, slots, (Queue("a", "burst"),))).run(main)

    assert max(lags) < 800


def test_queue_in_use_costs_each_of_many_workers_few_commands(redis_url):
    workers, seconds, commands = 100, 10, []

    async def main(fleet):
        fleet.enqueue("a", [60])
        fleet.start_workers()
        with raw_client(redis_url) as client:
            for _ in range(2):
                await asyncio.sleep(seconds)
                commands.append(client.info("stats")["total_commands_processed"])

    create_fleet(redis_url, Scenario(1, workers, 1, (Queue("a", "burst"),))).run(main)

    assert (commands[1] - commands[0]) / workers / seconds < 5
