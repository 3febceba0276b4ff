"""Runs the demo shop of `leaseforge dev`: steady orders, a schedule, a batch, some waits, and three problems.

A bank does not answer, one customer floods the webhooks, and an export hangs.
"""

import asyncio
import contextlib
import random
from typing import Any

from leaseforge import Schedule
from leaseforge.core.queries.jobs import list_jobs
from leaseforge.core.queries.queues import get_queues
from leaseforge.core.transitions.actions.jobs import cancel_call
from leaseforge.core.transitions.actions.queues import configure_queue
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.features.batches.producer import create_batch
from leaseforge.features.schedules.actions import delete_schedule, save_schedule
from leaseforge.model import limits
from leaseforge.model.errors import LeaseforgeError, ScheduleNotFound
from leaseforge.model.job_request import NewJob
from leaseforge.model.states import JobState
from leaseforge.store.async_store import Store
from leaseforge.store.call import Pipeline, Plan
from leaseforge_cli.dev import shop

CREATOR = "demo-load"
SCHEDULE = "shop-export"
FIRST_ORDER = 4701
FAILING_ORDERS = 24
PARCELS = 12
FLOOD = 600
ORDER_EVERY_S = 2.0
MAX_WAITING = 1000
"""No orders arrive while a queue of the shop has more waiting jobs, for example because it is paused."""
_CLOSE_TIMEOUT_S = 2.0
_QUEUES = sorted({task.queue for task in shop.TASKS})
_CUSTOMERS = ("globex", "initech", "umbrella", "hooli", "acme")


async def run_demo_load(store: Store) -> None:
    """Enqueues until cancelled, then closes the shop. Pauses while Redis is unavailable."""
    is_open = False
    try:
        while True:
            with contextlib.suppress(LeaseforgeError):
                await store.run(take_orders(1) if is_open else open_shop())
                is_open = True
            await asyncio.sleep(random.uniform(0.5, 1.5) * ORDER_EVERY_S)
    finally:
        # The export that hangs would delay the worker's stop.
        with contextlib.suppress(LeaseforgeError, TimeoutError):
            await asyncio.wait_for(store.run(close_shop()), _CLOSE_TIMEOUT_S)


def open_shop() -> Plan[None]:
    """Sets up the queues, and starts the schedule, the batch, the large order and the three problems."""
    yield from configure_queue(shop.call_webhook.queue, {"rate": 1})
    yield from configure_queue(shop.export_orders.queue, {"stuck_after_ms": 20_000})
    export = shop.export_orders.job(shop.Export("hamburg"), created_by=CREATOR)
    yield from save_schedule(SCHEDULE, export, Schedule(every=30))
    hanging = shop.export_orders.job(shop.Export("lisbon", is_unreachable=True), created_by=CREATOR)
    flood = [_webhook("acme", "product.updated", item) for item in range(1, FLOOD + 1)]
    yield from enqueue_jobs([export, hanging, *flood])
    yield from take_orders(FAILING_ORDERS, bank=shop.FAULTY_BANK)
    large = shop.Order(FIRST_ORDER - 1, "globex", "12400.00", "southbank", _card_token())
    parcels = [
        shop.Order(large.order - number, random.choice(_CUSTOMERS), "64.50", "southbank", _card_token())
        for number in range(1, PARCELS + 1)
    ]
    yield from enqueue_jobs([shop.fulfil_large_order.job(large, created_by=CREATOR)])
    yield from enqueue_jobs([shop.ship_order.job(order, created_by=CREATOR) for order in parcels])
    mails = [
        shop.send_mail.job({"customer": random.choice(_CUSTOMERS), "template": "newsletter"}, delay=3 * number)
        for number in range(40)
    ]
    yield from create_batch(mails, shop.report_newsletter.job(created_by=CREATOR))


def take_orders(count: int, *, bank: str = "southbank") -> Plan[None]:
    """Enqueues orders. Their numbers continue after a restart."""
    queues = {queue.name: queue for queue in (yield from get_queues(_QUEUES))}
    if any(queue.waiting > MAX_WAITING for queue in queues.values()):
        return
    orders = queues.get(shop.place_order.queue)
    first = FIRST_ORDER + (orders.totals.get("enqueued", 0) if orders else 0)
    jobs: list[NewJob[Any]] = []
    for number in range(first, first + count):
        customer, amount = random.choice(_CUSTOMERS), f"{random.randrange(9, 240)}.50"
        order = shop.Order(number, customer, amount, bank, _card_token())
        jobs.append(shop.place_order.job(order, created_by=CREATOR))
        if number % 4 == 0:
            jobs.append(_webhook(customer, "order.placed", number))
        if number % 10 == 0:
            jobs.append(shop.draft_reply.job(order, created_by=CREATOR))
    yield from enqueue_jobs(jobs)


def close_shop() -> Plan[None]:
    """Deletes the schedule and cancels the unfinished jobs, because a worker without the shop cannot run them."""
    with contextlib.suppress(ScheduleNotFound):
        yield from delete_schedule(SCHEDULE, queue=shop.export_orders.queue)
    types = {task.name for task in shop.TASKS}
    for queue in (yield from get_queues(_QUEUES)):
        ids = []
        for state in (JobState.RUNNING, JobState.SCHEDULED, JobState.RETRYING, JobState.READY):
            for offset in range(0, min(queue.counts[state], 2 * MAX_WAITING), limits.MAX_PAGE):
                page = yield from list_jobs(queue.name, state, offset=offset, limit=limits.MAX_PAGE)
                ids += [job.id for job in page.items if job.type in types]
        yield from Pipeline([cancel_call(queue.name, job_id, action_id="close-shop") for job_id in ids])


def _card_token() -> str:
    return f"tok_{random.getrandbits(48):012x}"


def _webhook(customer: str, event: str, item: int) -> NewJob[str]:
    return shop.call_webhook.using(created_by=CREATOR).job(customer, event, item)
