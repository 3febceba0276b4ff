"""Saved views of the job list."""

from collections.abc import Callable
from typing import Any

import pytest

from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.accounts.saved_views import list_views, save_view
from leaseforge_auth.accounts.store import create_account
from tests.console.browsing import Visitor, hidden_fields, words


@pytest.fixture(autouse=True)
async def _queue(store: Store, _clean: None) -> None:
    await store.run(enqueue_job(new_job("send_email", {}, queue="mail")))


async def kept(store: Store, username: str = "operator") -> list[tuple[str, str, str]]:
    return [(view.list, view.name, view.query) for view in await list_views(store, username)]


async def test_a_view_is_saved_renamed_and_deleted(operator: Visitor, store: Store) -> None:
    answer = await operator.submit("/console/views/new?q=error:a%26b", "/console/views", name=" On call ")

    assert 'href="/console/jobs?q=error%3Aa%26b">On call<' in answer.text
    assert "On call error:a&b" in await operator.text("/console/views")
    [view] = await list_views(store, "operator")
    await operator.post(f"/console/views/{view.id}/rename", name="Nights")
    assert [name for _, name, _ in await kept(store)] == ["Nights"]
    await operator.post(f"/console/views/{view.id}/delete")
    assert await kept(store) == []
    assert "No saved views" in words((await operator.get("/console/views")).text)


@pytest.mark.parametrize(
    ("q", "name", "status", "problem"),
    [("a", "", 422, "must be 1 to 60"), ("a", "mine", 422, "is taken"), ("state:odd", "new", 400, "must be one of")],
)
async def test_invalid_views_are_refused(
    operator: Visitor, store: Store, q: str, name: str, status: int, problem: str
) -> None:
    await operator.submit("/console/views/new", "/console/views", name="mine")

    answer = await operator.post("/console/views", q=q, name=name)

    assert answer.status_code == status
    assert problem in words(answer.text)
    assert len(await kept(store)) == 1


async def test_a_view_is_its_owners_alone(visit: Callable[[Role], Any], store: Store) -> None:
    await store.run(create_account("bob", password_hash="x", roles=[Role.ADMIN], origin="api"))
    theirs = await save_view(store, "bob", list_name="jobs", name="bob's own", query="queue=mail")
    admin: Visitor = await visit(Role.ADMIN)

    page = await admin.get("/console/views")
    renamed = await admin.post(f"/console/views/{theirs.id}/rename", name="mine now")
    deleted = await admin.post(f"/console/views/{theirs.id}/delete")

    assert "bob" not in words(page.text)
    assert "bob" not in words((await admin.get("/console/jobs")).text)
    assert (renamed.status_code, deleted.status_code) == (404, 404)
    assert await kept(store, "bob") == [("jobs", "bob's own", "queue=mail")]


async def test_viewers_keep_views_and_producers_have_no_lists(visit: Callable[[Role], Any], store: Store) -> None:
    viewer: Visitor = await visit(Role.VIEWER)
    fields = hidden_fields((await viewer.get("/console/views/new?q=vip")).text, "/console/views")
    await viewer.post("/console/views", fields, name="mine")
    assert await kept(store, "viewer") == [("jobs", "mine", "q=vip")]

    producer: Visitor = await visit(Role.PRODUCER)
    assert (await producer.get("/console/views")).status_code == 403
    assert (await producer.post("/console/views", fields, name="mine")).status_code == 403


async def test_a_name_is_text_and_nothing_else(operator: Visitor, store: Store) -> None:
    await save_view(store, "operator", list_name="jobs", name="<b>&\"'", query="queue=mail")

    for path in ("/console/jobs", "/console/views"):
        page = (await operator.get(path)).text
        assert "<b>&" not in page
        assert "&lt;b&gt;&amp;&#34;&#39;" in page


async def test_a_view_whose_time_is_no_longer_valid_opens_and_says_so(operator: Visitor, store: Store) -> None:
    query = "q=created%3A%3E2020-01-31T18.30"
    await save_view(store, "operator", list_name="jobs", name="Old", query=query)

    answer = await operator.get(f"/console/jobs?{query}")

    assert (answer.status_code, "must be a time, such as" in words(answer.text)) == (200, True)
    assert "Old created:>2020-01-31T18.30" in await operator.text("/console/views")
    assert (await operator.get(f"/console/jobs?{query}1")).status_code == 400
