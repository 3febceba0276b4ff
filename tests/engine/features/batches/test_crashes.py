"""Whatever crashes, `then` runs once, after the last member, with the right counts."""

from collections.abc import Iterator
from itertools import count, islice

import pytest

from leaseforge import Client
from leaseforge.core.transitions.outbox.follow_ups import forward_follow_ups
from tests.support.batch_simulation import QUEUES, BatchSimulation, run_random_batch
from tests.support.live_queue import LiveQueue

pytestmark = pytest.mark.slow


@pytest.fixture
def client(redis_url: str) -> Iterator[Client]:
    with Client(redis_url) as client:
        yield client
    for name in QUEUES:
        with LiveQueue(redis_url, name) as queue:
            queue.audit()


@pytest.mark.parametrize("rounds", [8, pytest.param(500, marks=[pytest.mark.soak, pytest.mark.timeout(900)])])
def test_random_batches_end_once(client: Client, rounds: int) -> None:
    for seed in range(rounds):
        run_random_batch(client, seed)


def test_a_producer_killed_at_any_step_can_continue(client: Client) -> None:
    for steps in count(1):
        batch = BatchSimulation(client, f"step{steps}", QUEUES)
        done = sum(islice(batch.steps(batch.producer()), steps))
        for queue in QUEUES:
            batch.work(queue)
            client.run(forward_follow_ups(queue))
            batch.check_still_waits()
        batch.finish()
        if done < steps:
            break


@pytest.mark.parametrize(("source", "target"), [("reports", "pages"), ("pages", "reports"), ("pages", "invoices")])
@pytest.mark.parametrize("runs_before_restart", [True, False])
def test_a_forwarder_killed_at_any_step_loses_no_member(
    client: Client, source: str, target: str, runs_before_restart: bool
) -> None:
    for steps in count(1):
        batch = BatchSimulation(client, f"step{steps}", [source])
        client.run(batch.producer())
        batch.work(source, adds_to=target)
        done = sum(islice(batch.steps(forward_follow_ups(source)), steps))
        batch.check_still_waits()
        if runs_before_restart:
            batch.work(target)
        batch.finish()
        if done < steps:
            break
