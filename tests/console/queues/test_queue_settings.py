"""A queue's settings: what the form takes, what is shown before anything changes, and that only that changes."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any
from urllib.parse import urlencode

import pytest

from leaseforge.core.queries.queues import QueueLimits, get_queue
from leaseforge.core.transitions.actions.queues import configure_queue
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.errors import BadInput
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.audit.search import Filter, search
from leaseforge_console.queues import action_routes, settings
from leaseforge_console.web.forms import FormData
from tests.api.support import claim_job, settle
from tests.console import sample
from tests.console.browsing import Visitor, hidden_fields, words

SETTINGS = "/console/queues/mail/settings"


async def open_review(visitor, query):
    return await visitor.get(f"{SETTINGS}/review?{query}&seen={await visitor.seen(SETTINGS)}")


def typed(**fields: str) -> FormData:
    return FormData(list(fields.items()))


async def make_queue(store: Store, **limits: float | None) -> None:
    await store.run(enqueue_job(new_job("send_email", {}, queue="mail")))
    if limits:
        await store.run(configure_queue("mail", limits))


async def limits_of(store: Store) -> QueueLimits:
    return (await store.run(get_queue("mail"))).limits


def test_input_becomes_the_engines_values() -> None:
    values = settings.read_values(typed(max_running="1,000", rate="0.5", keep_ms="1.5 h", dead_keep_ms="30 d"))

    assert values == {
        "max_running": 1000,
        "rate": 0.5,
        "burst": None,
        "key_limit": None,
        "key_rate": None,
        "keep_ms": 5_400_000,
        "keep": None,
        "dead_keep_ms": 30 * 86_400_000,
        "dead_keep": None,
        "stuck_after_ms": None,
    }


@pytest.mark.parametrize(
    ("fields", "wrong"),
    [
        ({"max_running": "0"}, ["max_running"]),
        ({"max_running": "1.5", "rate": "fast"}, ["max_running", "rate"]),
        ({"rate": "0,5"}, ["rate"]),
        ({"rate": "-1"}, ["rate"]),
        ({"rate": "1e400"}, ["rate"]),
        ({"burst": "9" * 20}, ["burst"]),
        ({"keep_ms": "10 s"}, ["keep_ms"]),
        ({"keep_ms": "10 months"}, ["keep_ms"]),
        ({"keep_ms": "10"}, ["keep_ms"]),
        ({"dead_keep": "\N{ARABIC-INDIC DIGIT THREE}"}, ["dead_keep"]),
    ],
)
def test_an_invalid_value_is_named_with_its_bounds(fields: dict[str, str], wrong: list[str]) -> None:
    with pytest.raises(BadInput) as caught:
        settings.read_values(typed(**fields))

    assert [problem.field for problem in caught.value.problems] == wrong
    assert all(" to " in problem.message for problem in caught.value.problems)


def test_unedited_form_changes_nothing() -> None:
    limits = QueueLimits(
        max_running=7, rate=1 / 3, burst=3, keep_ms=5_400_001, keep=0, dead_keep_ms=86_400_000, key_limit=2
    )
    info = replace(sample.queue("mail"), limits=limits)

    assert settings.differences(info, settings.read_values(typed(**settings.form_texts(info)))) == {}


@pytest.mark.parametrize(
    ("changes", "effects"),
    [
        ({"max_running": 4}, ["9 jobs are running"]),
        ({"burst": 4}, ["The burst has no effect without a rate."]),
        ({"keep": 1000, "dead_keep": None}, ["Up to 500 finished jobs will be deleted"]),
        ({"dead_keep_ms": 3_600_000}, ["Up to 3,000 finished jobs will be deleted"]),
        ({"keep_ms": 7 * 86_400_000}, []),
    ],
)
def test_review_warns_about_effects(changes: settings.Values, effects: list[str]) -> None:
    info = sample.queue("mail", running=9, completed=1500, cancelled=20, dead=3000)

    assert [text.split(". ")[0] for text in settings.describe_effects(info, changes)] == effects


async def test_old_and_new_are_shown_and_only_the_change_is_made(
    operator: Visitor, store: Store, visit: Callable[[Role], Any]
) -> None:
    await make_queue(store, max_running=10, burst=5)
    form = (await operator.get(SETTINGS)).text
    assert 'name="max_running" value="10"' in " ".join(form.split())
    query = urlencode({"max_running": "2", "rate": "", "burst": "5", "keep_ms": "2 d"})

    review = (await open_review(operator, query)).text

    assert "At a time from 10 to 2" in words(review)
    assert "Keep completed jobs for from 1 d to 2 d" in words(review)
    assert "Burst" not in words(review)
    assert await limits_of(store) == QueueLimits(max_running=10, burst=5)
    answer = await operator.post(SETTINGS, hidden_fields(review, SETTINGS), reason="the provider is slow")
    assert answer.headers["location"] == "/console/queues/mail"
    assert await limits_of(store) == QueueLimits(max_running=2, burst=5, keep_ms=172_800_000)
    assert "Saved the settings of mail." in words((await operator.get("/console/queues/mail")).text)
    [entry] = [
        row.entry
        for row in (await search(store, Filter(action="queue.configure"), before=None, limit=9)).rows
        if row.entry
    ]
    assert (entry.target, entry.reason) == ("mail", "the provider is slow")
    assert entry.detail == {
        "before": {"max_running": 10, "keep_ms": None},
        "after": {"max_running": 2, "keep_ms": 172_800_000},
    }


async def test_a_change_made_meanwhile_is_shown_and_not_overwritten(operator: Visitor, store: Store) -> None:
    await make_queue(store, max_running=10)
    fields = hidden_fields((await open_review(operator, "max_running=2")).text, SETTINGS)
    await store.run(configure_queue("mail", {"max_running": 50}))

    answer = await operator.post(SETTINGS, fields)

    assert answer.status_code == 422
    assert "These settings have changed since you opened them." in words(answer.text)
    assert "At a time from 50 to 2" in words(answer.text)
    assert (await limits_of(store)).max_running == 50
    await operator.post(SETTINGS, hidden_fields(answer.text, SETTINGS))
    assert (await limits_of(store)).max_running == 2


async def test_a_rate_may_have_its_unit(operator: Visitor, store: Store) -> None:
    await make_queue(store)

    review = await open_review(operator, "rate=2.5/s")
    await operator.post(SETTINGS, hidden_fields(review.text, SETTINGS))

    assert (await limits_of(store)).rate == 2.5


async def test_wrong_values_come_back_as_they_were_typed(operator: Visitor, store: Store) -> None:
    await make_queue(store)

    wrong = await open_review(operator, "max_running=many&rate=3")
    same = await open_review(operator, "max_running=")

    assert wrong.status_code == 422
    assert "Must be a whole number from 1 to 1,000,000." in words(wrong.text)
    assert 'value="many"' in wrong.text
    assert 'value="3"' in wrong.text
    assert "The queue already has these settings." in words(same.text)


@pytest.mark.parametrize(
    "fields",
    [
        {},
        {"after_max_running": "0"},
        {"after_max_running": "x"},
        {"before_rate": "nan", "after_rate": "1"},
        {"after_everything": "1"},
    ],
)
async def test_broken_fields_change_nothing(operator: Visitor, store: Store, fields: dict[str, str]) -> None:
    await make_queue(store)
    await open_review(operator, "max_running=2")

    answer = await operator.post(SETTINGS, fields)

    assert answer.status_code == 400
    assert await limits_of(store) == QueueLimits()


async def test_deleting_many_jobs_needs_the_queue_name(
    operator: Visitor, store: Store, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(action_routes, "TYPE_NAME_ABOVE", 1)
    for _ in range(3):
        await settle(store, await claim_job(store, "mail"), Outcome.COMPLETE)
    await make_queue(store)
    review = (await open_review(operator, "keep=1")).text

    assert "Up to 2 finished jobs will be deleted." in words(review)
    assert 'name="typed"' not in (await open_review(operator, "keep=2")).text
    assert (await operator.post(SETTINGS, hidden_fields(review, SETTINGS))).status_code == 422
    await operator.post(SETTINGS, hidden_fields(review, SETTINGS), typed="mail")
    assert (await limits_of(store)).keep == 1


async def test_viewers_see_limits_and_cannot_change_them(visit: Callable[[Role], Any], store: Store) -> None:
    await make_queue(store, max_running=10, rate=2.5)
    viewer: Visitor = await visit(Role.VIEWER)

    page = (await viewer.get("/console/queues/mail")).text

    assert "At a time 10 Per key set by each job Rate 2.5/s" in words(page)
    assert "/settings" not in page
    for path in (SETTINGS, f"{SETTINGS}/review?max_running=1"):
        assert (await viewer.get(path)).status_code == 403
    assert (await viewer.post(SETTINGS, after_max_running="1")).status_code == 403
    assert (await limits_of(store)).max_running == 10


async def test_form_keeps_what_someone_else_has_changed_meanwhile(operator: Visitor, store: Store) -> None:
    await make_queue(store)
    review = f"{SETTINGS}/review"
    opened = hidden_fields((await operator.get(SETTINGS)).text, review) | {"max_running": "", "rate": "5"}
    await store.run(configure_queue("mail", {"max_running": 2}))

    await operator.submit(f"{review}?{urlencode(opened)}", SETTINGS)
    conflict = (await operator.get(f"{review}?{urlencode(opened | {'max_running': '9'})}")).text

    assert await limits_of(store) == QueueLimits(max_running=2, rate=5)
    assert "Someone changed this to 2 in the meantime." in conflict
    again = hidden_fields(conflict, review) | {"max_running": "9"}
    assert "At a time from 2 to 9" in await operator.text(f"{review}?{urlencode(again)}")
