"""A Celery application. test_behaviour.py runs it as it is, and with `leaseforge.celery` in its imports."""

import enum
import functools
import json
import os
import time
from pathlib import Path

from celery import Celery, Task, current_task, group, shared_task, states
from celery.exceptions import Ignore, MaxRetriesExceededError, Retry, SoftTimeLimitExceeded, TaskRevokedError
from celery.exceptions import TimeoutError as ResultTimeout
from celery.result import AsyncResult
from celery.schedules import crontab
from celery.utils.log import get_task_logger

__all__ = ["AsyncResult", "ResultTimeout", "Retry", "TaskRevokedError", "crontab", "group", "states"]

FOLDER = Path(__file__).parent
log = get_task_logger(__name__)

app = Celery("shop", broker=os.environ["SHOP_BROKER"], backend=os.environ["SHOP_BROKER"])
app.conf.update(task_routes={"shop.mail_*": {"queue": "mail"}}, task_track_started=True, timezone="Asia/Tokyo")
app.conf.beat_schedule = {"every second": {"task": "shop.tick", "schedule": 1.0, "args": ("beat",), "kwargs": {"n": 2}}}


class Size(enum.IntEnum):
    LARGE = 3


class OutOfStock(Exception):
    pass


def note(name, *values):
    with (FOLDER / f"{name}.txt").open("a") as file:
        print(*values, file=file)


def notes(name):
    file = FOLDER / f"{name}.txt"
    return file.read_text().splitlines() if file.exists() else []


@shared_task
def add(x: str, y: "Missing" = 10):  # noqa: F821 -- Celery ignores annotations
    log.info("adding")
    return x + y


@app.task(name="shop.echo")
def echo_arguments(*args, **kwargs):
    return [args, kwargs]


@app.task
def tick(name, n):
    note(name, n)


@app.task(bind=True)
def describe(self, first, second=2):
    request = self.request
    return {
        "id": request.id,
        "call": [list(request.args), request.kwargs],
        "retries": request.retries,
        "directly": request.called_directly,
        "eager": request.is_eager,
        "current": current_task.name,
        "tenant": request.get("tenant"),
    }


@app.task(bind=True)
def mail_queue(self):
    return self.request.delivery_info["routing_key"]


@app.task(bind=True, queue="reports")
def mail_report(self):
    return self.request.delivery_info["routing_key"]


@app.task
def fail(name):
    note(name, "ran")
    raise OutOfStock("no more tea")


@app.task(bind=True, max_retries=2, default_retry_delay=0)
def retry_until(self, name, last, **options):
    note(name, self.request.retries)
    if self.request.retries < last:
        raise self.retry(exc=KeyError("tea") if options.pop("with_error", False) else None, **options)
    return "done"


@app.task(bind=True, max_retries=1)
def give_up(self):
    try:
        self.retry(countdown=0)
    except MaxRetriesExceededError:
        return f"gave up after {self.request.retries}"


@app.task(
    autoretry_for=(LookupError,),
    dont_autoretry_for=(IndexError,),
    retry_kwargs={"max_retries": 2},
    retry_backoff=True,
    retry_backoff_max=0,
)
def flaky(name, kind):
    note(name, "ran")
    raise {"key": KeyError, "index": IndexError, "value": ValueError}[kind]("tea")


class Audited(Task):
    max_retries = 1

    def __call__(self, *args, **kwargs):
        note(self.request.id, "call", self.label)
        return super().__call__(*args, **kwargs)

    def before_start(self, task_id, args, kwargs):
        note(task_id, "before", list(args), kwargs)

    def on_success(self, retval, task_id, args, kwargs):
        note(task_id, "success", retval)

    def on_retry(self, exc, task_id, args, kwargs, einfo):
        note(task_id, "retry", repr(exc))

    def on_failure(self, exc, task_id, args, kwargs, einfo):
        note(task_id, "failure", repr(exc), kwargs, "in audited" in einfo.traceback)

    def after_return(self, status, retval, task_id, args, kwargs, einfo):
        note(task_id, "after", status)


@app.task(base=Audited, label="custom", autoretry_for=(OutOfStock,), default_retry_delay=0)
def audited(count):
    if not count:
        raise OutOfStock("tea")
    return count


class Square(Task):
    name = "shop.square"

    def run(self, number):
        return number * number


square = app.register_task(Square())


def with_session(function):
    @functools.wraps(function)
    def call(*args, dry_run=False, **kwargs):
        return function("dry" if dry_run else "session", *args, **kwargs)

    return call


@app.task
@with_session
def rename(session, user, name="Ada"):
    return [session, user, name]


@app.task(bind=True)
def work(self, name, state=None):
    if state:
        self.update_state(state=state, meta={"current": 1, "total": 4})
    while not notes(name):
        time.sleep(0.01)


@app.task(bind=True)
def skip(self):
    self.update_state(state="SKIPPED", meta={"reason": "closed"})
    raise Ignore


@app.task(ignore_result=True)
def ignored():
    return object()


@app.task(soft_time_limit=0.2, bind=True)
def slow(self, name, retries=0):
    try:
        note(name, "started")
        while self.request.retries < max(retries, 1):
            time.sleep(0.01)
    except SoftTimeLimitExceeded:
        note(name, "cleaned up")
        if retries:
            self.retry(countdown=0)
        raise


@app.task
def wait_inside():
    return add.delay(1, 2).get()


@app.task(bind=True, max_retries=2)
def send(self, addresses, seen=()):
    seen = [*seen, [self.request.id, self.request.retries]]
    if len(addresses) > 1:
        raise self.retry(args=[addresses[1:]], kwargs={"seen": seen}, countdown=0, queue="mail")
    return seen


@app.task(bind=True, autoretry_for=(KeyError,), max_retries=5, default_retry_delay=0)
def lowers_its_limit(self, name):
    note(name, "ran")
    raise self.retry(exc=KeyError(), max_retries=1)


@app.task
def parse(text):
    return json.loads(text)
