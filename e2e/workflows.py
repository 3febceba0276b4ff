"""Tasks with steps, for the stories about waits."""

from datetime import timedelta
from enum import StrEnum

from leaseforge import AsyncSteps, current_context, task

QUEUE = "workflows"


@task(name="ship", queue=QUEUE, search=["order"])
async def ship(order: int) -> str:
    """Waits for a tracking number."""
    return f"{order}: {await AsyncSteps(current_context()).wait_for('picked up', str)}"


@task(name="trial", queue=QUEUE, search=["user"])
async def trial(user: int) -> None:
    """Sleeps for two weeks."""
    await AsyncSteps(current_context()).sleep("until the end", timedelta(days=14))
    current_context().log(f"The trial of {user} has ended")


@task(name="pack", queue=QUEUE, search=["order"])
async def pack(order: int) -> list[int]:
    """Has three labels printed."""
    return await AsyncSteps(current_context()).map(
        "print labels", [print_label.job(order, pallet) for pallet in (1, 2, 3)]
    )


@task(name="print_label", queue=QUEUE, search=["order", "pallet"], max_attempts=1)
async def print_label(order: int, pallet: int) -> int:
    """Fails for the second pallet until it is retried."""
    if pallet == 2 and not current_context().job.replays:
        raise OSError(f"no paper for order {order}")
    return pallet


class Answer(StrEnum):
    """The reply to an offer."""

    YES = "yes"
    NO = "no"


@task(name="offer", queue=QUEUE)
async def offer(customer: int) -> str:
    """Waits for one of two answers."""
    return await AsyncSteps(current_context()).wait_for("answer", Answer)
