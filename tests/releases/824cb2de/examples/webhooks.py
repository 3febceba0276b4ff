"""Delivers webhooks that the receiver can check for duplicates.

Start a worker for it from this folder, then submit a job:

    WEBHOOK_HOSTS=hooks.example.com leaseforge worker webhooks --queues webhooks

    deliver_webhook.enqueue("https://hooks.example.com/in", event="paid", data={"order": 7})

Jobs run at least once: if a worker crashes after the call, another worker calls again. Each call has the job's id,
which shows duplicates, and the fencing number, which shows late calls of a worker that lost the job.
"""

import os
from typing import Any
from urllib.error import HTTPError
from urllib.parse import urlsplit
from urllib.request import HTTPRedirectHandler, Request, build_opener

import msgspec

from leaseforge import PermanentFailure, current_context, task

TIMEOUT_S = 10.0
RETRIED_STATUSES = {408, 409, 425, 429}
"""4xx responses that are retried. All others fail the job."""


class Delivered(msgspec.Struct):
    """The response of the receiver: the job's result."""

    status: int
    attempt: int


class NotDelivered(Exception):
    """The receiver does not accept the call now. The job is retried."""


class _NoRedirects(HTTPRedirectHandler):
    """Follows no redirects, because they could lead to a host that is not allowed."""

    def redirect_request(self, *_: Any) -> None:
        """Returns None, so that a 3xx response is an error."""


_opener = build_opener(_NoRedirects)


@task(queue="webhooks", max_attempts=8, timeout=2 * TIMEOUT_S, retry_delay=2, max_retry_delay=900)
def deliver_webhook(url: str, event: str, data: dict[str, Any] | None = None) -> Delivered:
    """Posts the event as JSON. Only hosts in WEBHOOK_HOSTS are called."""
    ctx = current_context()
    check_address(url, allowed=os.environ.get("WEBHOOK_HOSTS", "").split(","))
    request = Request(  # noqa: S310 - the scheme was checked
        url,
        data=msgspec.json.encode({"event": event, "data": data or {}}),
        headers={
            "Content-Type": "application/json",
            "Webhook-Id": ctx.job_id,
            "Webhook-Fence": str(ctx.fence),
            "Webhook-Attempt": str(ctx.attempt),
        },
        method="POST",
    )
    try:
        with _opener.open(request, timeout=TIMEOUT_S) as response:
            return Delivered(response.status, ctx.attempt)
    except HTTPError as error:
        with error:
            if error.code < 500 and error.code not in RETRIED_STATUSES:
                raise PermanentFailure(f"the receiver refused the call: {error.code}") from None
            raise NotDelivered(f"the receiver answered {error.code}") from None
    except OSError as error:
        raise NotDelivered(f"the receiver cannot be reached: {error}") from error


def check_address(url: str, *, allowed: list[str]) -> None:
    """Raises PermanentFailure for a URL whose host is not allowed."""
    try:
        parts = urlsplit(url)
        host = parts.netloc
    except ValueError as error:
        raise PermanentFailure(f"invalid URL: {error}") from error
    if parts.scheme not in ("http", "https") or not host:
        raise PermanentFailure("the URL must start with http:// or https://")
    if host not in {name.strip() for name in allowed if name.strip()}:
        raise PermanentFailure(f"{host!r} is not in WEBHOOK_HOSTS")
