"""The tasks of the trial. They also run on the previous release."""

import os
import sys
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import requests

from e2e.bad_day.ledger import JobName, write_note
from leaseforge import Schedule, Steps, current_context, task
from tests.loopback_only import refuse_other_hosts

QUEUES = ("urgent", "billing", "reports")
KEY_LIMIT = 2
MAX_RETRY_DELAY_S = 5
SLEEP_S = 1
SCHEDULE_EVERY_S = 10
DOCUMENT = "x" * 10_000

sys.addaudithook(refuse_other_hosts)
session = requests.Session()
session.trust_env = False


@contextmanager
def attempt(job: JobName) -> Iterator[None]:
    """Notes the start and the end of an attempt, and the job's effect if the attempt succeeds."""
    write_note("start", job)
    try:
        yield
        write_note("effect", job)
    finally:
        write_note("end", job)


def run_step(steps: Steps, job: JobName, name: str, work: Callable[[], None] = lambda: None) -> None:
    def step() -> None:
        work()
        write_note(f"step {name}", job)

    steps.run(name, step)
    write_note(f"stored {name}", job)


def call_provider() -> None:
    session.get(f"{os.environ['PROVIDER']}/charges?request={uuid.uuid4()}", timeout=30).raise_for_status()


def define_sleeper(name: str, seconds: float):
    @task(name=name)
    def sleeper(job: JobName) -> None:
        with attempt(job):
            time.sleep(seconds)

    return sleeper


def define_schedule(queue: str):
    @task(name=f"schedule.{queue}", queue=queue, schedule=Schedule(every=SCHEDULE_EVERY_S))
    def run() -> None:
        due = round(current_context().job.scheduled_at.timestamp()) * 10**9
        with attempt(JobName("schedule", queue, "", due)):
            pass

    return run


plain = define_sleeper("plain", 0.02)
backlog = define_sleeper("backlog", 0.2)
limited = define_sleeper("limited", 0.1)
flood = define_sleeper("flood", 0.02)
urgent_schedule, billing_schedule, reports_schedule = map(define_schedule, QUEUES)


@task(name="ordered", retry_delay=0.2, max_retry_delay=0.2)
def ordered(job: JobName) -> None:
    with attempt(job):
        time.sleep(0.02)
        if job.number // 1000 % 20 == 0 and current_context().attempt == 1:
            raise TimeoutError("the database was slow")


@task(name="render", keep_result=86_400)
def render(job: JobName) -> str:
    with attempt(job):
        write_note(f"result {current_context().job.id}", job)
        return DOCUMENT


@task(name="child")
def child(parent: JobName) -> None:
    write_note("step child", parent)


@task(name="workflow")
def workflow(job: JobName) -> None:
    with attempt(job):
        steps = Steps()
        run_step(steps, job, "reserve")
        steps.sleep("pause", SLEEP_S)
        steps.call("child", child.using(queue=job.queue).job(job))
        write_note("stored child", job)
        run_step(steps, job, "ship")


@task(name="charge", max_attempts=10, retry_delay=1, max_retry_delay=MAX_RETRY_DELAY_S)
def charge(job: JobName) -> None:
    with attempt(job):
        call_provider()


@task(name="checkout", max_attempts=10, retry_delay=1, max_retry_delay=MAX_RETRY_DELAY_S)
def checkout(job: JobName) -> None:
    with attempt(job):
        steps = Steps()
        run_step(steps, job, "reserve")
        run_step(steps, job, "pay", call_provider)


@task(name="payout", max_attempts=0, retry_delay=1, max_retry_delay=MAX_RETRY_DELAY_S)
def payout(job: JobName) -> None:
    with attempt(job):
        call_provider()
