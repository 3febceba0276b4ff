"""Tasks with steps, for the stories about waits."""

from datetime import timedelta

from leaseforge import AsyncSteps, Context, task

QUEUE = "workflows"


@task(name="ship", queue=QUEUE, search=["order"])
async def ship(ctx: Context, order: int) -> str:
    """Waits for a tracking number."""
    return f"{order}: {await AsyncSteps(ctx).wait_for('picked up', str)}"


@task(name="trial", queue=QUEUE, search=["user"])
async def trial(ctx: Context, user: int) -> None:
    """Sleeps for two weeks."""
    await AsyncSteps(ctx).sleep("until the end", timedelta(days=14))
    ctx.log(f"The trial of {user} has ended")


@task(name="pack", queue=QUEUE, search=["order"])
async def pack(ctx: Context, order: int) -> list[int]:
    """Has three labels printed."""
    return await AsyncSteps(ctx).map("print labels", [print_label.job(order, pallet) for pallet in (1, 2, 3)])


@task(name="print_label", queue=QUEUE, search=["order", "pallet"], max_attempts=1)
async def print_label(ctx: Context, order: int, pallet: int) -> int:
    """Fails for the second pallet until it is retried."""
    if pallet == 2 and not ctx.job.replays:
        raise OSError(f"no paper for order {order}")
    return pallet
