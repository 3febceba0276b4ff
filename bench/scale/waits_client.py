"""The task and the client of `bench.scale.waits`. It uses only the public API, so that it runs with every release."""

import asyncio
import json
import sys
import time
from statistics import median

from leaseforge import AsyncClient, Client, Context, Job, task

QUEUE = "waits"


@task(queue=QUEUE, name="nap")
def nap(ctx: Context, seconds: float) -> None:
    """Sleeps."""
    time.sleep(seconds)


def late_ms(job: Job, returned_at: float) -> float:
    """The time from the end of a job until `returned_at`. Redis rounds the end down to a millisecond."""
    assert job.finished_at is not None
    return (returned_at - job.finished_at.timestamp()) * 1000


def wait_once(client: Client, method: str, seconds: float) -> float:
    """Runs a job, and waits for it with this method of the client."""
    job = client.enqueue(nap, seconds)
    list(client.watch(job)) if method == "watch" else getattr(client, method)(job)
    returned_at = time.time()
    return late_ms(client.job(job), returned_at)


async def wait_async(url: str, seconds: float, repeats: int) -> list[float]:
    """The same with `AsyncClient.wait`."""
    async with AsyncClient(url) as client:
        return [late_ms(await client.wait(await client.enqueue(nap, seconds)), time.time()) for _ in range(repeats)]


def measure_waits(url: str) -> dict[str, float]:
    """Returns the median delay of each way to wait."""
    with Client(url) as client:
        return {
            "`result()`, task of 5 ms": median(wait_once(client, "result", 0.005) for _ in range(21)),
            "`result()`, task of 1.7 s": median(wait_once(client, "result", 1.7) for _ in range(3)),
            "`watch()`, task of 0.2 s": median(wait_once(client, "watch", 0.2) for _ in range(5)),
            "async `wait()`, task of 0.2 s": median(asyncio.run(wait_async(url, 0.2, 5))),
        }


def measure_look_up(url: str, job_id: str) -> float:
    """Returns the median time in ms to read a job by its id alone."""
    times = []
    with Client(url) as client:
        for _ in range(101):
            started = time.perf_counter()
            client.job(job_id)
            times.append((time.perf_counter() - started) * 1000)
    return median(times)


if __name__ == "__main__":
    print(json.dumps(measure_look_up(*sys.argv[1:]) if sys.argv[2:] else measure_waits(sys.argv[1])))
