"""Typed values and task options that write the dumps, and later continue them. Needs 2.0.0.

As a program, it enqueues the jobs and prints their ids.
"""

import json
from dataclasses import dataclass
from datetime import date, timedelta
from decimal import Decimal

from leaseforge import JobRef, Steps, default_client, task
from leaseforge.celery import Celery

app = Celery("values", task_default_queue="values", result_backend="redis://", worker_pool="threads")
app.conf.result_expires = 365 * 86_400
LATE = timedelta(days=300)


@dataclass
class Invoice:
    customer: str
    total: Decimal
    due: date


@task(name="bill", queue="values", key=lambda customer: customer, priority=3, keep_result=LATE)
def bill(customer: str, total: Decimal) -> Invoice:
    return Invoice(customer, total, date(2030, 1, 31))


@task(name="untyped_total", queue="values", keep_result=LATE)
def untyped_total():
    return {"total": Decimal("9.99")}


def order_reminder() -> JobRef[Invoice]:
    return bill.using(delay=LATE).enqueue("initech", Decimal(1))


@task(name="bill_all", queue="values")
def bill_all(customers: list[str]) -> list[str]:
    steps = Steps()
    first = steps.run("first", bill, "umbrella", Decimal("0.50"))
    reminder = steps.run("reminder", order_reminder)
    invoices = steps.map("invoices", [bill.job(customer, Decimal("9.99")) for customer in customers])
    paid = steps.wait_for("paid", Invoice, timeout=LATE)
    steps.wait_for("go", timeout=LATE)
    return [reminder.id, *(repr(each) for each in (first, *invoices, paid))]


@app.task(name="values.count_rows", bind=True, max_retries=1)
def count_rows(self):
    if not self.request.retries:
        self.update_state(state="PROGRESS", meta={"current": 3, "total": 7})
        raise self.retry(countdown=LATE.total_seconds())


if __name__ == "__main__":
    client = default_client()
    jobs = {
        "bill-by-name": client.enqueue("bill", {"customer": "acme", "total": "19.00"}),
        "untyped-total": untyped_total.enqueue(),
        "bill-all": bill_all.enqueue(["acme", "globex"]),
        "celery-progress": count_rows.delay(),
    }
    client.signal(jobs["bill-all"], "paid", Invoice("acme", Decimal("9.99"), date(2030, 2, 1)))
    print(json.dumps({name: job.id for name, job in jobs.items()}))
