"""The features and their floors."""

from dataclasses import dataclass
from functools import partial

from bench.features.cases import (
    APPS,
    Case,
    after_worker,
    child_calls,
    enqueues,
    runs,
    starts,
    waits_in_python,
    waits_over_http,
    with_env,
    with_postgres,
    with_replica,
    with_three_queues,
)
from bench.features.http_calls import follow_stream, run_both, run_job
from bench.harness.server import QUEUE

_NATIVE = ("leaseforge_cli", "worker", f"{APPS}.native")
_RESULTS = ("leaseforge_cli", "worker", f"{APPS}.results")
_HOOKS = ("leaseforge_cli", "worker", f"{APPS}.hooks")
_STREAMS = ("leaseforge_cli", "worker", f"{APPS}.streams")
_QUEUES = ("leaseforge_cli", "worker", f"{APPS}.queues")
_ADAPTER = ("leaseforge_cli", "worker", f"{APPS}.adapter", "--concurrency=2")
_DJANGO = ("django", "leaseforge", "worker", f"--queues={QUEUE}")
_DRAMATIQ = ("dramatiq", f"{APPS}.for_dramatiq", "--processes=1", "--threads=16")


@dataclass(frozen=True, slots=True)
class Row:
    """A feature and its floor. A new feature is missing in the latest release, so `--before` leaves it out."""

    name: str
    case: Case
    floor_name: str
    floor: Case
    is_new: bool = False


def _in_django(case: Case) -> Case:
    return with_env(case, DJANGO_SETTINGS_MODULE=f"{APPS}.shop.settings")


