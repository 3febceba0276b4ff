"""Tasks of a small accounting service: `leaseforge worker ledger_tasks --queues ledger`."""

import sqlite3
from contextlib import closing
from pathlib import Path

from leaseforge import PermanentFailure, current_context, task

DATABASE = Path("ledger.sqlite3")


@task(queue="ledger", max_attempts=5, timeout=30, retry_delay=2)
def book(account: str, cents: int) -> dict[str, int]:
    """Stores a booking. A `def` task runs in a thread, so that a slow database does not delay other jobs.

    A job can run twice, for example if the worker crashes after the commit. The job's id as primary key prevents a
    second booking. The fencing number always increases, so a worker that lost the job cannot overwrite a newer attempt.
    """
    ctx = current_context()
    if cents == 0:
        raise PermanentFailure("the amount is 0")
    with closing(sqlite3.connect(DATABASE, timeout=20)) as database, database:
        database.execute(
            "CREATE TABLE IF NOT EXISTS booking (job TEXT PRIMARY KEY, account TEXT, cents INT, fence INT)"
        )
        database.execute(
            "INSERT INTO booking VALUES (?, ?, ?, ?) ON CONFLICT (job) DO UPDATE SET cents = excluded.cents, "
            "fence = excluded.fence WHERE excluded.fence >= booking.fence",
            (ctx.job_id, account, cents, ctx.fence),
        )
        total = database.execute("SELECT sum(cents) FROM booking WHERE account = ?", (account,)).fetchone()[0]
    return {"total_cents": int(total)}


@task(queue="ledger")
async def remind(account: str) -> str:
    """Reminds the account's owner. An `async def` task runs on the worker's event loop."""
    return f"reminded {account} at attempt {current_context().attempt}"
