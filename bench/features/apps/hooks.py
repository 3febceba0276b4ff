"""Jobs that die, with and without a failure hook."""

from bench.features.apps.common import QUEUE
from leaseforge import PermanentFailure, task


@task(queue=QUEUE)
def clean_up() -> None:
    """Does nothing."""


@task(queue=QUEUE, on_failure=clean_up)
def with_hook() -> None:
    """Dies at its first attempt."""
    raise PermanentFailure("the file is not a PDF")


@task(queue=QUEUE)
def without_hook() -> None:
    """Dies at its first attempt."""
    raise PermanentFailure("the file is not a PDF")


enqueue_with_hook = with_hook.enqueue


def enqueue_both() -> None:
    """Enqueues as many jobs as run with the hook."""
    without_hook.enqueue()
    clean_up.enqueue()
