"""A Celery chord as one task with steps: `leaseforge dev word_count`.

In Celery: `chord(count_words.s(text) for text in texts)(merge_counts.s())`. Here the callback is the code after `map`.
"""

from collections import Counter

from leaseforge import Steps, task


@task
def count_words(text: str) -> dict[str, int]:
    """Counts the words of one text. Each text is a job with its own retries, on any worker."""
    return Counter(text.lower().split())


def merge_counts(counts: list[dict[str, int]], top: int) -> dict[str, int]:
    """Returns the most frequent words of all texts."""
    return dict(sum(map(Counter, counts), Counter[str]()).most_common(top))


@task
def most_common_words(texts: list[str], top: int = 10) -> dict[str, int]:
    """Starts a job for each text, and holds no slot until all have ended.

    If one of them fails, this job is dead. A retry then starts only the jobs that did not complete.
    """
    steps = Steps()
    counts = steps.map("count", [count_words.job(text) for text in texts])
    return steps.run("merge", merge_counts, counts, top)
