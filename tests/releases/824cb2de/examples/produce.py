"""Enqueues jobs for ledger_tasks.py, first without and then with asyncio."""

import asyncio

from ledger_tasks import book, remind

from leaseforge import AsyncClient, JobRef


def enqueue_twice() -> None:
    """Enqueues the same booking twice. The idempotency key makes the second call return the first job."""
    for _ in range(2):
        show(book.using(priority=5, idempotency_key="invoice-17").enqueue("ada", cents=1250))


async def enqueue_with_asyncio() -> None:
    """Enqueues a delayed job, and several jobs in one call."""
    show(await remind.using(delay=0.5).aenqueue("ada"))
    async with AsyncClient() as client:
        for job in await client.enqueue_many(book.job("grace", cents) for cents in (100, 200, 0)):
            show(job)


def show(job: JobRef[object]) -> None:
    """Prints the job's id, and whether the job is new."""
    print(job.id, "created" if job.created else "duplicate")


if __name__ == "__main__":
    enqueue_twice()
    asyncio.run(enqueue_with_asyncio())
