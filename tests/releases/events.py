"""Ordered jobs, costs, parts and carried values that write the dumps, and later continue them. Needs 1.1.0.

Their pauses are over when a dump is loaded. The debt of the queue `tokens` is not.
"""

import json
import time
from contextvars import ContextVar

from leaseforge import Context, Continue, Retry, carry, default_client, task

request_id = ContextVar("request_id", default=None)
carry("request_id", get=request_id.get, set=request_id.set)


@task(name="apply_event", queue="events", key="acme", ordered=True)
def apply_event(ctx: Context, number: int) -> int:
    if number == 1 and ctx.attempt == 1:
        raise Retry(after=300, counts=False)
    return time.time_ns()


@task(name="import_pages", queue="events")
def import_pages(pages: list[int]) -> list | Continue:
    if len(pages) < 3:
        return Continue(payload={"pages": [*pages, len(pages) + 1]}, after=300 if pages == [1] else 0)
    return [pages, request_id.get()]


@task(name="summarise", queue="tokens", cost=3000)
def summarise() -> None: ...


if __name__ == "__main__":
    request_id.set("request-7")
    default_client().set_limits("tokens", rate=1)
    jobs = {f"event-{number}": apply_event.using(priority=number).enqueue(number) for number in (1, 2, 3)}
    jobs |= {"pages": import_pages.enqueue([]), "costly": summarise.enqueue(), "behind-debt": summarise.enqueue()}
    print(json.dumps({name: job.id for name, job in jobs.items()}))
