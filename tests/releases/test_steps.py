"""Data of layout 1 that the dump does not have."""

import json
import struct
import time

import msgspec
import pytest

from leaseforge.core.queries.jobs import get_job
from leaseforge.core.transitions.outbox.follow_ups import forward_follow_ups
from leaseforge.features.bulk.fields import operation_from
from leaseforge.features.bulk.model import BulkGroup
from leaseforge.features.migrations import runner
from leaseforge.features.migrations.runner import CONVERSIONS as STEPS
from leaseforge.features.migrations.runner import Reporter, find_migration, run_migration
from leaseforge.store.sync_store import connect_sync
from leaseforge_auth.accounts.saved_views import list_views_call
from tests.support.raw_client import raw_client
from tests.support.secure_redis import secure_url

JOB = "0a1b3010-0789-412a-8cd1-2afe4b10e9d8"


@pytest.fixture
def raw(redis_url):
    with raw_client(redis_url) as client:
        client.set("lf:{sys}:schema", 1)
        client.zadd("lf:{sys}:queues", {"mail": 1})
        yield client


@pytest.fixture
def migrate(redis_url):
    def run(**callbacks) -> list[str]:
        warnings = []
        with connect_sync(secure_url(redis_url, "migrate")) as store:
            store.run(run_migration(store.run(find_migration()), Reporter(warn=warnings.append, **callbacks)))
        return warnings

    return run


@pytest.mark.parametrize(
    ("options", "delays"),
    [
        ({"b": "fixed"}, (1000, 1000)),
        ({"b": "fixed", "bb": 90_000}, (60_000, 60_000)),
        ({"b": "fixed", "bb": 2_592_000_000, "bc": 2_592_000_000}, (2_592_000_000, 2_592_000_000)),
        ({"b": "exponential", "bb": 5}, (5, None)),
    ],
)
def test_a_waiting_follow_up_keeps_its_retry_delay(raw, migrate, sync_store, options, delays):
    extra = msgspec.msgpack.encode({"options": json.dumps(options | {"m": 3})})
    words = (b"parent", b"labels", JOB.encode(), b"print", b"{}", b"0", b"0", extra)
    raw.hset("lf:{mail}:outbox", JOB, b"".join(struct.pack(">I", len(word)) + word for word in words))

    migrate()

    sync_store.run(forward_follow_ups("mail"))
    stored = sync_store.run(get_job(JOB)).options
    assert (stored.max_attempts, stored.backoff_base_ms, stored.backoff_cap_ms) == (3, *delays)


def test_views_of_different_lists_get_different_names(raw, migrate, sync_store):
    raw.sadd("lf:{sys}:accounts", "ada")
    views = {"a": "1\njobs\nMail\n", "b": "1\ndead\nMail\nqueue=mail&within=604800", "c": "1\njobs\nOdd\nstate=odd"}
    raw.hset("lf:{sys}:views:ada", mapping=views)

    [warning] = migrate()

    assert "ada must save the view 'Odd' again" in warning
    assert [(view.name, view.query) for view in sync_store.run(list_views_call("ada"))][:2] == [
        ("Mail", "q="),
        ("Mail (dead)", "q=state%3Adead+queue%3Amail+finished%3A604800s"),
    ]


def test_run_classes_do_not_overwrite_each_other_and_hours_add_up_to_days(raw, migrate):
    hour = int(time.time()) // 3600
    key = f"lf:{{mail}}:stats:3600:{hour}"
    raw.hset(key, mapping={"run:0:a:b": 1, "run:1:a:b": 2, "run:2:a:b": 3, "run:6:a:b": 4, "wait:2:a:b": 5})
    raw.expire(key, 1000)

    migrate()

    expected = {b"run:0:a:b": b"1", b"run:2:a:b": b"2", b"run:6:a:b": b"3", b"run:22:a:b": b"4", b"wait:2:a:b": b"5"}
    assert raw.hgetall(key) == raw.hgetall(f"lf:{{mail}}:stats:86400:{hour // 24}") == expected
    assert raw.ttl(key) > 0


def test_an_operation_that_was_collecting_starts_again_with_the_same_selection(raw, migrate):
    filter = {"groups": [{"queue": "mail", "group": "ab"}], "finished_since": "2026-03-01T12:00:00Z", "ids": None}
    raw.zadd("lf:{sys}:bulk", {"op": 1})
    raw.hset("lf:{sys}:bulk:op", mapping={"action": "retry", "state": "collecting", "filter": json.dumps(filter)})
    raw.hset("lf:{sys}:office:bulk", mapping={"term": 7, "till": 1})
    raw.hset("lf:{mail}:bulk:op", mapping={"term": 7, "stage": 1, "found": 1})
    raw.rpush("lf:{mail}:bulk:op:chosen", f"{JOB} 1.1")

    migrate()

    fields = {name.decode(): value.decode() for name, value in raw.hgetall("lf:{sys}:bulk:op").items()}
    request = operation_from("op", fields).order
    assert str(request.query) == "queue:mail state:dead finished:>=2026-03-01T12:00:00Z"
    assert request.groups == (BulkGroup("mail", "ab"),)
    assert not raw.exists("lf:{mail}:bulk:op", "lf:{mail}:bulk:op:chosen")
    assert raw.hget("lf:{sys}:leader:bulk", "term") == b"7"


def test_writes_that_a_failover_lost_are_repeated(raw, migrate, monkeypatch):
    raw.set("lf:{sys}:person:1", "ada")
    servers = ["first"]

    def identify_servers(_queues):
        yield from ()
        return list(servers)

    def fail_over(step):
        if step is STEPS[0] and servers == ["first"]:
            servers[0] = "second"
            raw.rename("lf-auth:{sys}:person:1", "lf:{sys}:person:1")

    monkeypatch.setattr(runner, "_identify_servers", identify_servers)

    assert migrate(end=fail_over) == ["Redis restarted or failed over, so the steps run again"]
    assert raw.mget("lf-auth:{sys}:person:1", "lf:{sys}:schema") == [b"ada", b"6"]
