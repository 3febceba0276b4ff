"""Pausing and resuming the selected queues."""

import re
from datetime import UTC, datetime, timedelta

import pytest

from leaseforge.core.queries.queues import list_queues
from leaseforge.core.transitions.actions.queues import configure_queue, pause_queue
from leaseforge_auth.accounts.store import create_account
from tests.console.browsing import words
from tests.console.conftest import PASSWORD, PASSWORD_HASH

DIALOG, ALL = "/console/selected-queues", ["billing", "mail", "media"]
TOMORROW = (datetime.now(UTC) + timedelta(days=1)).replace(second=0, microsecond=0)


@pytest.fixture(autouse=True)
async def _queues(store, _clean):
    for name in ALL:
        await store.run(configure_queue(name, {"keep": 10}))


async def pauses(store):
    return {each.name: (each.pause_reason, each.paused_until) for each in await store.run(list_queues()) if each.paused}


def inputs(page, name):
    """The values of the inputs with this name, and whether each is checked."""
    found = re.findall(rf'name="{name}"\s+value="([^"]*)"(\s*checked)?', page)
    return {value: bool(checked) for value, checked in found}


async def test_one_reason_and_one_end_apply_to_all_but_the_paused_queues(admin, store):
    await store.run(pause_queue("billing", user="lena", reason="legal hold"))
    dialog = await admin.text(f"{DIALOG}?action=pause&all=1")

    await admin.post(f"{DIALOG}/pause", {"queue": ALL}, reason="upgrade", until=f"{TOMORROW:%Y-%m-%dT%H:%M}")

    assert "Pause 2 queues?" in dialog
    assert "Already paused, and not changed: billing." in dialog
    maintenance = ("upgrade", TOMORROW)
    assert await pauses(store) == {"billing": ("legal hold", None), "mail": maintenance, "media": maintenance}
    assert re.search(r"Paused 2 queues until .*\. 1 was already paused\.", await admin.text("/console/queues"))
    audit = await admin.text("/console/audit")
    assert all(f"paused {what} “upgrade”" in audit for what in ("2 queues", "queue mail", "queue media"))


async def test_select_all_takes_the_matches_of_the_search(operator):
    assert list(inputs((await operator.get(f"{DIALOG}?action=pause&all=1&q=M")).text, "queue")) == ["mail", "media"]


@pytest.mark.parametrize("until", ["2020-01-01T00:00", "9999-01-01T00:00", "soon"])
async def test_a_bad_end_pauses_nothing_and_keeps_the_form(operator, store, until):
    await operator.get("/console/queues")

    answer = await operator.post(f"{DIALOG}/pause", {"queue": ALL}, reason="upgrade", until=until)

    assert (answer.status_code, await pauses(store)) == (422, {})
    assert (list(inputs(answer.text, "queue")), list(inputs(answer.text, "reason"))) == (ALL, ["upgrade"])


async def test_resuming_lists_the_reasons_and_ends_only_the_chosen_pauses(operator, store):
    for name in ALL:
        await store.run(pause_queue(name, user="lena", reason="legal hold" if name == "billing" else "upgrade"))
    dialog = (await operator.get(f"{DIALOG}?action=resume&all=1")).text
    choices = inputs(dialog, "pause")

    unchosen = await operator.post(f"{DIALOG}/resume", {"queue": ALL})
    await operator.post(f"{DIALOG}/resume", {"queue": ALL}, pause=list(choices)[1])

    assert re.search("billing .* by lena .* legal hold mail, media .* by lena .* upgrade", words(dialog))
    assert (list(choices.values()), unchosen.status_code) == ([False, False], 422)
    assert await pauses(store) == {"billing": ("legal hold", None)}
    assert "Resumed 2 queues. 1 stays paused." in await operator.text("/console/queues")


async def test_a_pause_that_changed_after_the_dialog_stays(operator, store):
    for name in ALL:
        await store.run(pause_queue(name, user="lena", reason="upgrade"))
    [(choice, is_checked)] = inputs((await operator.get(f"{DIALOG}?action=resume&all=1")).text, "pause").items()
    await store.run(pause_queue("billing", user="lena", reason="legal hold"))

    await operator.post(f"{DIALOG}/resume", {"queue": ALL}, pause=choice)

    assert (is_checked, list(await pauses(store))) == (True, ["billing"])


async def test_a_limited_user_selects_only_their_queues(stranger, viewer, store):
    await store.run(create_account("mia", password_hash=PASSWORD_HASH, roles=["operator"], origin="api", queues=["m*"]))
    await stranger.post("/console/login", username="mia", password=PASSWORD)

    listed = (await stranger.get("/console/queues")).text
    dialog = (await stranger.get(f"{DIALOG}?action=pause&all=1")).text
    refused = await stranger.post(f"{DIALOG}/pause", {"queue": ALL})

    assert list(inputs(listed, "queue")) == list(inputs(dialog, "queue")) == ["mail", "media"]
    assert (refused.status_code, await pauses(store)) == (403, {})
    assert "data-select-row" not in (await viewer.get("/console/queues")).text


@pytest.mark.parametrize(("length", "status"), [(500, 303), (501, 400)])
async def test_a_reason_is_never_cut(operator, store, length, status):
    await operator.get("/console/queues")

    answer = await operator.confirm("/console/queues/mail/pause", reason="é" * length)

    assert answer.status_code == status
    assert await pauses(store) == ({"mail": ("é" * 500, None)} if length == 500 else {})
    assert ("500 characters at most" in words(answer.text)) is (length > 500)
