"""Queues says how long the oldest job of each queue has waited."""

import re
from dataclasses import replace

import pytest

from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.model.validation import new_job
from leaseforge_console.formatting.tables import TableQuery
from leaseforge_console.queues import views
from tests.console import sample


def row(name, *, held=0, **fields):
    info = replace(sample.queue(name, **fields), held=held)
    return views.queue_row(info, sample.snapshot(info))


def test_the_longest_wait_sorts_first_and_held_jobs_have_no_age():
    rows = [row("a"), row("b", held=3), row("c", ready=9, held=1, oldest_s=2), row("d", ready=1, oldest_s=550)]

    table = views.TABLE.page(rows, TableQuery(sort="oldest"))

    assert [each.oldest for each in table.rows] == ["9 min", "≥ 2 s", "unknown", "\N{EN DASH}"]


@pytest.mark.parametrize(("path", "text"), [("", r"Waiting Oldest .* 1 [\d.]+ m?s 0"), ("/mail", r"oldest [\d.]+ m?s")])
async def test_a_queue_that_starts_no_job_shows_its_wait(viewer, store, path, text):
    await store.run(enqueue_job(new_job("echo", queue="mail")))

    assert re.search(text, await viewer.text(f"/console/queues{path}"))
