"""The rules of each job option, and the public contracts that must match the table."""

import math
import uuid
from dataclasses import fields
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal

import msgspec
import pytest

from leaseforge import BadInput, JobOptions, NewJob, TaskError, named_job, task
from leaseforge.model.job_request import AttemptLimits
from leaseforge.model.options import OPTIONS, REQUEST_OPTIONS
from leaseforge_api.grpc.queue_pb2 import EnqueueTaskRequest, NewTask
from leaseforge_api.jobs.requests import JobRequest
from leaseforge_control.jobs.exported_job import ExportedJob
from tests.support.every_option import JOURNAL_REQUEST, REQUESTS

DAY = 86_400
SOON = datetime.now(UTC) + timedelta(hours=1)
TRACEPARENT = "00-" + "a" * 32 + "-" + "b" * 16 + "-01"
WRITTEN = ("\u05d0\u05d1 \u0623\u0628 \u0e01\u0e34 \uac00 \u4e2d e\u0301", "\u2764\ufe0f \U0001f469\U0001f3fd")
"""Hebrew, Arabic, Thai, Korean, Chinese, a combining accent and emoji."""
UNSEEN = (
    *("a\x85b", "\x9b31m", "a\u2028b", "a\u2029"),  # controls, line separators
    *("\u202egnp.exe", "\u2066a", "a\u200f", "\u061ca"),  # marks that change the direction of text
    *("pay\u200bment", "\ufeffa", "a\u00adb", "a\u2060b", "a\u200db", "a\U000e0041"),  # invisible characters
)
NO_DURATIONS = ("5", True, math.nan, math.inf)
NO_NAMES = ("a\x00b", "a\u200bb", "x" * 257, 7)
ANY_TEXTS = ("k" * 256, "k" * 257, "a\x00b", "a\tb", "a\u200bb", "\ud800")

RULES = {
    # option: (accepted values, refused values)
    "queue": (["a", "A.b_c-9" * 9], ["", "a b", "a/b", "{a}", "ä", "a\n", "a\x00", "sys", "x" * 65, 7, b"a"]),
    "priority": ([-(2**31), 2**31 - 1], [-(2**31) - 1, 2**31, 1.0, "1", True]),
    "delay": ([0, 0.5, timedelta(days=3650)], [-1, 3650 * DAY + 1, *NO_DURATIONS]),
    "at": (
        [SOON, datetime(1, 1, 1, tzinfo=timezone(timedelta(hours=14)))],
        [datetime(2030, 1, 1), SOON + timedelta(days=3700), datetime.max.replace(tzinfo=UTC), "2030-01-01T00:00:00Z"],
    ),
    "max_attempts": ([0, 10_000], [-1, 10_001, "3", True]),
    "timeout": ([0.001, 7 * DAY], [0, -1, 7 * DAY + 1]),
    "retry_delay": ([0, 30 * DAY], [-1, 30 * DAY + 1]),
    "max_retry_delay": ([0, 30 * DAY], [-1, 30 * DAY + 1]),
    "keep_result": ([1, 365 * DAY], [0.5, 365 * DAY + 1]),
    "key": ([*ANY_TEXTS, *WRITTEN], [7]),
    "key_limit": ([1, 1_000_000], [0, 1_000_001, "1"]),
    "ordered": ([True, False], ["yes", 1]),
    "cost": ([0, 2.5, Decimal(3), 10**9], [-1, 10**9 + 1, 10**400, math.nan, Decimal("sNaN"), "5", True]),
    "unique": ([*ANY_TEXTS, False], [7]),
    "unique_for": ([1, 30 * DAY], [0.5, 30 * DAY + 1]),
    "debounce": ([0.001, 30 * DAY], [0, 30 * DAY + 1]),
    "debounce_for": ([60, 365 * DAY], [0, 365 * DAY + 1]),
    "expires": ([0.001, 3650 * DAY], [0, -1, 3650 * DAY + 1, *NO_DURATIONS]),
    "expires_at": ([SOON], [datetime(2030, 1, 1), datetime(1970, 1, 1, tzinfo=UTC), datetime(2201, 1, 1, tzinfo=UTC)]),
    "tags": (
        [["x" * 64] * 16, WRITTEN],
        ["mail", ("a", ""), ["x" * 65], ("a",) * 17, ("a", 7), {"a": 1}, 7, *(["seen", text] for text in UNSEEN)],
    ),
    "durability": (["auto", "local", "replicated", "journal"], ["wild", "", 7]),
    "id": ([uuid.UUID(int=0), str(uuid.UUID(int=0))], ["", "7", str(uuid.UUID(int=10)).upper(), "a" * 32, "x" * 36, 7]),
    "idempotency_key": ([*ANY_TEXTS, "schlüssel {}", "\u202e\x85\u200b"], ["", 7]),
    "content_type": (["text/plain; charset=utf-8"], ["text\r\nx", "a\u200bb", "x" * 65, 7]),
    "created_by": (["ops@example.com"], ["", *NO_NAMES]),
    "traceparent": ([TRACEPARENT], ["", "00-zz", TRACEPARENT.upper(), TRACEPARENT + "-x", 7]),
    "tracestate": (["vendor=1"], ["vendor", "a=" + "x" * 600, 7]),
}
NEEDED = {"key": {"key": "k"}, "unique": {"unique": "u"}, "debounce": {"unique": "u", "debounce": 60}}
# An outbox row of 2.0.0. Applications keep such rows in their own tables.
STORED_ROW = (
    b'{"id":"00000000-0000-0000-0000-000000000000","type":"work","payload":"MQ==","content_type":"application/json",'
    b'"queue":"default","priority":0,"delay_ms":0,"at":null,"idempotency_key":null,"options":{"max_attempts":null,'
    b'"timeout_ms":5000,"backoff_base_ms":null,"backoff_cap_ms":null,"keep_result_ms":null},"tags":[],'
    b'"traceparent":null,"created_by":null,"unique_key":"u","unique_ttl_ms":86400000,"tracestate":null,"key":null,'
    b'"key_limit":null,"search":[],"parent":null,"root":null,"batch":null,"batch_queue":null,"task":null,'
    b'"full_payload":null,"sorted_payload":null,"bulk_position":null,"debounce_ms":60000,"debounce_for_ms":null,'
    b'"has_chosen_id":true,"expires_ms":null,"expires_at":null,"ordered":false,"cost":null,"order":null,'
    b'"context":null,"reuse_token":null,"is_accepted":false,"inherits":["cost","expires","one_at_a_time","ordered",'
    b'"priority","queue","unique"],"as_sent":null,"shared_id":null}'
)


