"""What payloads look like: kept by type, bounded in size and number."""

from leaseforge import limits
from leaseforge.workers.task_info import payload_schema_call, publish_payload_schemas
from tests.support.live_queue import LiveQueue


def test_the_last_form_of_a_type_is_the_one_that_is_read(line: LiveQueue) -> None:
    assert line.run(payload_schema_call("work")) is None

    line.run(publish_payload_schemas({"work": b"{}", "other": b"[]"}))
    kept = line.run(publish_payload_schemas({"work": b'{"a":1}'}))

    assert kept == 2
    assert line.run(payload_schema_call("work")) == b'{"a":1}'
    assert line.run(payload_schema_call("other")) == b"[]"


def test_a_task_that_declares_nothing_any_more_or_too_much_has_no_form(line: LiveQueue) -> None:
    line.run(publish_payload_schemas({"work": b"{}", "other": b"{}", "third": b"{}"}))

    kept = line.run(publish_payload_schemas({"work": b"", "other": b"x" * (limits.MAX_FORM_BYTES + 1)}))

    assert kept == 1
    assert line.run(payload_schema_call("work")) is None
    assert line.run(payload_schema_call("other")) is None


def test_of_too_many_types_the_oldest_go(line: LiveQueue) -> None:
    line.run(publish_payload_schemas({"old": b"{}"}))
    line.raw.zadd("lf:{sys}:forms-published", {"old": 1})

    kept = line.run(publish_payload_schemas({f"type{number}": b"{}" for number in range(limits.MAX_FORMS)}))

    assert kept == limits.MAX_FORMS == line.raw.zcard("lf:{sys}:forms-published")
    assert line.run(payload_schema_call("old")) is None
    assert line.run(payload_schema_call("type0")) == b"{}"
