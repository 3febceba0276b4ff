"""Tasks whose outcomes must survive a full Redis, for the latest release too."""

import json
import sys
import time
from pathlib import Path

import django
from django.conf import settings

from leaseforge import Client, Steps, current_context, task
from leaseforge.celery import Celery

app = Celery("shop", task_default_queue="default", result_backend="redis://", worker_pool="threads")
settings.configure(LOGGING_CONFIG=None, TASKS={"default": {"BACKEND": "leaseforge.django.Backend", "QUEUES": []}})
django.setup()

from django.tasks import task as django_task  # noqa: E402
from django.tasks import task_backends  # noqa: E402

from leaseforge.django import task_options  # noqa: E402
from leaseforge.django.adapter import adapt  # noqa: E402


class Declined(Exception):
    pass


def decline(*args):
    current_context().log("x" * 1000)
    raise Declined(*args)


@app.task(name="celery_fails", autoretry_for=(Declined,), max_retries=3, default_retry_delay=0.01)
def celery_fails():
    decline("card", 402)


@app.task(name="celery_reports", bind=True)
def celery_reports(self, gate):
    self.update_state(state="PROGRESS", meta={"done": 3})
    while not Path(gate).exists():
        time.sleep(0.05)


@task_options(max_attempts=4, retry_delay=0.01)
@django_task()
def django_fails():
    decline("The provider has declined the card. " * 3)


@task_options(max_attempts=4, retry_delay=0.01, keep_result=3600)
@django_task()
def django_recovers():
    return "paid" if current_context().attempt == 4 else decline("not yet")


for_worker, also_for_worker = adapt(django_fails).task, adapt(django_recovers).task


@task
def child(number: int) -> int:
    return 2 * number


@task(max_attempts=4, retry_delay=0.01)
def workflow(order: str) -> None:
    steps = Steps()
    steps.run("reserve", str.upper, order)
    amount = steps.call("double", child.job(21))
    steps.run("charge", decline, f"no funds for {amount}")


def read_outcomes(ids):
    """Returns what programs read of the jobs, by the name of their task."""
    found = {}
    for name, job_id in ids.items():
        if name.startswith("celery"):
            result = app.AsyncResult(job_id)
            is_own_class = isinstance(result.result, Declined)
            found[name] = [result.state, list(result.result.args) if is_own_class else result.result]
        elif name.startswith("django"):
            result = task_backends["default"].get_result(job_id)
            found[name] = [str(result.status), result.value, result.attempts, result.errors[-1].exception_class_path]
            found["started_at:" + name] = result.started_at.isoformat()
        else:
            with Client() as client:
                job = client.job(job_id)
                found[name] = [job.state, json.loads(job.payload), job.error.message]
                found[name] += [
                    [step.name, step.state, step.value and step.value.decode()] for step in client.steps(job_id)
                ]
    return found


def print_outcomes():
    print(json.dumps([read_outcomes(ids) for ids in json.loads(sys.argv[1])]))
