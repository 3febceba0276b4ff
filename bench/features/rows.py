"""The features and their floors."""

from dataclasses import dataclass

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
    with_replica,
)
from bench.harness.server import QUEUE

_NATIVE = ("leaseforge_cli", "worker", f"{APPS}.native")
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


def _in_django(case: Case, *, has_database: bool = False) -> Case:
    return with_env(case, DJANGO_SETTINGS_MODULE=f"{APPS}.shop.settings", BENCH_DATABASE="1" if has_database else "")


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
        "Django's `enqueue` in a transaction",
        _in_django(enqueues("shop.producer:enqueue_in_transaction", 2000), has_database=True),
        "after the transaction",
        _in_django(enqueues("shop.producer:enqueue_after_transaction", 2000), has_database=True),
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
        waits_over_http(_NATIVE, 500),
        "`task.enqueue().result()`",
        waits_in_python(_NATIVE, "native:wait_for_result", 500),
        is_new=True,
    ),
    Row(
        "from a worker's start to its first job",
        starts(_NATIVE, "native:enqueue_first_job"),
        "Dramatiq",
        starts(_DRAMATIQ, "for_dramatiq:enqueue_first_job"),
    ),
)
