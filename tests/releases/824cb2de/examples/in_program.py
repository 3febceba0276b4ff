"""Runs a worker inside a program: `python in_program.py`."""

from collections.abc import Sequence

from leaseforge import Client, Worker, task
from leaseforge.observability.logging import configure_logging


@task(queue="words")
def word_count(text: str) -> int:
    """Counts the words of a text."""
    return len(text.split())


def count_words(texts: Sequence[str]) -> list[int]:
    """Enqueues a job for each text and waits for the results."""
    with Client() as client, Worker([word_count], concurrency=4):
        jobs = client.enqueue_many(word_count.job(text) for text in texts)
        return [client.result(job, timeout=30) for job in jobs]
    # Leaving the block stops the worker: it finishes running jobs and gives back the others.


if __name__ == "__main__":
    configure_logging("warning")  # logs to standard output
    print(count_words(["to be or not to be", "that is the question"]))
