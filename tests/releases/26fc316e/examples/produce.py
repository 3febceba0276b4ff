"""Enqueues jobs for ledger_tasks.py, first without and then with asyncio."""

import asyncio

from ledger_tasks import Booking, book, remind

from leaseforge import AsyncClient, Client, JobRef


def enqueue_with_client() -> None:
    """Enqueues the same booking twice. The idempotency key makes the second call return the first job."""
    with Client() as client:
        for _ in range(2):
            show(client.enqueue(book, Booking("ada", 1250), priority=5, idempotency_key="invoice-17"))


async def enqueue_with_asyncio() -> None:
    """Enqueues a delayed job, and several jobs in one call."""
    async with AsyncClient() as client:
        show(await client.enqueue(remind, {"account": "ada"}, delay=0.5))
        for job in await client.enqueue_many(book.job(Booking("grace", cents)) for cents in (100, 200, 0)):
            show(job)


def show(job: JobRef[object]) -> None:
    """Prints the job's id, and whether the job is new."""
    print(job.id, "created" if job.created else "duplicate")


if __name__ == "__main__":
    enqueue_with_client()
    asyncio.run(enqueue_with_asyncio())
