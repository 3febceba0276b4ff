"""A task sets expiry, a unique key and debounce for its jobs."""

import pickle

import pytest

from leaseforge import BadInput, Schedule, Steps, TaskError, named_job, task
from leaseforge.testing import run_task


@task(unique=lambda shop: shop, debounce=30, expires=300)
def reindex(shop: int | str | None, version: int = 0) -> None: ...


def test_jobs_get_the_options_and_a_unique_key_under_the_name_of_the_task():
    job = reindex.job(7, version=2)

    assert (job.unique_key, job.debounce_ms, job.expires_ms) == ("reindex:7", 30_000, 300_000)


def test_job_overrides_them():
    job = reindex.using(unique="all", debounce=None, expires=5).job(7)

    assert (job.unique_key, job.debounce_ms, job.expires_ms) == ("all", None, 5000)


def test_task_without_its_unique_key_can_be_a_child():
    @task
    def parent() -> None:
        Steps().call("index", reindex.using(unique=False).job(7))

    [child] = run_task(parent, steps={"index": None}).raise_if_failed().children

    assert (child.unique_key, child.debounce_ms, child.expires_ms) == (None, None, 300_000)
    assert reindex.job(7).unique_key == "reindex:7"


@task(unique=lambda shop: shop, debounce=30, expires=300)
def rebuild(ctx, shop: int) -> None: ...


@pytest.mark.parametrize(
    "create",
    [
        lambda: reindex.using(unique=False).job(7),
        lambda: reindex.using(unique="all", unique_for=60).using(unique=False).job(7),
        lambda: pickle.loads(pickle.dumps(reindex.using(unique=False))).job(7),
        lambda: rebuild.job(7, unique=False),
        lambda: rebuild.using(unique="all").job(7, unique=False),
        lambda: named_job("reindex", unique=False, expires=300),
        lambda: task(name="plain", unique=False, expires=300)(lambda: None).job(),
    ],
)
def test_false_removes_the_unique_key_wherever_it_is_an_option(create):
    job = create()

    assert (job.unique_key, job.debounce_ms, job.expires_ms) == (None, None, 300_000)


@pytest.mark.parametrize("options", [{}, {"unique": False}])
def test_run_task_takes_a_debounced_task_and_its_payload(options):
    run_task(rebuild, 7, **options).raise_if_failed()


def test_none_that_removes_a_declared_key_warns_once():
    declared, plain = task(name="declared", unique="all")(lambda: None), task(name="plain")(lambda: None)

    with pytest.warns(UserWarning, match="'declared'.* pass unique=False. To keep it, leave unique out") as warned:
        jobs = [each.using(unique=None).job() for each in (plain, declared, declared)]

    assert [warning.filename for warning in warned] == [__file__]
    assert [job.unique_key for job in jobs] == [None] * 3
    assert rebuild.job(7, unique=None).unique_key == "rebuild:7"


@pytest.mark.parametrize("shop", [None, ""])
def test_invalid_result_of_the_function_is_refused(shop):
    with pytest.raises(BadInput, match="unique"):
        reindex.job(shop)


@pytest.mark.parametrize(
    "options", [{"expires": 0}, {"unique": ""}, {"debounce_for": 5}, {"debounce": 5, "schedule": Schedule("@daily")}]
)
def test_invalid_options_are_refused_at_import(options):
    with pytest.raises(TaskError, match=next(iter(options))):
        task(name="work", **options)(lambda: None)
