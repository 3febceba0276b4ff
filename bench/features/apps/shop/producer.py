"""Sets Django up, and enqueues the project's tasks."""

from functools import partial
from importlib import import_module

import django

from bench.features.apps.common import ROWS

django.setup()
tasks = import_module("bench.features.apps.shop.tasks")

enqueue_of_django, enqueue_native = tasks.of_django.enqueue, tasks.native.enqueue
enqueue_rows = partial(tasks.of_django.enqueue, ROWS)
