"""Sets Django up, and enqueues the project's tasks."""

from functools import partial
from importlib import import_module

import django
from django.db import transaction

from bench.features.apps.common import ROWS

django.setup()
tasks = import_module("bench.features.apps.shop.tasks")

enqueue_of_django, enqueue_native = tasks.of_django.enqueue, tasks.native.enqueue
enqueue_rows = partial(tasks.of_django.enqueue, ROWS)
enqueue_in_transaction = transaction.atomic(enqueue_of_django)


def enqueue_after_transaction() -> None:
    """Has the same transaction, so that only the wait for the commit differs."""
    with transaction.atomic():
        pass
    enqueue_of_django()
