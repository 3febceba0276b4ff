"""Django tasks for test_django.py. Django needs its settings before a task is defined."""

import builtins
from datetime import date
from decimal import Decimal
from functools import wraps
from typing import Any
from uuid import uuid4

from django.core.exceptions import PermissionDenied
from django.tasks import TaskContext, task
from django.utils.safestring import mark_safe

from leaseforge import AsyncSteps, Continue, Retry, Schedule, StepFailed, Steps, current_context
from leaseforge.django import task_job, task_options


@task()
def add(a: int, b: int) -> int:
    return a + b


@task()
async def add_async(a: int, b: int) -> int:
    return a + b


@task(takes_context=True)
def fail_once(context: TaskContext) -> str:
    if context.attempt == 1:
        raise PermissionDenied("try again")
    return context.task_result.id


@task()
def parse_total(order: dict[str, Any]) -> str:
    order["total"] = Decimal(order["total"])
    return f"{order['total']:.2f}"


@task()
def return_too_much() -> str:
    return "x" * 2**23


NOT_JSON = {"uuid": uuid4(), "date": [date(2030, 1, 31)], "decimal": {"total": Decimal(1)}, "bytes": b"\xff"}


@task()
def return_value(kind: str) -> object:
    return NOT_JSON[kind]


@task()
async def return_value_async(kind: str) -> object:
    return NOT_JSON[kind]


@task_options(retry_on=TypeError)
@task()
def return_value_after_step(kind: str) -> object:
    return NOT_JSON[Steps().run("choose", lambda: kind)]


@task()
def name_error_of_child() -> str:
    try:
        return Steps().call("child", task_job(return_value, "uuid"))
    except StepFailed as error:
        return error.kind


@task()
def echo(text: str) -> str:
    return mark_safe(text)


@task_options(retry_on=KeyError, max_attempts=3)
@task()
def raise_error(kind: str) -> None:
    raise getattr(builtins, kind)


@task(takes_context=True)
@task_options(key=lambda team: team, key_limit=1, ordered=True, cost=lambda address: len(address), search=["address"])
def invite(context: TaskContext, address: str, team: int = 1) -> None:
    pass


@task(takes_context=True)
def retry(context: TaskContext, times: int, counts: bool) -> None:
    if context.attempt <= times:
        raise Retry(counts=counts)


@task_options(search=["page"])
@task()
def crawl(page: int, then: dict | None = None, continues: bool = False) -> int:
    if then and continues:
        return Continue(payload=then)
    if then:
        raise Retry(payload=then)
    return page


def in_tenant(function: Any) -> Any:
    return wraps(function)(lambda tenant, *args: function(*args))


@task()
@in_tenant
def crawl_tenant(page: int) -> int:
    if page == 1:
        raise Retry(payload={"args": ["acme", 2]})
    return page


@task()
def upload(backend: str) -> str:
    if backend == "s3":
        raise Retry(payload={"backend": "disk"})
    return backend


@task()
async def forget_await(continues: bool) -> None:
    _ = AsyncSteps().sleep("pause", 3600)
    if continues:
        return Continue()


@task_options(max_attempts=1)
@task()
def continue_in_step() -> None:
    Steps().run("page", lambda: Continue())


@task_options(unique=lambda page: page, debounce=60, expires=3600)
@task()
def reindex(page: int) -> None:
    pass


@task(takes_context=True)
def use_steps(context: TaskContext) -> float:
    steps = Steps()
    steps.sleep("pause", 3600)
    return steps.run("divide", lambda: 1 / (context.attempt - 2))


@task(takes_context=True)
async def await_steps(context: TaskContext) -> float:
    steps = AsyncSteps()
    await steps.sleep("pause", 3600)
    return await steps.run("divide", lambda: 1 / (context.attempt - 2))


@task_options(schedule=Schedule("0 3 1 1 *"), timeout=60)
@task(queue_name="nightly")
def clean_up(days: int = 30) -> int:
    return days


@task()
def add_in_children(pairs: list[list[int]]) -> list[int]:
    return Steps().map("add", [task_job(add, a, b=b) for a, b in pairs])


@task()
def export(shop: str) -> None:
    pass


def passing_by_keyword(function: Any) -> Any:
    return wraps(function)(lambda context: function(context=context))


@task_options(key="reports")
@task(takes_context=True)
@passing_by_keyword
def report(*, context: TaskContext) -> int:
    return context.attempt


@task_options(key=lambda rocket: rocket)
@task()
def launch(rocket: str, **settings: int) -> None:
    pass


def with_session(function: Any) -> Any:
    return wraps(function)(lambda *args, **kwargs: function("session", *args, **kwargs))


@task_options(unique=lambda shop: shop, search=["shop"])
@task()
@with_session
def sync(session: str, shop: str, token: str) -> None:
    pass


@task(queue_name="hooks", takes_context=True)
def mark_failed(context: TaskContext, document: int, pages: int = 10) -> list[object]:
    failure = current_context().failure
    assert failure is not None
    return [document, pages, failure.state.value, failure.reason]


@task_options(on_failure=mark_failed)
@task()
def ingest(document: int, pages: int = 10) -> None:
    raise OSError("unreadable")
