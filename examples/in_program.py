"""Runs a worker inside a program: `python in_program.py`."""

import os
import time
from collections.abc import Sequence

from leaseforge import Client, Context, JobState, Worker, task
from leaseforge.observability.logging import configure_logging

URL = os.environ.get("LEASEFORGE_REDIS_URL", "redis://127.0.0.1:6379/0")


@task
def word_count(ctx: Context, text: str) -> int:
    """Counts the words of a text."""
    return len(text.split())


def count_words(url: str, texts: Sequence[str]) -> list[int]:
    """Enqueues a job for each text and waits for the results."""
    with Client(url) as client, Worker([word_count], redis_url=url, queues="words", concurrency=4):
        ids = [client.enqueue("word_count", text, queue="words").id for text in texts]
        return [int(_result(client, job_id)) for job_id in ids]
    # Leaving the block stops the worker: it finishes running jobs and gives back the others.


def _result(client: Client, job_id: str) -> bytes:
    while (job := client.job(job_id)).state is not JobState.COMPLETED:
        if job.state is JobState.DEAD:
            raise RuntimeError(f"the job failed: {job.error}")
        time.sleep(0.02)
    return job.result or b""


if __name__ == "__main__":
    configure_logging("warning")  # logs to standard output
    print(count_words(URL, ["to be or not to be", "that is the question"]))
