"""Typed results, steps and signals of every release decode today."""

from datetime import date
from decimal import Decimal

import pytest

from leaseforge import Client
from tests.releases.dumps import RELEASES, as_cases
from tests.releases.values import Invoice
from tests.support.leaseforge_processes import start_worker

WITH_VALUES = [release for release in RELEASES if "bill-all" in release.facts["jobs"]]
DUE = date(2030, 1, 31)


@pytest.mark.parametrize("release", as_cases(WITH_VALUES))
def test_workflow_gets_its_stored_values_with_their_types(release, redis_url, processes):
    release.load(redis_url)
    jobs = release.facts["jobs"]
    invoices = [
        Invoice("umbrella", Decimal("0.50"), DUE),
        Invoice("acme", Decimal("9.99"), DUE),
        Invoice("globex", Decimal("9.99"), DUE),
        Invoice("acme", Decimal("9.99"), date(2030, 2, 1)),
    ]

    with Client(redis_url) as client:
        client.signal(jobs["bill-all"], "go")
        start_worker(processes, redis_url, "tests.releases.values", "--queues", "values", "--concurrency", "2")

        reminder, *values = client.result(jobs["bill-all"], timeout=60)
        assert values == [repr(invoice) for invoice in invoices]
        assert client.job(reminder).state == "scheduled"
        assert client.count_jobs("type:bill").total == 4
        assert client.result(jobs["untyped-total"]) == {"total": "9.99"}
        by_name = client.job(jobs["bill-by-name"])
        assert (by_name.queue, by_name.key, by_name.priority) == ("values", "acme", 3)
