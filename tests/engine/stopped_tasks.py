"""Every way to define a task that runs until it is stopped. Only a worker's process imports it: it sets up Django."""

import asyncio
import time
from contextlib import contextmanager
from pathlib import Path

import django
from asgiref.sync import sync_to_async
from django.conf import settings
from django.dispatch import receiver

import leaseforge
from leaseforge.celery import Celery
from leaseforge_worker import drain
from leaseforge_worker.running import stopping

settings.configure(TASKS={"default": {"BACKEND": "leaseforge.django.Backend"}}, LOGGING_CONFIG=None)
django.setup()

from django.tasks import signals  # noqa: E402
from django.tasks import task as django_task  # noqa: E402

from leaseforge.django import task_options  # noqa: E402
from leaseforge.django.adapter import adapt  # noqa: E402

# More time between the interruption and the kill, for busy machines.
stopping.SHORT_GRACE_S = drain.SHORT_GRACE_S = 6.0
drain._AFTER_DRAIN_S = 10.0
threads, prefork = Celery("threads", worker_pool="threads"), Celery("prefork")


def note(text):
    with Path(leaseforge.current_context().job_id).open("a") as file:
        file.write(f"{text}\n")


@contextmanager
def recorded():
    note("started")
    try:
        yield
    except BaseException as error:
        note("Interrupted" if isinstance(error, leaseforge.Interrupted) else type(error).__name__)
        raise


def tick(is_asked):
    if not is_asked and leaseforge.current_context().cancelled:
        note("asked")
        return True
    return is_asked


def loop():
    is_asked = False
    while True:
        is_asked = tick(is_asked)
        time.sleep(0.02)


def work():
    with recorded():
        loop()


async def work_async():
    try:
        with recorded():
            while not leaseforge.current_context().cancelled:
                await asyncio.sleep(0.02)
            await asyncio.sleep(0.2)
            note("asked")
            await asyncio.sleep(3600)
    finally:
        await asyncio.sleep(0)
        await asyncio.to_thread(note, "cleaned up")


@receiver(signals.task_finished)
def note_status(task_result, **_):
    note(task_result.status)


@leaseforge.task
def own_def():
    work()


@leaseforge.task
async def own_async():
    await work_async()


@leaseforge.task(isolate=True)
def own_def_isolated():
    work()


@leaseforge.task(isolate=True)
async def own_async_isolated():
    await work_async()


@django_task()
def django_def():
    work()


@django_task()
async def django_async():
    await work_async()


@django_task()
async def django_async_that_blocks():
    work()


@django_task()
async def django_async_in_sync_code():
    with recorded():
        await sync_to_async(loop)()


@task_options(interrupt=False)
@django_task()
async def django_async_without_interrupt():
    with recorded():
        while not Path("finish").exists():
            await asyncio.sleep(0.02)
        note("finished")


@task_options(isolate=True)
@django_task()
def django_def_isolated():
    work()


@task_options(isolate=True)
@django_task()
async def django_async_isolated():
    await work_async()


@threads.task(name="celery_def", shared=False)
def celery_def():
    work()


@threads.task(name="celery_def_isolated", shared=False, isolate=True)
def celery_def_isolated():
    work()


@prefork.task(name="celery_def_prefork", shared=False)
def celery_def_prefork():
    work()


for _name, _value in list(globals().items()):
    if _name.startswith("django_") and hasattr(_value, "func"):
        globals()[f"adapted_{_name}"] = adapt(_value).task
