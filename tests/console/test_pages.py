from collections.abc import Callable
from typing import Any

import pytest

from leaseforge.core.queries.queues import list_queue_names
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.model.errors import StoreUnavailable
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge_auth.access.permissions import Role
from leaseforge_console.formatting.filters import NOTHING
from leaseforge_console.queues import views
from tests.api.support import claim_job, kill_job, report_worker
from tests.console.browsing import Visitor, words


async def enqueue(store: Store, queue: str = "mail", count: int = 1, **fields: Any) -> list[str]:
    jobs = [new_job("send_email", {"to": "ada"}, queue=queue, **fields) for _ in range(count)]
    return [enqueued.id for enqueued in await store.run(enqueue_jobs(jobs))]


async def test_a_job_page_reads_from_state_to_facts(operator: Visitor, store: Store) -> None:
    job_id = await kill_job(store, "billing")

    page = words((await operator.get(f"/console/jobs/{job_id}")).text)

    order = ["Retry", "Error", "Timeline", "Payload", "Details"]
    places = [page.index(word) for word in order]
    assert places == sorted(places)
    assert "no such address" in page
    assert "No attempts left." in page


async def test_a_running_job_shows_how_long_it_runs(operator: Visitor, store: Store) -> None:
    claimed = await claim_job(store)

    page = words((await operator.get(f"/console/jobs/{claimed.id}")).text)

    assert "Running for " in page
    assert str(claimed.fence) not in page
    assert "Retry" not in page.replace("Retry delay", "").replace("Retry selected", "")


async def test_workers_are_listed_and_their_absence_explained(operator: Visitor, store: Store) -> None:
    assert "No worker is running" in words((await operator.get("/console/workers")).text)

    await report_worker(store, "w1")

    assert f"here:1 Active 0 / 4 {NOTHING} {NOTHING} default" in words((await operator.get("/console/workers")).text)


@pytest.mark.parametrize(
    ("path", "title"),
    [
        ("/console/jobs/8f3b0c52-6d0e-4b7b-9d0c-2f6d1b7f3c11", "No such job"),
        ("/console/jobs/not-an-id", "No such job"),
        ("/console/queues/never", "No such queue"),
        ("/console/queues/never/purge", "No such queue"),
        ("/console/nothing", "Not found"),
        ("/console/queues/a/b/c", "Not found"),
        ("/console/logout", "Method not allowed"),
    ],
)
async def test_a_missing_resource_is_a_page_that_leads_on(operator: Visitor, path: str, title: str) -> None:
    answer = await operator.get(path)

    assert answer.status_code in (404, 405)
    assert answer.headers["content-type"] == "text/html; charset=utf-8"
    assert title in words(answer.text)
    assert 'href="/console"' in answer.text


async def test_viewers_see_no_actions_and_no_payloads(visit: Callable[[Role], Any], store: Store) -> None:
    job_id = await kill_job(store, "billing")
    viewer: Visitor = await visit(Role.VIEWER)

    job = (await viewer.get(f"/console/jobs/{job_id}")).text
    queues = (await viewer.get("/console/queues")).text

    assert "/retry" not in job
    assert "/delete" not in job
    assert "Your role may not read payloads" in words(job)
    assert "/pause" not in queues
    assert "/purge" not in queues


async def test_the_theme_is_remembered(operator: Visitor) -> None:
    await operator.get("/console/workers")

    answer = await operator.post("/console/theme", theme="dark")

    assert answer.headers["location"] == "/console/workers"
    assert 'data-theme="dark"' in (await operator.get("/console")).text
    assert (await operator.post("/console/theme", theme="pink")).status_code == 400


async def test_without_redis_pages_say_so_and_offer_another_try(
    operator: Visitor, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def unavailable(*_: Any) -> Any:
        raise StoreUnavailable("Redis is away")

    monkeypatch.setattr(Store, "run", unavailable)

    page = await operator.get("/console/queues")
    fragment = await operator.post("/console/queues/mail/pause", htmx=True)
    stream = await operator.get("/console/queues", headers={"accept": "text/event-stream"})

    assert page.status_code == 503
    assert "Redis is not available" in words(page.text)
    assert "Try again" in words(page.text)
    assert "/reconnect.js" in page.text
    assert (fragment.status_code, fragment.headers["hx-retarget"]) == (503, "#toasts")
    assert (stream.status_code, stream.text) == (503, "")


async def test_an_internal_error_is_shown_with_its_reference(
    operator: Visitor, monkeypatch: pytest.MonkeyPatch
) -> None:
    def broken(*_: Any) -> Any:
        raise RuntimeError("a defect with a secret in it")

    monkeypatch.setattr(views, "QueueList", broken)

    answer = await operator.get("/console/queues")

    assert answer.status_code == 500
    assert answer.headers["x-request-id"] in answer.text
    assert "secret" not in answer.text


async def test_pages_are_not_kept_and_carry_the_policy(operator: Visitor) -> None:
    for path in ("/console", "/console/login", "/console/nothing"):
        headers = (await operator.get(path)).headers
        assert headers["cache-control"] == "no-store"
        assert headers["content-security-policy"].startswith("default-src 'none'; script-src 'self'; style-src 'self';")
        assert "unsafe" not in headers["content-security-policy"]


async def test_pages_stay_small_with_many_queues(operator: Visitor, store: Store) -> None:
    for number in range(120):
        await enqueue(store, f"queue-{number}")

    for path in ("/console", "/console/queues"):
        assert len((await operator.get(path)).content) < 150_000
    assert len(await store.run(list_queue_names())) == 120
