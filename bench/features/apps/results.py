"""Jobs with large results, and the same values in plain Redis."""

from functools import partial
from typing import Any

import msgspec
import redis

from bench.features.apps.common import QUEUE, URL
from leaseforge import task

_ROW = {"id": 1234567, "title": "A title of usual length", "price": 12.5}
_ROW_BYTES = len(msgspec.json.encode(_ROW)) + 1
_redis = redis.Redis.from_url(URL)


@task(queue=QUEUE)
def report(kib: int) -> list[Any]:
    """Returns rows with just under this size as JSON."""
    return [_ROW] * ((kib * 1024 - 1) // _ROW_BYTES)


def _read_result(kib: int) -> None:
    report.enqueue(kib).result(timeout=30)


def _set_and_get(kib: int) -> None:
    _redis.set("result", msgspec.json.encode(report(kib)))
    stored: Any = _redis.get("result")
    msgspec.json.decode(stored)


read_100_kib, read_8_mib = partial(_read_result, 100), partial(_read_result, 8192)
set_and_get_100_kib, set_and_get_8_mib = partial(_set_and_get, 100), partial(_set_and_get, 8192)
