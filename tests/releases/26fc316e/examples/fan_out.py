"""A job that enqueues many others: `leaseforge worker fan_out --queues reports,mail`."""

import msgspec

from leaseforge import Context, task


class Month(msgspec.Struct):
    """A month and the accounts that get a statement for it."""

    month: str
    accounts: list[str]


@task(queue="reports")
async def send_statements(ctx: Context, payload: Month) -> int:
    """Enqueues a job for each account. All of them are stored when this job completes.

    If this attempt fails, none is stored, and the next attempt starts from the beginning. A job can enqueue 200 others.
    For more accounts, enqueue jobs that each handle a part of them.
    """
    for done, account in enumerate(payload.accounts, 1):
        ctx.enqueue(send_statement, {"account": account, "month": payload.month})
        ctx.progress(100 * done / len(payload.accounts), account)
    ctx.enqueue(note_sent, payload)
    ctx.log(f"{len(payload.accounts)} statements for {payload.month}")
    return len(payload.accounts)


@task(queue="mail", max_attempts=5)
def send_statement(ctx: Context, payload: dict[str, str]) -> str:
    """Sends one statement. Each statement is retried separately."""
    ctx.log(f"a statement for {payload['account']}")
    return f"{payload['account']} {payload['month']}"


@task(queue="reports")
async def note_sent(ctx: Context, payload: Month) -> None:
    """Logs that all statements of the month are enqueued."""
    ctx.log(f"statements for {payload.month} enqueued")
