"""A queue with a key of another program: every page of the other queues opens."""

from typing import Any

from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from tests.api.support import kill_job
from tests.console.browsing import Visitor, words
from tests.support.raw_client import raw_client

PAGES = (
    *("", "/queues", "/queues/fine", "/jobs", "/jobs?q=state:completed", "/jobs?q=type:echo"),
    *("/jobs/new", "/failed", "/operations", "/operations/new?action=retry&q=state:dead", "/workers"),
    *("/metrics", "/system", "/search?q=ma", "/account"),
)


async def test_a_damaged_queue_fails_alone_and_its_page_names_the_key(
    operator: Visitor, store: Store, redis_url: str
) -> None:
    for queue in ("mail", "fine"):
        await kill_job(store, queue)
        await store.run(enqueue_job(new_job("echo", queue=queue)))
    client: Any
    with raw_client(redis_url) as client:
        client.set("lf:{mail}:ready", "of another program")

    answers = {page: (await operator.get(f"/console{page}")).status_code for page in PAGES}

    assert answers == dict.fromkeys(PAGES, 200)
    assert "lf:{mail}:ready" in words((await operator.get("/console")).text)
    assert "lf:{mail}:ready" in words((await operator.get("/console/queues/mail")).text)
