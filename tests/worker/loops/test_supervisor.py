"""Loops are restarted after a crash, and retries wait longer each time."""

import asyncio

import pytest
from structlog.testing import capture_logs

from leaseforge.observability.heartbeats import LoopHeartbeats
from leaseforge.observability.loop_supervisor import supervise
from tests.worker.builders import Clock


async def test_a_crashed_loop_is_logged_and_started_again_after_growing_pauses() -> None:
    runs: list[int] = []
    pauses: list[float] = []

    async def loop() -> None:
        runs.append(len(runs))
        if len(runs) < 4:
            raise ZeroDivisionError("defect")

    async def sleep(seconds: float) -> None:
        pauses.append(seconds)

    heartbeats = LoopHeartbeats()
    with capture_logs() as logs:
        await supervise("sweep", loop, heartbeats, sleep=sleep)

    assert (len(runs), heartbeats.crashes) == (4, {"sweep": 3})
    assert [line["event"] for line in logs] == ["loop_crashed"] * 3
    assert pauses[0] < pauses[1] < pauses[2]


async def test_cancelling_a_supervised_loop_ends_it() -> None:
    task = asyncio.create_task(supervise("wait", asyncio.Event().wait, LoopHeartbeats()))  # type: ignore[arg-type] # answers True
    await asyncio.sleep(0)
    task.cancel()

    with pytest.raises(asyncio.CancelledError):
        await task


def test_heartbeats_report_their_age() -> None:
    clock = Clock()
    heartbeats = LoopHeartbeats(clock)

    heartbeats.beat("sweep")
    clock.now += 3

    assert heartbeats.ages_s() == {"sweep": 3.0}


@pytest.mark.parametrize(
    ("crashes_at", "now", "down"),
    [
        ([0], 1, []),
        (range(0, 51, 10), 59, []),
        (range(0, 61, 10), 65, ["bulk"]),
        (range(0, 61, 10), 91, []),
        (range(0, 601, 40), 601, []),
    ],
)
def test_a_loop_is_down_while_it_has_kept_crashing_for_a_minute(crashes_at: range, now: int, down: list[str]) -> None:
    clock = Clock()
    heartbeats = LoopHeartbeats(clock)

    for clock.now in crashes_at:
        heartbeats.restarting("bulk")
    clock.now = now

    assert heartbeats.find_down() == down
