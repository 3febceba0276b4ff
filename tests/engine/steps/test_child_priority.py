"""The priority of the children of a step."""

import pytest

from leaseforge import Steps, named_job, task
from leaseforge.model.task_options import apply_options
from leaseforge.tasks.by_name import describe_task
from leaseforge.testing import run_task


@task
def plain() -> None: ...


@task(priority=0)
def patient() -> None: ...


@task(priority=3)
def quick() -> None: ...


def by_name(child):
    return apply_options(named_job(child.name), describe_task(child), "default")


@pytest.mark.parametrize(
    ("make_child", "priority"),
    [
        (plain.job, 9),
        (plain.using(tags=["a"]).job, 9),
        (plain.using(priority=0).job, 0),
        (plain.using(priority=0, tags=["a"]).job, 0),
        (patient.job, 0),
        (quick.job, 3),
        (lambda: named_job("unknown"), 9),
        (lambda: named_job("unknown", priority=0), 0),
        (lambda: named_job("unknown", priority=0, tags=["a"]), 0),
        (lambda: by_name(plain), 9),
        (lambda: by_name(patient), 0),
        (lambda: by_name(quick), 3),
    ],
)
def test_child_gets_the_priority_of_its_parent_unless_it_has_one(make_child, priority):
    @task(priority=9)
    def parent() -> None:
        Steps().call("child", make_child())

    run = run_task(parent.job(), steps={"child": None})

    assert [child.priority for child in run.children] == [priority]
