"""The Celery application that writes the dumps, and later continues them. It uses only what a3c1c647 has.

As a program, it sends the tasks and prints their ids. No worker serves `celery-idle` while a dump is written.
"""

import json
from datetime import UTC, datetime
from decimal import Decimal
from uuid import UUID

from leaseforge.celery import Celery
from leaseforge.celery.schedules import crontab

ARGUMENTS = (Decimal("19.00"), datetime(2030, 1, 31, 18, 30, tzinfo=UTC), UUID(int=7), b"\x00\xff")
SOON_S = 300
"""Still to come when a dump is saved, and past when it is loaded."""

app = Celery("shop")
app.conf.result_backend = "redis://"
app.conf.result_expires = 365 * 86_400
app.conf.beat_schedule = {
    "leap-day": {"task": "shop.repeat", "schedule": crontab(0, 8, day_of_month=29, month_of_year=2), "args": [1]}
}


@app.task(name="shop.repeat")
def repeat(*values):
    return list(values)


@app.task(name="shop.decline")
def decline():
    raise LookupError("no card")


@app.task(name="shop.flaky", bind=True, max_retries=1)
def flaky(self):
    raise self.retry(exc=ConnectionError(f"down at retry {self.request.retries}"), countdown=SOON_S)


@app.task(name="shop.pages", bind=True, max_retries=3)
def pages(self, page, pause):
    if page == 4:
        return {"page": page, "retries": self.request.retries}
    raise self.retry(kwargs={"page": page + 1, "pause": pause}, countdown=pause if page == 2 else 0)


if __name__ == "__main__":
    sent = {
        "completed": repeat.delay(*ARGUMENTS),
        "waiting": repeat.apply_async(ARGUMENTS, queue="celery-idle", headers={"tenant": "acme"}),
        "revoked": repeat.apply_async([1], queue="celery-idle"),
        "failed": decline.delay(),
        "retrying": flaky.delay(),
        "ended-chain": pages.delay(page=1, pause=0),
        "open-chain": pages.delay(page=1, pause=SOON_S),
    }
    sent["revoked"].revoke()
    print(json.dumps({f"celery-{name}": result.id for name, result in sent.items()}))
