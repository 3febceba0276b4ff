"""An installation with the long names of a real application, and a problem in most of its queues."""

import time

from msgspec.structs import replace

from e2e.producing import enqueue
from e2e.product import Product
from leaseforge import Schedule
from leaseforge.core.transitions.actions.queues import configure_queue, pause_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.schedules.actions import declare_schedule, pause_schedule, run_schedule, save_schedule
from leaseforge.features.workers.model import RecentAttempts
from leaseforge.features.workers.registration import register_worker
from leaseforge.model.validation import new_job
from tests.api.support import worker_report
from tests.support.live_queue import LiveQueue, settlement

CHARGE = "acme_shop.apps.billing.tasks.charge_saved_payment_method"
CONFIRM = "acme_shop.apps.notifications.tasks.send_order_confirmation"
HOST = "acme-shop-notifications-worker-5c8b7f9d6d-qw4zt"
IMPORTS, NOTIFICATIONS, WAREHOUSE = "imports.supplier-feeds", "notifications-priority", "warehouse_synchronization"
BILLING, SEARCH, WEBHOOKS = "billing.invoices", "search-indexing", "eu-west-1.webhooks"
REASON = "Elasticsearch upgrade. Writes would be lost until 18:00, so ask the search team before you resume."
_SERVED = (NOTIFICATIONS, WAREHOUSE, "transactional_emails", BILLING, SEARCH, WEBHOOKS, "image_processing", "default")
_RELEASE = "2027.01.03-4f2a"
_ORDER = {"order": 4711, "customer": "cus_acme", "amount": "64.50"}
_HOUR_MS = 3_600_000


def add_long_names(product: Product) -> None:
    """Fills all lists. No process runs the jobs, so the rows stay as they are."""
    _add_workers(product)
    for queue in _SERVED:
        enqueue(product, queue, type=CONFIRM, payload=_ORDER, delay_ms=_HOUR_MS)
    add_attempts(product, BILLING, CHARGE, max_attempts=1)
    add_attempts(product, NOTIFICATIONS, CONFIRM, max_attempts=5)
    _add_schedules(product)
    enqueue(product, SEARCH, count=30, type=CONFIRM, payload=_ORDER)
    product.store.run(pause_queue(SEARCH, user="lena", reason=REASON))
    enqueue(product, WEBHOOKS, count=30, type=CONFIRM, payload=_ORDER, key="cus_acme")
    for queue in (WEBHOOKS, NOTIFICATIONS):
        product.store.run(pause_queue(queue, key="cus_acme", user="lena", reason="Legal hold"))
    product.store.run(configure_queue(NOTIFICATIONS, {"max_running": 16, "key_limit": 2, "rate": 250}))
    for _ in range(101):
        enqueue(product, IMPORTS, count=1000, type=CHARGE, payload=_ORDER)


def _add_workers(product: Product) -> None:
    report = replace(
        worker_report("eight-queues"),
        host=HOST,
        pid=28566,
        queues=_SERVED,
        types=(CHARGE, CONFIRM),
        slots=16,
        running_count=16,
        rss_bytes=412_000_000,
        release=_RELEASE,
        attempts=RecentAttempts(12_408, 24),
        started_ms=int(time.time() * 1000) - _HOUR_MS // 2,
        ttl_ms=_HOUR_MS,
    )
    product.store.run(register_worker(report))
    product.store.run(register_worker(replace(report, id="one-queue", pid=7, queues=(WAREHOUSE,), running_count=0)))


def add_attempts(product: Product, name: str, job_type: str, *, max_attempts: int) -> None:
    """Fails 24 jobs, and leaves two running."""
    enqueue(product, name, count=26, type=job_type, payload=_ORDER)
    failure = {
        "job_type": job_type,
        "error_kind": "ConnectionError",
        "error_message": "HTTPSConnectionPool(host='api.payments.example.com', port=443): Max retries exceeded",
        "frame": ":".join([*job_type.rsplit(".", 1), "148"]),
        "release": _RELEASE,
        "max_attempts": max_attempts,
        "delay_ms": _HOUR_MS,
    }
    with LiveQueue(product.redis_url, name) as queue:
        claims = queue.claim(26, run_id="eight-queues", lease_ms=_HOUR_MS)
        queue.exchange(0, [settlement(claim, Outcome.FAIL, **failure) for claim in claims[2:]], run_id="eight-queues")


def _add_schedules(product: Product) -> None:
    weekdays = Schedule("30 6 * * 1-5", timezone="America/Los_Angeles")
    product.store.run(declare_schedule(CHARGE, new_job(CHARGE, queue=WAREHOUSE), weekdays, is_starting=True))
    product.store.run(run_schedule(CHARGE))
    for name in ("nightly_order_confirmations", "weekly-digest"):
        product.store.run(save_schedule(name, new_job(CONFIRM, queue=NOTIFICATIONS), Schedule("0 3 * * *")))
    product.store.run(pause_schedule("weekly-digest", user="lena", reason="Legal hold"))
