"""Publishes the options of tasks as a worker does."""

import pytest

from leaseforge.core.catalog import task_catalog
from leaseforge.model.payload_shape import read_shape
from leaseforge.tasks.by_name import describe_task
from leaseforge_control.jobs.enqueuer import Enqueuer


def publish(*tasks, queues=None, worker="w1", ttl_ms=60_000, age_ms=10_000, allowed=(), with_content=True):
    """Returns the call. By default the worker serves the queues of its tasks."""
    for task in tasks:
        task.prepare()
    options = {task.name: describe_task(task, allowed) for task in tasks}
    shapes = {task.name: read_shape(task.adapter.list_schemas()) for task in tasks}
    served = [task.queue for task in tasks] if queues is None else queues
    publication = task_catalog.Publication(options, served, shapes)
    return publication.call(worker, ttl_ms=ttl_ms, age_ms=age_ms, with_content=with_content)


def disable_catalog_caches(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each request then sees the latest publication, and none of an earlier test."""
    monkeypatch.setattr(task_catalog, "REUSE_S", 0)
    monkeypatch.setattr(task_catalog, "SHORT_REUSE_S", 0)
    monkeypatch.setattr(Enqueuer, "find_catalog", lambda _self: None)
