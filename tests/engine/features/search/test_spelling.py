"""Queries with capitals, quotes and accents, whose meaning depends on the stored jobs."""

import pytest

from leaseforge.core.catalog.search_fields import publish_search_fields
from leaseforge.features.bulk.actions import create_operation
from leaseforge.features.bulk.model import BulkAction, BulkRequest
from leaseforge.features.search.counts import count_jobs
from leaseforge.features.search.find import find_jobs
from leaseforge.model.query import parse_query

COMPOSED, DECOMPOSED = "Zo\u00eb", "Zoe\u0308"


def test_a_query_finds_and_counts_what_its_writer_means(live_queue):
    live_queue.run(publish_search_fields({"work": ["order", "Key"]}))
    ids = {
        "ping": live_queue.add("ping", tags=["a b", "vip", "customer:acme", "env:prod"], key="k"),
        "invoice": live_queue.add("invoice", tags=[COMPOSED, "x", "env=prod"], key=COMPOSED),
        "tagged": live_queue.add(
            tags=["State:CA", "Type:invoice", "'x'", "order:7", f"name:{DECOMPOSED}"], delay_ms=60_000
        ),
    }
    expected = {
        "Type:ping": "ping",
        "-Type:ping": "invoice tagged",
        "-TYPE:\u201cping\u201d State:Waiting": "invoice",
        "Queue:line Tag:'vip' Created:1H": "ping",
        "tag:\u201ca b\u201d": "ping",
        "\u2018vip\u2019": "ping",
        "Order:7": "tagged",
        ids["ping"].upper(): "ping",
        f"ID:{ids['ping'].upper()}": "ping",
        f"tag:{DECOMPOSED}": "invoice",
        DECOMPOSED: "invoice",
        f"key:{DECOMPOSED}": "invoice",
        f"name:{COMPOSED}": "tagged",
        "order=7": "tagged",
        "Order=7": "tagged",
        "-order=7": "invoice ping",
        "customer='acme'": "ping",
        'customer="acme" vip': "ping",
        '"order": 7': "tagged",
        '"customer": "acme", "env":"prod",': "ping",
        # These are never filters.
        "queue=line": "",
        '"type": "ping"': "",
        # These exist as typed.
        "env=prod": "invoice",
        "State:CA": "tagged",
        "Type:invoice": "tagged",
        "Type:invoice Type:ping": "tagged",
        "tag:'x'": "tagged",
        "Key:k": "",
        # Tags and types are case-sensitive.
        "State:NY": "",
        "Customer:acme": "",
        "type:Ping": "",
    }
    names = {job_id: name for name, job_id in ids.items()}
    for text, matches in expected.items():
        found = live_queue.run(find_jobs(parse_query(text))).items
        assert sorted(names[job.id] for job in found) == matches.split(), text
        assert live_queue.run(count_jobs(parse_query(text))).total == len(found), text


@pytest.mark.parametrize(
    ("text", "limit"),
    [
        ("Creator:ada", {"creator": "bob"}),
        ("creator:bob Creator:ada", {"creator": "bob"}),
        ("State:waiting", {"state": ["scheduled", "retrying"]}),
    ],
)
def test_a_corrected_term_cannot_widen_a_narrowed_query(live_queue, text, limit):
    live_queue.add(created_by="ada")

    assert live_queue.run(find_jobs(parse_query(text).narrow(**limit))).items == ()


@pytest.mark.parametrize("text", ["-Type:ping", "-type:\u201cping\u201d", "\u2013type:ping"])
def test_a_bulk_operation_stores_the_corrected_query(live_queue, text):
    live_queue.add("ping")

    operation = live_queue.run(create_operation("op", BulkRequest(BulkAction.DELETE, parse_query(text), "ada")))

    assert str(operation.order.query) == "-type:ping"
