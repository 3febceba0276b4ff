"""What payloads look like: kept by type, bounded in size and number."""

from leaseforge.features.workers.task_info import payload_schema_call, publish_payload_schemas
from leaseforge.model import limits
from tests.support.live_queue import LiveQueue


def test_the_latest_payload_schema_of_a_type_is_read(live_queue: LiveQueue) -> None:
    assert live_queue.run(payload_schema_call("work")) is None

    live_queue.run(publish_payload_schemas({"work": b"{}", "other": b"[]"}))
    kept = live_queue.run(publish_payload_schemas({"work": b'{"a":1}'}))

    assert kept == 2
    assert live_queue.run(payload_schema_call("work")) == b'{"a":1}'
    assert live_queue.run(payload_schema_call("other")) == b"[]"


def test_a_removed_or_oversized_payload_schema_is_not_stored(live_queue: LiveQueue) -> None:
    live_queue.run(publish_payload_schemas({"work": b"{}", "other": b"{}", "third": b"{}"}))

    kept = live_queue.run(publish_payload_schemas({"work": b"", "other": b"x" * (limits.MAX_FORM_BYTES + 1)}))

    assert kept == 1
    assert live_queue.run(payload_schema_call("work")) is None
    assert live_queue.run(payload_schema_call("other")) is None


def test_the_oldest_types_are_dropped_at_the_limit(live_queue: LiveQueue) -> None:
    live_queue.run(publish_payload_schemas({"old": b"{}"}))
    live_queue.raw.zadd("lf:{sys}:forms-published", {"old": 1})

    kept = live_queue.run(publish_payload_schemas({f"type{number}": b"{}" for number in range(limits.MAX_FORMS)}))

    assert kept == limits.MAX_FORMS == live_queue.raw.zcard("lf:{sys}:forms-published")
    assert live_queue.run(payload_schema_call("old")) is None
    assert live_queue.run(payload_schema_call("type0")) == b"{}"