def refused_options(**options):
    try:
        named_job("work", **options)
    except BadInput as error:
        return sorted({problem.field for problem in error.problems})
    return []


@pytest.mark.parametrize("name", [name for name in OPTIONS if name != "on_failure"])  # only @task sets it
def test_option_accepts_and_refuses_its_values(name):
    accepted, refused = RULES[name]
    in_python, others = name.removesuffix("_at"), NEEDED.get(OPTIONS[name].needs, {})

    assert [refused_options(**others, **{in_python: value}) for value in accepted] == [[]] * len(accepted)
    assert [refused_options(**others, **{in_python: value}) for value in refused] == [[in_python]] * len(refused)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"key_limit": 1}, "key_limit: needs the option key"),
        ({"ordered": True}, "ordered: needs the option key"),
        ({"unique_for": 5}, "unique_for: needs the option unique"),
        ({"debounce": 5}, "debounce: needs the option unique"),
        ({"unique": "u", "debounce_for": 5}, "debounce_for: needs the option debounce"),
        ({"at": SOON, "delay": 1}, "at: cannot be combined with a delay"),
        ({"key": "k", "ordered": True, "key_limit": 2}, "ordered: .* leave out key_limit"),
        ({"key": "k", "ordered": True, **NEEDED["debounce"]}, "ordered: cannot be combined with debounce"),
        ({"delay": 5, **NEEDED["debounce"]}, "debounce: cannot be combined with a delay"),
        ({"at": SOON, **NEEDED["debounce"]}, "debounce: cannot be combined with a start time"),
        ({"debounce_for": 59, **NEEDED["debounce"]}, "debounce_for: must be at least as long as debounce"),
    ],
)
def test_options_that_do_not_fit_together_are_refused(options, message):
    with pytest.raises(BadInput, match=f"^{message}"):
        named_job("work", **options)
    with pytest.raises(BadInput, match=f"^{message}"):
        task(name="work")(lambda: None).using(**options).job()


def test_all_invalid_options_are_reported_together():
    options = {"queue": "a b", "priority": 2**40, "delay": "soon", "tags": ["", "ok"], "max_attempts": -1}

    assert refused_options(**options) == sorted(options)


@pytest.mark.parametrize("options", [{"cost": -1}, {"ordered": True, "key_limit": 2}, {"unique": False, "debounce": 5}])
def test_task_follows_the_same_rules(options):
    with pytest.raises(TaskError, match=r"cost must|ordered runs|debounce needs"):
        task(name="work", key="k", **options)(lambda: None)


def test_contracts_have_the_options_of_the_table():
    in_requests = {option.api for option in REQUEST_OPTIONS.values()}
    in_grpc = in_requests | {"task_type", "payload", "idempotency_key", "traceparent"}
    not_exported = {"delay_seconds", "debounce_seconds", "debounce_for_seconds", "expires_seconds", "durability"}

    assert {option.field for option in OPTIONS.values()} <= {
        each.name for each in (*fields(NewJob), *fields(AttemptLimits))
    }
    assert JobOptions.__annotations__.keys() == OPTIONS.keys() - {"expires_at", "on_failure"}
    assert set(JobRequest.__struct_fields__) == in_requests | {"type", "payload"}
    assert set(NewTask.DESCRIPTOR.fields_by_name) == in_grpc
    assert set(EnqueueTaskRequest.DESCRIPTOR.fields_by_name) == in_grpc ^ {"max_attempts", "max_retries"}
    assert in_requests - set(ExportedJob.__struct_fields__) == not_exported | {"scheduled_at"}  # that is `due_at`


def test_each_door_is_tested_with_every_option():
    assert set(JOURNAL_REQUEST).union(*REQUESTS) == REQUEST_OPTIONS.keys()


def test_encoded_job_keeps_its_format_in_both_directions():
    job = named_job("work", 1, id=uuid.UUID(int=0), key="", unique="u", debounce=60, timeout=5)

    decoded = msgspec.json.decode(STORED_ROW, type=NewJob)
    encoded = msgspec.json.decode(msgspec.json.encode(job))

    assert (decoded, decoded.inherits) == (job, job.inherits)
    assert msgspec.json.decode(STORED_ROW).items() <= (encoded | {"inherits": sorted(job.inherits)}).items()
