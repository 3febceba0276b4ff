"""Fixtures of the tests of transitions."""

from collections.abc import Iterator

import pytest

from tests.support.live_queue import LiveQueue


@pytest.fixture(params=["same queue", "other queue"])
def there(request: pytest.FixtureRequest, live_queue: LiveQueue) -> Iterator[LiveQueue]:
    """The queue of the children."""
    if request.param == "same queue":
        yield live_queue
        return
    with LiveQueue(live_queue.url, "there") as queue:
        yield queue
        queue.audit()
