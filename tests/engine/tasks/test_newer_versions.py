"""Which jobs an old worker leaves to a newer version of their task."""

import time
from dataclasses import dataclass, field, make_dataclass
from typing import Any, TypedDict

import msgspec
import pydantic
import pytest

from leaseforge import task
from leaseforge.celery import Celery
from leaseforge.core.catalog.task_catalog import Publication
from leaseforge.model.payload_shape import read_shape
from leaseforge.model.task_options import TaskCatalog, TaskOptions, TaskVersion, VersionState
from leaseforge.tasks.newer_versions import find_changed_tasks
from tests.engine.celery.support import isolated_adapter


@dataclass
class Order:
    id: int = 0
    parts: list[Order] = field(default_factory=list)


@dataclass
class NewOrder:
    id: int = 0
    parts: list[NewOrder] = field(default_factory=list)
    dry_run: bool = False
    notes: list[str] = field(default_factory=list)
    password: str = "1234"


class Model(pydantic.BaseModel):
    id: int = 0


class NewModel(Model):
    dry_run: bool = pydantic.Field(default=False, alias="dryRun")


class Row(TypedDict):
    id: int


class NewRow(Row, total=False):
    dry_run: bool


class Charge(msgspec.Struct, tag="charge"):
    dry_run: bool = False


class Refund(msgspec.Struct, tag="refund"): ...


class NewRefund(Refund, tag="refund"):
    dry_run: bool = False


def shape_of(created):
    created.prepare()
    return read_shape(created.adapter.list_schemas())


def taking(annotation):
    def run(ctx, value): ...

    run.__annotations__["value"] = annotation
    return shape_of(task(run))


def version(shape, started_ms, queue="default", **facts):
    encoded = msgspec.json.encode(shape.cut())
    return TaskVersion(TaskOptions(), frozenset({queue}), shape=encoded, started_ms=started_ms, **facts)


def new_names(own, other, payload, *, started_ms=2, with_defaults=False, **facts):
    catalog = TaskCatalog("1", {"run": (version(other, started_ms, **facts), version(own, 1))})
    changed = find_changed_tasks({"run": own}, catalog).get("run")
    encoded = msgspec.json.encode(payload)
    return changed.find_new_names(encoded, "default", with_defaults=with_defaults) if changed else set()


@pytest.mark.parametrize(
    ("old", "new", "payload", "names"),
    [
        (Order, NewOrder, {"dry_run": True}, {"dry_run"}),
        (Order, NewOrder, {"dry_run": False, "notes": [], "of_a_webhook": 1}, set()),
        (Order, NewOrder, {"parts": [{}, {"parts": [{"notes": ["a"]}]}]}, {"notes"}),
        (Order, NewOrder, {"password": "1234"}, {"password"}),
        (NewOrder, Order, {"dry_run": True}, set()),
        (dict[str, Order | None], dict[str, NewOrder | None], {"dry_run": {"notes": ["a"]}, "b": None}, {"notes"}),
        (tuple[int, Row], tuple[int, NewRow], [1, {"id": 1, "dry_run": False}], {"dry_run"}),
        (Model, NewModel, {"dry_run": True}, {"dry_run"}),
        (list[Model], list[NewModel], [{"dryRun": True}], {"dryRun"}),
        (Model, NewModel, {"dryRun": False}, set()),
        (Charge | Refund, Charge | NewRefund, {"type": "refund", "dry_run": True}, {"dry_run"}),
        (Charge | Refund, Charge | NewRefund, {"type": "charge", "dry_run": True}, set()),
        (dict, NewOrder, {"dry_run": True}, set()),
        (Any, NewOrder, {"dry_run": True}, set()),
        (Order, NewOrder, "text", set()),
    ],
)
def test_job_is_for_a_newer_version_if_it_sets_a_name_that_only_that_has(old, new, payload, names):
    assert new_names(taking(old), taking(new), payload) == names


@pytest.mark.parametrize(
    ("old", "new", "payload", "names"),
    [
        (NewRow, Row, {"id": 1}, {"dry_run"}),
        (dict[str, list[NewRow]], dict[str, list[Row]], {"a": [{"id": 1}]}, {"dry_run"}),
        (NewRow, Row, {"dry_run": True}, set()),
        (Row, NewRow, {}, set()),
        (NewRow, int, {"id": 1}, set()),
    ],
)
def test_job_is_for_a_newer_version_if_it_lacks_a_name_that_this_has_removed(old, new, payload, names):
    catalog = TaskCatalog("1", {"run": (version(taking(new), 2), version(taking(old), 1))})

    changed = find_changed_tasks({"run": taking(old)}, catalog)["run"]

    assert changed.find_removed_names(msgspec.json.encode(payload), "default") == names


def test_parameter_beside_kwargs_follows_the_same_rule():
    old = shape_of(task(name="run")(lambda **more: None))
    new = shape_of(task(name="run")(lambda dry_run=False, **more: None))

    assert new_names(old, new, {"dry_run": True, "other": 1}) == {"dry_run"}
    assert new_names(old, new, {"dry_run": False}) == set()
    assert new_names(old, new, {"dry_run": False}, with_defaults=True) == {"dry_run"}


def test_parameter_of_a_celery_task_counts_with_any_value():
    with isolated_adapter():
        old = shape_of(Celery("a").task(name="run", typing=False)(lambda order: None).leaseforge_task)
        new = shape_of(Celery("b").task(name="new", typing=False)(lambda order, dry_run=False: None).leaseforge_task)

    assert new_names(old, new, {"order": 1, "dry_run": False, "$leaseforge": {"args": 0}}) == {"dry_run"}


@pytest.mark.parametrize(
    ("facts", "stopped_s_ago", "counts"),
    [
        ({"state": VersionState.STARTING}, 0, True),
        ({"started_ms": 0}, 0, False),
        ({"queue": "other"}, 0, False),
        ({"queue": "*"}, 0, True),
        ({"state": VersionState.STOPPED}, 0, True),
        ({"state": VersionState.STOPPED}, 120, False),
    ],
)
def test_only_a_newer_version_that_takes_jobs_of_the_queue_counts(facts, stopped_s_ago, counts):
    stopped_ms = int(time.time() - stopped_s_ago) * 1000

    names = new_names(taking(Order), taking(NewOrder), {"dry_run": True}, stopped_ms=stopped_ms, **facts)

    assert bool(names) is counts


def test_other_defaults_and_unreadable_shapes_are_no_change():
    own, other = (taking(make_dataclass("Host", [("name", str, name)])) for name in "ab")
    unreadable = [TaskVersion(TaskOptions(), frozenset("*"), shape=shape, started_ms=2) for shape in (b"", b"[")]
    calls = [Publication({"run": TaskOptions()}, [], {"run": each}).call("w", ttl_ms=1) for each in (own, other)]

    assert find_changed_tasks({"run": own}, TaskCatalog("1", {"run": (version(other, 2), *unreadable)})) == {}
    assert calls[0].keys == calls[1].keys


def test_large_shape_is_published_without_its_deepest_classes(monkeypatch):
    monkeypatch.setattr("leaseforge.model.payload_shape.MAX_PUBLISHED_FIELDS", 5)
    wide = make_dataclass("Wide", [(f"field_{number}", int, 0) for number in range(5)])
    old, new = (make_dataclass("Outer", [("wide", wide), *more]) for more in ([], [("dry_run", bool, False)]))

    assert taking(new).cut().list_names() == [["dry_run", "wide"]]
    assert new_names(taking(old), taking(new), {"wide": {"field_1": 1}, "dry_run": True}) == {"dry_run"}
