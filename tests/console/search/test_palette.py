from collections.abc import Callable
from typing import Any

import pytest

from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Role, permissions_of
from leaseforge_console.search.views import MAX_RESULTS, Result, rank
from tests.console import sample
from tests.console.browsing import Visitor

MANY = sample.snapshot(
    sample.queue("emails"),
    sample.queue("emails-bulk", paused=True),
    sample.queue("billing"),
    sample.worker(id="we/ird", host="node-1", pid=17),
)


def identity(role: Role) -> Identity:
    return Identity("ada", (role,), permissions_of([role]), "session")


def labels(query: str, role: Role = Role.ADMIN) -> list[str]:
    return [hit.label for hit in rank(query, identity(role), MANY)]


@pytest.mark.parametrize(
    ("query", "first"),
    [
        ("emails", "emails"),
        ("pause emails", "Pause emails…"),
        ("emails pause", "Pause emails…"),
        ("resume bulk", "Resume emails-bulk…"),
        ("pause emails-bulk", "Change the pause of emails-bulk…"),
        ("purge bil", "Purge billing…"),
        *((word, "Dead letters") for word in ("fail", "dlq", "DLQ", "dead", "dead letter")),
        *((word, "Delayed") for word in ("delayed", "scheduled")),
        *((word, "Leases") for word in ("lease", "leases", "stuck")),
        ("pause", "Pause emails…"),
        ("retry keyerror", "Retry dead jobs with error:keyerror…"),
        ("delete failed", "Delete dead jobs…"),
        ("retry order:7", "Retry dead jobs with order:7…"),
        ("blng", "billing"),
        ("node-1:17", "node-1:17"),
        ("stop node", "Stop node-1:17…"),
        ("QUEUES", "Queues"),
        ("new user", "New user"),
    ],
)
def test_the_best_match_comes_first(query: str, first: str) -> None:
    assert labels(query)[0] == first


def test_results_respect_permissions() -> None:
    offered = labels("emails", Role.VIEWER)

    assert "emails" in offered
    assert not any(label.startswith(("Pause", "Purge")) for label in offered)
    assert "New user" not in labels("new", Role.VIEWER)
    nobody = Identity("ada", (), frozenset(), "session")
    assert [hit.label for hit in rank("", nobody, MANY)] == ["API reference", "Account"]
    assert not any(hit.kind == "Queue" for hit in rank("emails", nobody, MANY))


def test_many_matching_queues_hide_no_job_type() -> None:
    many = sample.snapshot(*(sample.queue(f"sync-{number}") for number in range(MAX_RESULTS)))
    job_type = Result("crm.sync", "Job type", "/jobs?q=type:crm.sync", "jobs")

    results = rank("sync", identity(Role.ADMIN), many, types=[job_type])

    assert [result.kind for result in results] == ["Queue"] * MAX_RESULTS + ["Job type"]


def test_the_answer_is_bounded_and_begins_with_pages() -> None:
    many = sample.snapshot(*(sample.queue(f"queue-{number}") for number in range(900)))

    assert len(rank("queue", identity(Role.ADMIN), many)) == MAX_RESULTS
    assert labels("")[:3] == ["Overview", "Incidents", "Queues"]
    assert rank("zzz", identity(Role.ADMIN), many) == []


def test_worker_ids_are_quoted() -> None:
    [hit] = [hit for hit in rank("node-1:17", identity(Role.ADMIN), MANY) if hit.kind == "Worker"]

    assert hit.path == "/workers/we%2Fird"


async def test_the_page_opens_exact_matches_and_lists_others(operator: Visitor, viewer: Visitor, store: Store) -> None:
    job = await store.run(enqueue_job(new_job("echo", queue="mail", tags=["vip"])))

    for text, path in ((job.id.upper(), f"jobs/{job.id}"), ("mail", "queues/mail")):
        assert (await operator.get(f"/console/search?q=%20{text}")).headers["location"] == f"/console/{path}"
    assert f"echo vip · {job.id[:8]}… Waiting" in await operator.text("/console/search?q=vip")
    assert "Nothing matches “<b>&”" in await viewer.text("/console/search?q=%3Cb%3E%26")


async def test_options_are_a_fragment(operator: Visitor, viewer: Visitor, store: Store) -> None:
    await store.run(enqueue_job(new_job("echo", queue="mail")))

    answer = await operator.get("/console/search/options?q=mail", htmx=True)

    assert answer.text.strip().startswith("<a")
    assert 'href="/console/queues/mail"' in answer.text
    assert (await viewer.get("/console/search/options?q=" + "x" * 5000, htmx=True)).text.strip() == ""


async def test_an_id_prefix_finds_recent_jobs(visit: Callable[[Role], Any], store: Store) -> None:
    enqueued = await store.run(enqueue_job(new_job("echo", queue="mail")))
    viewer: Visitor = await visit(Role.VIEWER)

    assert enqueued.id in ((await viewer.get(f"/console/search/options?q={enqueued.id[:7].upper()}")).text)
    assert enqueued.id not in (await viewer.get(f"/console/search/options?q={enqueued.id[:4]}")).text


async def test_single_keys_can_be_switched_off_and_on(operator: Visitor) -> None:
    await operator.get("/console/account")
    assert 'data-keys="on"' in (await operator.get("/console/account")).text

    answer = await operator.post("/console/keys", keys="off")

    assert answer.headers["location"] == "/console/account"
    assert 'data-keys="off"' in (await operator.get("/console")).text
    await operator.post("/console/keys", keys="on")
    assert 'data-keys="on"' in (await operator.get("/console")).text
    assert (await operator.post("/console/keys", keys="maybe")).status_code == 400
