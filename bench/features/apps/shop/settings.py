"""The project has a database only where a row needs one. Its connections would add the same cost to every task."""

import os

from bench.features.apps.common import QUEUE

INSTALLED_APPS = ["leaseforge.django", "bench.features.apps.shop"]
TASKS = {"default": {"BACKEND": "leaseforge.django.Backend", "QUEUES": [QUEUE]}}
if os.environ.get("BENCH_DATABASE"):
    DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}
