"""An empty task of each kind."""

from django.tasks import task

import leaseforge
from bench.features.apps.common import QUEUE


@task(queue_name=QUEUE)
def of_django(rows: object = None) -> None:
    """Does nothing."""


@leaseforge.task(queue=QUEUE)
def native() -> None:
    """Does nothing."""
