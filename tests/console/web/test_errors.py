"""Whatever goes wrong is told: as a page, and to htmx as one message with the id the log has for it."""

from collections.abc import Callable
from typing import Any

import pytest
from litestar.exceptions import HTTPException

from leaseforge.model import errors
from leaseforge_auth import errors as auth
from leaseforge_console.web import context
from leaseforge_control.live.poller import TooManyStreams
from tests.console.browsing import Visitor, words
from tests.support.servers import IS_CLUSTER

SINGLE_OUTAGE = "Try again in a moment. If this lasts, check that Redis is running and that its disk is not full."
OUTAGE = "The server cannot use part or all of the cluster." if IS_CLUSTER else SINGLE_OUTAGE

FAILURES: dict[str, tuple[Callable[[], Exception], int, str]] = {
    "not permitted": (lambda: auth.NotPermitted("queues:write"), 403, "You don't have permission to do this. "),
    "form out of date": (lambda: auth.CrossSiteRequest("x"), 403, "The form is out of date. Nothing was changed."),
    "forbidden": (lambda: HTTPException(status_code=403), 403, "Not allowed. Nothing was changed."),
    "not found": (lambda: errors.JobNotFound("x"), 404, "No such job. It may have been deleted"),
    "no page": (lambda: HTTPException(status_code=404), 404, "Not found. There is nothing"),
    "moved on": (lambda: auth.UserChanged("ada"), 409, "The user has changed. "),
    "conflict": (lambda: HTTPException(status_code=409), 409, "Conflict. Nothing was changed."),
    "too large": (lambda: HTTPException(status_code=413), 413, "Request too large. Nothing was changed."),
    "content type": (lambda: HTTPException(status_code=415), 415, "Unsupported content type. "),
    "unprocessable": (lambda: HTTPException(status_code=422), 422, "Invalid request. Nothing was changed."),
    "too many": (lambda: auth.TooManyAttempts(7), 429, "Too many requests. "),
    "too many requests": (lambda: HTTPException(status_code=429), 429, "Too many requests. Nothing was changed."),
    "queues": (lambda: errors.TooManyQueues("1,000 queues exist"), 409, "Too many queues. 1,000 queues exist."),
    "redis away": (lambda: errors.StoreUnavailable("x"), 503, f"Redis is not available. {OUTAGE}"),
    "redis full": (lambda: errors.StoreFull("x"), 503, "Redis is full. "),
    "streams": (lambda: TooManyStreams("x"), 503, "Too many live streams. Close some"),
    "a defect": (lambda: RuntimeError("secret"), 500, "Internal error. The error was logged"),
}


@pytest.mark.parametrize("failure", FAILURES)
async def test_every_failure_is_a_page_or_one_message_with_the_requests_id(
    operator: Visitor, monkeypatch: pytest.MonkeyPatch, failure: str
) -> None:
    make, status, told = FAILURES[failure]

    def fail(*_: Any, **__: Any) -> Any:
        raise make()

    monkeypatch.setattr(context.RequestContext, "snapshot", fail)
    page = await operator.get("/console/queues")
    message = await operator.get("/console/queues", htmx=True)

    assert (page.status_code, message.status_code) == (status, status)
    title, _, advice = told.partition(". ")
    assert f"{title} " in words(page.text)
    assert advice.strip() in words(page.text)
    assert told.strip() in words(message.text)
    assert message.text.count('class="toast bad"') == 1
    assert f"Reference {message.headers['x-request-id']}." in words(message.text)
    assert message.headers["hx-retarget"] == "#toasts"
    assert message.headers["hx-reselect"] == ".toast"
    assert "secret" not in page.text + message.text


@pytest.mark.parametrize(
    ("path", "headers", "is_page"),
    [
        ("/queues", {"sec-fetch-mode": "navigate"}, True),
        ("/apiary/1", {"upgrade-insecure-requests": "1"}, True),
        ("/queues", {"accept": "text/html"}, False),
        ("/queues", {"sec-fetch-mode": "cors"}, False),
        ("/api/nothing", {"sec-fetch-mode": "navigate"}, False),
        ("/api", {"upgrade-insecure-requests": "1"}, False),
    ],
)
async def test_only_a_browser_outside_the_api_gets_a_page_for_a_wrong_address(
    stranger: Visitor, path: str, headers: dict[str, str], is_page: bool
) -> None:
    answer = await stranger.get(path, headers=headers)

    assert answer.status_code == 404
    if is_page:
        assert "Go to overview" in words(answer.text)
    else:
        assert answer.json()["status"] == 404
