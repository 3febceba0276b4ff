"""Tasks of both kinds that use the database in every way."""

import asyncio
import logging
import os

from asgiref.sync import sync_to_async
from django.contrib.auth.models import Group
from django.db import connection, transaction
from django.tasks import task

import leaseforge
from leaseforge.django import task_options


def query() -> int:
    with connection.cursor() as cursor:
        cursor.execute("SELECT 1")
        return cursor.fetchone()[0]


@task()
def django_def() -> int:
    return query()


@task()
async def django_async() -> int:
    return await sync_to_async(query)()


@task_options(isolate=True)
@task()
def django_isolated() -> int:
    return query()


@task_options(unique="only")
@task()
def django_unique(number: int) -> int:
    return number


@leaseforge.task
def own_def() -> int:
    return query()


@leaseforge.task
async def own_async() -> int:
    return await sync_to_async(query)()


@leaseforge.task
async def own_to_thread() -> int:
    return await asyncio.to_thread(query)


@leaseforge.task(isolate=True)
def own_isolated() -> int:
    return query()


@leaseforge.task(isolate=True)
async def own_isolated_async() -> int:
    return await sync_to_async(query)() * await asyncio.to_thread(query)


@leaseforge.task(timeout=0.05, max_attempts=1)
async def own_timeout() -> None:
    await sync_to_async(query)()
    await asyncio.sleep(60)


@leaseforge.task
def leave_transaction_open() -> None:
    transaction.atomic().__enter__()
    query()


@leaseforge.task(queue="own")
def count_groups() -> int:
    return Group.objects.count()


@leaseforge.task
async def count_groups_async() -> int:
    return await Group.objects.acount()


@task(takes_context=True)
def postpone(context) -> None:
    logging.getLogger("shop").warning("attempt %s of postpone", context.attempt)
    if context.attempt == 1:
        raise leaseforge.Retry(after=0)


@task()
@task_options(isolate=True, max_attempts=2, retry_delay=0.001)
def fail() -> None:
    raise LookupError(os.getpid())


@task_options(max_attempts=2, retry_delay=0.001)
@task()
def fail_here() -> None:
    raise LookupError("here")
