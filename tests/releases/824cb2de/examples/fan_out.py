"""A job that enqueues many others: `leaseforge worker fan_out --queues reports=1,mail=1`."""

from leaseforge import current_context, task


@task(queue="reports")
async def send_statements(month: str, accounts: list[str]) -> int:
    """Enqueues a job for each account. All of them are stored when this job completes.

    If this attempt fails, none is stored, and the next attempt starts from the beginning. A job can enqueue 200 others.
    For more accounts, enqueue jobs that each handle a part of them.
    """
    ctx = current_context()
    for done, account in enumerate(accounts, 1):
        ctx.enqueue(send_statement.job(account, month))
        ctx.progress(100 * done / len(accounts), account)
    ctx.enqueue(note_sent.job(month))
    ctx.log(f"{len(accounts)} statements for {month}")
    return len(accounts)


@task(queue="mail", max_attempts=5)
def send_statement(account: str, month: str) -> str:
    """Sends one statement. Each statement is retried separately."""
    current_context().log(f"a statement for {account}")
    return f"{account} {month}"


@task(queue="reports")
async def note_sent(month: str) -> None:
    """Logs that all statements of the month are enqueued."""
    current_context().log(f"statements for {month} enqueued")
