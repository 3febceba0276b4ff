"""The checks of upgrading-from-1.md find the mistakes of a program that was written for 1.6.0."""

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from leaseforge import Client
from tests.support.docs import ROOT, sources
from tests.support.leaseforge_processes import start_worker
from tests.support.processes import ProcessGroup

PAGE = (ROOT / "docs/upgrading-from-1.md").read_text("utf-8")
LOG_SEARCH, CODE_SEARCH, ANNOTATIONS, TRIAL_START, OLD_NAMES = sources("upgrading-from-1.md", "sh")

TASKS = """
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

import leaseforge
import other_tasks
from leaseforge import AsyncSteps, Context, Retry, Schedule, Steps, task
from pydantic import BaseModel, Field, field_validator

@dataclass
class Payment:
    cents: int

class Refund(Payment): ...

class Price(BaseModel):
    cents: int
    note: str = Field("", exclude=True)

    @field_validator("cents")
    @classmethod
    def convert(cls, euros):
        return euros * 100

@task
def pay(payment: Payment, price: Price, receipt: bytes, rows: list[dict[str, int]] | None = None) -> None: ...

@leaseforge.task(
    queue="billing",
)
async def charge(amount, order: dict | None = None, *, extra: dict[str, Any], **more): ...

@task
def report(ctx: Context, rows: "list") -> dict: ...

@task
def total() -> "Imported": ...

@task(unique="shop")
def reindex(shop: str) -> None: ...

@task(schedule=Schedule("*/90 3 1 1 *"))
def cleanup() -> None: ...

class Jobs:
    @staticmethod
    @task
    def reindex() -> None: ...

@task(cost=100_000)
async def place() -> None:
    await AsyncSteps().run("price", lambda: Decimal("9.99"))
    AsyncSteps().run("mail", print)
    cleanup.using(delay=60)()
    Retry(after=60)
"""
OTHER_TASKS = """
from leaseforge import task

@task
def cleanup() -> None: ...
"""
APPLICATION = """
import uuid
from leaseforge import default_client
from leaseforge.celery import Celery
from shop_tasks import Price, Refund, pay, place, total

pay.job(Refund(1), Price.model_construct(cents=0), b"")
pay.job({"cents": 1}, Price(cents=5, note="gift"), b"")
pay.job({"cents": 1}, Price(cents=0), "text")
total.enqueue().result(timeout=60)
default_client().set_limits("default", rate=1)
place.enqueue().result(timeout=60)
default_client().set_limits("default", rate=1)

app = Celery("shop")
app.config_from_object({"CELERY_BROKER_URL": "memory://", "CELERY_IGNORE_RESULT": True}, namespace="CELERY")

@app.task
def export(): ...

for task_id in [str(uuid.uuid4())] * 2:
    export.apply_async(task_id=task_id)
"""
MORE_CODE = """
TASKS = {"default": {"OPTIONS": {"url": URL}}}
DATABASES["default"]["ATOMIC_REQUESTS"] = True
leaseforge.configure(url=URL)

@task(isolate=True, ordered=True, key_limit=1)
@transaction.atomic
def copy(page):
    Steps().map("rows", [row.job(Steps().wait_for("row"))])
    client.add_to_batch(client.batch([], then=done.using(idempotency_key="a").job()), [])
    raise leaseforge.Continue(payload={"page": page + 1})

class Order:
    def __post_init__(self): ...

Worker([app]).run_until_idle()
"""
OLD_SPELLINGS = """\
from leaseforge.errors import BadInput
client.enqueue(new_job("send"))
send.using(delay_ms=500)
LEASEFORGE_BACKOFF_BASE=2
job["backoff"]
curl "$API/api/events?topics=notices"
curl "$API/api/bulk" -d @filter.json
rate(leaseforge_redis_words_seconds_count[5m])
leaseforge_loop_last_success{loop=~"sweep|tick"}
event="worker_worn_out"
leaseforge loadgen --json | jq .asked_rate
https://jobs.example.com/console/jobs?state=dead
"""
PAGES = """
import os
from leaseforge import Continue, task

@task
def crawl(page: int):
    if page == 2:
        return page
    request = Continue(payload={"page": page + 1})
    if os.environ["STATEMENT"] == "raise":
        raise request
    return request
"""


@pytest.fixture
def project(tmp_path: Path) -> Path:
    files = {"shop_tasks": TASKS, "other_tasks": OTHER_TASKS, "shop": APPLICATION, "more": MORE_CODE, "pages": PAGES}
    for name, source in files.items():
        (tmp_path / f"{name}.py").write_text(source)
    (tmp_path / "runbook.txt").write_text(OLD_SPELLINGS)
    run("git init -q && git add .", tmp_path)
    return tmp_path


def run(command: str, folder: Path, **variables: str) -> str:
    env = os.environ | {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"} | variables
    return subprocess.check_output(["sh", "-ec", command], cwd=folder, env=env, text=True, timeout=120)


def search_terms(command: str) -> set[str]:
    return set("|".join(re.findall(r"-e '(.+)'", command)).split("|"))


def found_terms(command: str, folder: Path) -> set[str]:
    return {line.split(maxsplit=1)[1] for line in run(command, folder).splitlines()}


@pytest.mark.parametrize(("label", "command"), [("Log", LOG_SEARCH), ("Code", CODE_SEARCH)], ids=["log", "code"])
def test_rows_name_exactly_the_terms_of_a_search(label, command):
    lists = re.findall(rf"{label}: ((?:`[^`]+`(?:, )?)+)", PAGE)

    assert set(re.findall(r"`([^`]+)`", "".join(lists))) == search_terms(command)


def test_code_search_finds_each_word(project):
    assert found_terms(CODE_SEARCH, project) == search_terms(CODE_SEARCH)


def test_search_for_old_names_finds_each_line(project):
    found = re.findall(r"^runbook.txt:\d+:(.*)", run(OLD_NAMES, project), re.MULTILINE)

    assert found == OLD_SPELLINGS.splitlines()


def test_only_imprecise_annotations_are_listed(project):
    found = [line.split(maxsplit=1)[1] for line in run(ANNOTATIONS, project).splitlines() if "shop_tasks" in line]

    assert found == ["charge: amount order extra more return", "report: rows return"]


def test_trial_start_names_the_fix_or_starts(project, redis_url):
    _, _, _, _, *options = shlex.split(TRIAL_START)
    env = {"PYTHONPATH": str(project)}
    with ProcessGroup(project) as start:
        refused = start_worker(start, redis_url, "shop_tasks", *options, env=env, wait=False)
        started = start_worker(start, redis_url, "other_tasks", *options, env=env)

        assert refused.wait() != 0
        assert "Use an interval" in refused.output()
        assert "worker_started" in started.output()


def test_job_that_raises_continue_is_dead_until_its_retry(project, redis_url):
    env = {"PYTHONPATH": str(project)}
    [query] = re.findall(r"jobs bulk retry '(.+)'", PAGE)
    with ProcessGroup(project) as start, Client(redis_url) as client:
        job = client.enqueue("crawl", {"page": 1})
        with start_worker(start, redis_url, "pages", env=env | {"STATEMENT": "raise"}):
            assert client.wait(job, timeout=60).reason == "bad_continue"

        start_worker(start, redis_url, "pages", env=env | {"STATEMENT": "return"})
        for dead in client.jobs(query):
            client.retry(dead.id)

        assert client.result(job, timeout=60) == 2
