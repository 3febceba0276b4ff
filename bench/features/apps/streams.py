"""Jobs that emit values, and the same values in a plain Redis stream."""

from functools import partial
from typing import Any

import msgspec
import redis

from bench.features.apps.common import QUEUE, URL
from leaseforge import current_context, default_client, task

_redis = redis.Redis.from_url(URL)


@task(queue=QUEUE)
def write_words(count: int) -> None:
    """Emits short strings without a pause."""
    for _ in range(count):
        current_context().emit("word ")


def _follow(count: int) -> None:
    events = default_client().stream(write_words.enqueue(count), timeout=30)
    if (read := sum(event.kind == "value" for event in events)) != count:
        raise RuntimeError(f"the stream had {read:,} of {count:,} values")


def _add_and_read(count: int) -> None:
    for _ in range(count):
        _redis.xadd("words", {"value": msgspec.json.encode("word ")})
    reply: Any = _redis.xread({"words": 0})
    for _, fields in reply[0][1]:
        msgspec.json.decode(fields[b"value"])
    _redis.delete("words")


follow_10, follow_5000 = partial(_follow, 10), partial(_follow, 5000)
add_and_read_10, add_and_read_5000 = partial(_add_and_read, 10), partial(_add_and_read, 5000)