ROWS = (
    Row(
        "run a Django task",
        _in_django(runs(_DJANGO, "shop.producer:enqueue_of_django", 5000)),
        "`leaseforge.task` in the same worker",
        _in_django(runs(_DJANGO, "shop.producer:enqueue_native", 5000)),
    ),
    Row(
        "run in one of 2 child processes",
        runs((*_NATIVE, "--concurrency=2"), "native:enqueue_in_child", 5000),
        "in one of 2 threads",
        runs((*_NATIVE, "--concurrency=2"), "native:enqueue_in_thread", 5000),
    ),
    Row(
        "run in one of the Celery adapter's 2 child processes",
        with_env(runs(_ADAPTER, "adapter:enqueue_empty", 5000), BENCH_POOL="prefork"),
        "in one of its 2 threads",
        runs(_ADAPTER, "adapter:enqueue_empty", 5000),
    ),
    Row(
        "enqueue 100 Pydantic models in one job",
        enqueues("models:enqueue_100_models", 500),
        "100 dataclasses",
        enqueues("models:enqueue_100_dataclasses", 500),
    ),
    Row(
        "enqueue 5,000 Pydantic models in one job",
        enqueues("models:enqueue_5000_models", 20),
        "5,000 dataclasses",
        enqueues("models:enqueue_5000_dataclasses", 20),
    ),
    Row(
        "enqueue 100 dataclasses and check them",
        enqueues("models:enqueue_100_dataclasses", 500),
        "their JSON as bytes",
        enqueues("models:enqueue_100_as_bytes", 500),
    ),
    Row(
        "one of 200 `steps.call` in a row",
        child_calls(_NATIVE, "native:enqueue_200_calls", 200),
        "one of 20",
        child_calls(_NATIVE, "native:enqueue_20_calls", 20),
    ),
    Row(
        "the Celery adapter's `delay` with 5,000 dictionaries",
        enqueues("adapter:enqueue_rows", 20),
        "Celery",
        enqueues("for_celery:enqueue_rows", 20),
    ),
    Row(
        "Django's `enqueue` with 5,000 dictionaries",
        _in_django(enqueues("shop.producer:enqueue_rows", 20)),
        "`task.enqueue`",
        enqueues("native:enqueue_rows", 20),
    ),
    Row(
        "commit 1 job with Django",
        _in_django(with_postgres(enqueues("shop.commits:commit_with_1", 200))),
        "`enqueue` after the commit",
        _in_django(with_postgres(enqueues("shop.commits:commit_before_1", 200))),
    ),
    Row(
        "commit 1,000 jobs with Django",
        _in_django(with_postgres(enqueues("shop.commits:commit_with_1000", 3))),
        "`enqueue` after the commit",
        _in_django(with_postgres(enqueues("shop.commits:commit_before_1000", 3))),
    ),
    Row(
        "commit 1 job with SQLAlchemy",
        with_postgres(enqueues("with_sqlalchemy:commit_with_1", 200)),
        "`enqueue_many` after the commit",
        with_postgres(enqueues("with_sqlalchemy:commit_before_1", 200)),
    ),
    Row(
        "commit 1,000 jobs with SQLAlchemy",
        with_postgres(enqueues("with_sqlalchemy:commit_with_1000", 10)),
        "`enqueue_many` after the commit",
        with_postgres(enqueues("with_sqlalchemy:commit_before_1000", 10)),
    ),
    Row(
        "enqueue by name, with the options of the task",
        after_worker(_NATIVE, enqueues("native:enqueue_charge_by_name", 2000)),
        "`task.enqueue`",
        enqueues("native:enqueue_charge", 2000),
    ),
    Row(
        "enqueue and wait for a replica",
        with_replica(enqueues("native:enqueue_replicated", 2000)),
        '`durability="local"`',
        with_replica(enqueues("native:enqueue_local", 2000)),
    ),
    Row(
        "enqueue to result with `POST /api/jobs?wait=`",
        waits_over_http(_NATIVE, partial(run_job, task="in_thread"), 500),
        "`task.enqueue().result()`",
        waits_in_python(_NATIVE, "native:wait_for_result", 500),
        is_new=True,
    ),
    Row(
        "a result of 100 KiB in Python",
        waits_in_python(_RESULTS, "results:read_100_kib", 150),
        "its JSON with `SET` and `GET`",
        enqueues("results:set_and_get_100_kib", 150),
    ),
    Row(
        "a result of 100 KiB over HTTP",
        waits_over_http(_RESULTS, partial(run_job, task="report", kib=100), 150),
        "its JSON with `SET` and `GET`",
        enqueues("results:set_and_get_100_kib", 150),
        is_new=True,
    ),
    Row(
        "a result of 8 MiB in Python",
        waits_in_python(_RESULTS, "results:read_8_mib", 4),
        "its JSON with `SET` and `GET`",
        enqueues("results:set_and_get_8_mib", 4),
        is_new=True,
    ),
    Row(
        "a result of 8 MiB over HTTP",
        waits_over_http(_RESULTS, partial(run_job, task="report", kib=8192), 4),
        "its JSON with `SET` and `GET`",
        enqueues("results:set_and_get_8_mib", 4),
        is_new=True,
    ),
    Row(
        "one of 100 jobs of a `steps.map`",
        child_calls(_NATIVE, "native:map_100", 100, parents=30),
        "`enqueue_many` in a job",
        child_calls(_NATIVE, "native:enqueue_100", 100, parents=30),
    ),
    Row(
        "one of 10,000 jobs of a `steps.map`",
        child_calls(_NATIVE, "native:map_10000", 10_000),
        "`enqueue_many` in a job",
        child_calls(_NATIVE, "native:enqueue_10000", 10_000),
        is_new=True,
    ),
    Row(
        "run a job and its failure hook",
        runs(_HOOKS, "hooks:enqueue_with_hook", 1000),
        "a dead job and a plain job",
        runs(_HOOKS, "hooks:enqueue_both", 1000),
        is_new=True,
    ),
    Row(
        "a job and its failure hook over HTTP",
        waits_over_http(_HOOKS, partial(run_job, task="with_hook", status="dead"), 100),
        "a dead job and a plain job",
        waits_over_http(_HOOKS, run_both, 100),
        is_new=True,
    ),
    Row(
        "a stream of 10 values in Python",
        waits_in_python(_STREAMS, "streams:follow_10", 100),
        "`XADD` and `XREAD`",
        enqueues("streams:add_and_read_10", 100),
        is_new=True,
    ),
    Row(
        "a stream of 10 values over HTTP",
        waits_over_http(_STREAMS, partial(follow_stream, count=10), 100),
        "`XADD` and `XREAD`",
        enqueues("streams:add_and_read_10", 100),
        is_new=True,
    ),
    Row(
        "a stream of 5,000 values in Python",
        waits_in_python(_STREAMS, "streams:follow_5000", 4),
        "`XADD` and `XREAD`",
        enqueues("streams:add_and_read_5000", 4),
        is_new=True,
    ),
    Row(
        "a stream of 5,000 values over HTTP",
        waits_over_http(_STREAMS, partial(follow_stream, count=5000), 4),
        "`XADD` and `XREAD`",
        enqueues("streams:add_and_read_5000", 4),
        is_new=True,
    ),
    Row(
        "enqueue to result with three queues",
        with_three_queues(waits_in_python(_QUEUES, "queues:wait_for_result", 300)),
        "one queue",
        waits_in_python(_QUEUES, "queues:wait_for_result", 300),
    ),
    Row(
        "run a backlog with three queues",
        with_three_queues(runs(_QUEUES, "queues:enqueue", 3000)),
        "one queue",
        runs(_QUEUES, "queues:enqueue", 3000),
    ),
    Row(
        "from a worker's start to its first job",
        starts(_NATIVE, "native:enqueue_first_job"),
        "Dramatiq",
        starts(_DRAMATIQ, "for_dramatiq:enqueue_first_job"),
    ),
)
