"""Sample data for the screenshots: the workers, jobs and statistics of a shop."""

import math
import random
import shutil
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from pathlib import Path

import redis

from e2e import shop
from e2e.producing import enqueue, wait_for_state
from e2e.product import Product
from leaseforge import Client
from leaseforge.features.schedules.actions import run_schedule
from leaseforge.features.statistics.history import KEPT_BUCKETS, SERIES, BucketSize, store_types_call
from leaseforge.features.statistics.releases import Release, record_releases
from leaseforge.model.keys import SYSTEM, queue_key
from leaseforge.model.states import JobState
from tests.support import Process
from tests.support.raw_client import raw_client

_WORKER = (Path(sys.executable).with_name("leaseforge"), "worker", "shop", "--drain", "1")
# Tracebacks show this path instead of the checkout's.
_SHOP = Path(tempfile.gettempdir()) / "shop"
_RELEASE, _RELEASE_AGE_S = "4f2a", 9 * 3600
_CUSTOMERS = ("acme", "globex", "initech", "umbrella", "hooli")
_BACKLOG, _UNSERVED = 840, 412
# Queue, job type, jobs per second, median run time and wait time in ms.
_TRAFFIC = (
    ("payments", "charge_card", 12.0, 420, 30),
    ("mail", "send_receipt", 31.0, 120, 20),
    ("webhooks", "call_webhook", 18.0, 260, 45),
    ("media", "resize_video", 0.5, 8000, 40_000),
)


def furnish(product: Product) -> Mapping[str, str]:
    """Adds failing payments, a backlog, a queue without workers, and schedules. Returns jobs to show."""
    product.store.run(record_releases([Release(datetime.now(UTC) - timedelta(seconds=_RELEASE_AGE_S), _RELEASE)]))
    with raw_client(product.redis_url) as raw:
        raw.config_set("appendonly", "yes")
    _start_workers(product)
    enqueue(product, "invoices", count=_UNSERVED, type="create_invoice")
    with Client(product.redis_url) as client:
        jobs = _add_jobs(client)
    for _ in range(8):
        for run in [
            product.store.run(run_schedule(name)) for name in ("reconcile_payments", "refresh_rates", "send_digest")
        ]:
            if run.job_id:
                wait_for_state(product, run.job_id, JobState.COMPLETED)
    wait_for_state(product, jobs["job-dead"], JobState.DEAD)
    _add_statistics(product)
    return jobs


def _start_workers(product: Product) -> None:
    _SHOP.mkdir(exist_ok=True)
    shutil.copy(shop.__file__, _SHOP)
    env = {
        "LEASEFORGE_REDIS_URL": product.redis_url,
        "LEASEFORGE_METRICS_ADDR": "127.0.0.1:0",
        "LEASEFORGE_RELEASE": _RELEASE,
    }
    for queues, slots in (("payments,mail,webhooks", "32"), ("media", "4")):
        options = ("--queues", queues, "--concurrency", slots)
        product.workers.append(
            Process([*_WORKER, *options], output_file=product.folder / f"{queues}.log", env=env, cwd=_SHOP)
        )
    for worker in product.workers:
        worker.wait_for_output("worker_started")


def _add_jobs(client: Client) -> dict[str, str]:
    videos = [
        shop.resize_video.job({"video": 7000 + number, "customer": "acme" if number % 11 else _CUSTOMERS[number % 5]})
        for number in range(_BACKLOG)
    ]
    payments, receipts = [], []
    for number in range(4600, 4712):
        order = {"order": number, "customer": _CUSTOMERS[number % 5]}
        payment = {
            **order,
            "amount": f"{number % 90 + 9.5:.2f}",
            "card_token": "tok_1PqX" if number % 17 else "expired",
        }
        if number % 3 == 0:
            payment["currency"] = "EUR"
            receipts.append(shop.send_receipt.job(order))
        payments.append(shop.charge_card.job(payment))
    webhooks = [shop.call_webhook.job({"customer": "hooli"}) for _ in range(4)]
    client.enqueue_many([*videos, *payments, *receipts, *webhooks])
    return {"job-dead": payments[-1].id, "job-running": videos[0].id, "job-completed": receipts[0].id}


def _add_statistics(product: Product) -> None:
    """Writes the last 90 days, and the next minutes so that the rates hold while the pictures are taken."""
    now = int(time.time())
    with raw_client(product.redis_url) as raw, raw.pipeline(transaction=False) as pipeline:
        for step in BucketSize:
            for back in range(-60 if step is BucketSize.TEN_SECONDS else 0, KEPT_BUCKETS[step]):
                bucket, total = now // step - back, Counter[str]()
                seconds = step if back or step is BucketSize.TEN_SECONDS else now % step
                for queue, job_type, rate, run_ms, wait_ms in _TRAFFIC:
                    jobs = rate * seconds * (1 + 0.3 * math.sin(back * step * math.tau / 86_400))
                    slowdown = 1.6 if queue == "payments" and back * step <= _RELEASE_AGE_S else 1
                    counts = _counts(job_type, jobs * random.uniform(0.93, 1.07), run_ms * slowdown, wait_ms)
                    total.update(counts)
                    pipeline.hset(queue_key(queue, f"stats:{step}:{bucket}"), mapping=counts)
                    waiting = _BACKLOG - back * step // 3 if queue == "media" else random.randint(2, 5)
                    _set_waiting(pipeline, queue, step, bucket, waiting)
                pipeline.hset(
                    queue_key(SYSTEM, f"stats:{step}:{bucket}"), mapping={name: total.pop(name, 0) for name in SERIES}
                )
                if step is not BucketSize.TEN_SECONDS:
                    product.store.run(store_types_call(step, bucket, total))
                _set_waiting(pipeline, "invoices", step, bucket, _UNSERVED - back * step // 2)
        pipeline.execute()


def _set_waiting(raw: redis.Redis, queue: str, step: BucketSize, bucket: int, jobs: int) -> None:
    raw.hset(queue_key(queue, f"stats:waiting:{step}:{bucket // 100}"), str(bucket % 100), str(max(0, jobs)))


def _counts(job_type: str, jobs: float, run_ms: float, wait_ms: float) -> dict[str, int]:
    """The fields of one bucket, with durations spread around the given medians."""
    failed = jobs * random.uniform(0, 0.01)
    counts = {"completed": jobs, "failed": failed, "dead": failed / 8}
    counts |= {f"{name}:{job_type}": value for name, value in counts.items()} | {"enqueued": jobs}
    for offset, share in enumerate((0.05, 0.2, 0.5, 0.18, 0.07), start=-2):
        counts[f"run:{round(4 * math.log2(run_ms)) + offset}:{job_type}"] = jobs * share * random.uniform(0.7, 1.3)
        counts[f"wait:{round(math.log2(wait_ms)) + offset}:{job_type}"] = jobs * share * random.uniform(0.7, 1.3)
    return {name: round(value) for name, value in counts.items()}
