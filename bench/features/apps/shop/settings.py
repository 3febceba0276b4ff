"""The project has a database only where a row needs one. Its connections would add the same cost to every task."""

import os
from urllib.parse import parse_qsl, urlsplit

from bench.features.apps.common import QUEUE

INSTALLED_APPS = ["leaseforge.django", "bench.features.apps.shop"]
TASKS = {"default": {"BACKEND": "leaseforge.django.Backend", "QUEUES": [QUEUE]}}
if url := os.environ.get("BENCH_DATABASE"):
    _address = {name.upper(): value for name, value in parse_qsl(urlsplit(url).query)}
    DATABASES = {
        "default": {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "USER": "postgres", **_address}
    }
