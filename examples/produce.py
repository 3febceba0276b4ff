"""Enqueues jobs for ledger_tasks.py, first without and then with asyncio."""

import asyncio
import os

from leaseforge import AsyncClient, Client, new_job

URL = os.environ.get("LEASEFORGE_REDIS_URL", "redis://127.0.0.1:6379/0")


def enqueue_with_client() -> None:
    """Enqueues the same booking twice. The idempotency key makes the second call return the first job."""
    with Client(URL) as client:
        for _ in range(2):
            booked = client.enqueue(
                "book", {"account": "ada", "cents": 1250}, queue="ledger", priority=5, idempotency_key="invoice-17"
            )
            print(f"{booked.id} {'created' if booked.created else 'duplicate'}")


async def enqueue_with_asyncio() -> None:
    """Enqueues a delayed job, and several jobs in one call."""
    async with AsyncClient(URL) as client:
        reminder = await client.enqueue("remind", {"account": "ada"}, queue="ledger", delay=0.5)
        print(f"{reminder.id} {'created' if reminder.created else 'duplicate'}")
        bookings = [new_job("book", {"account": "grace", "cents": cents}, queue="ledger") for cents in (100, 200, 0)]
        for booked in await client.enqueue_many(bookings):
            print(f"{booked.id} {'created' if booked.created else 'duplicate'}")


if __name__ == "__main__":
    enqueue_with_client()
    asyncio.run(enqueue_with_asyncio())
