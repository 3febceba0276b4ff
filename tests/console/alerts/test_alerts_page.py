"""The alert rules page."""

from collections.abc import Mapping

import pytest

from leaseforge.model.keys import system_key
from tests.api.alerts.conftest import hosts  # noqa: F401 (blocks name resolution and outside connections)
from tests.console.browsing import Visitor, hidden_fields, words
from tests.support.raw_client import raw_client
from tests.support.webhook import serve_webhook

NEW, RULE = "/console/alerts/new", "/console/alerts/rules/ops"


@pytest.fixture(scope="module")
def settings(settings: Mapping[str, str]) -> Mapping[str, str]:
    return {**settings, "LEASEFORGE_ALERT_PRIVATE_HOSTS": "127.0.0.1"}


async def test_admin_creates_edits_tests_and_deletes_a_rule(admin: Visitor, viewer: Visitor) -> None:
    with serve_webhook() as webhook:
        await admin.submit(NEW, name="ops", url=webhook.url)
        assert "hunter2" not in (await admin.get(f"{RULE}/edit")).text
        edited = await admin.submit(f"{RULE}/edit", queues="mail,bill*", start="22:00", end="07:00", timezone="UTC")
        assert "All incidents in mail, bill* 22:00 to 07:00 UTC" in words(edited.text)
        await admin.post(f"{RULE}/test")
        assert "test" in webhook.events
    await admin.post(f"{RULE}/test")
    page = await viewer.text("/console/alerts")
    assert "Failed: the destination is unreachable" in page
    assert "Send test" not in page
    assert "No alert rules" in (await admin.submit(f"{RULE}/delete")).text


async def test_taken_name_is_refused_and_the_input_is_kept(admin: Visitor) -> None:
    await admin.submit(NEW, name="ops", url="json://127.0.0.1:1/a")
    answer = await admin.submit(NEW, name="ops", url="json://127.0.0.1:1/b")
    assert answer.status_code == 422
    assert "taken by another rule" in answer.text
    assert 'value="json://127.0.0.1:1/b"' in answer.text


async def test_edit_does_not_replace_a_change_made_meanwhile(admin: Visitor) -> None:
    with serve_webhook() as webhook:
        await admin.submit(NEW, name="ops", url=webhook.url)
        opened = hidden_fields((await admin.get(f"{RULE}/edit")).text, f"{RULE}/edit")
        await admin.submit(f"{RULE}/edit", queues="mail")

        refused = await admin.post(f"{RULE}/edit", opened, types="echo")

        assert "Someone changed this rule in the meantime." in refused.text
        assert "All incidents in mail" in await admin.text("/console/alerts")
        assert (await admin.post(f"{RULE}/edit", hidden_fields(refused.text, f"{RULE}/edit"), types="echo")).is_redirect


async def test_a_damaged_rule_is_listed_and_can_be_deleted(admin, redis_url):
    with raw_client(redis_url) as raw:
        raw.hset(system_key("alerts"), "ops", b"damaged")

    page = await admin.text("/console/alerts")

    assert "the rule is damaged" in page
    assert "Send test" not in page
    assert "No alert rules" in (await admin.submit(f"{RULE}/delete")).text


@pytest.mark.parametrize("action", ["edit", "delete"])
async def test_an_older_dialog_asks_again_after_the_destination_has_changed(admin: Visitor, action: str) -> None:
    await admin.submit(NEW, name="ops", url="json://127.0.0.1:1/a")
    path = f"{RULE}/{action}"
    older = hidden_fields((await admin.get(path)).text, path)
    await admin.submit(f"{RULE}/edit", url="json://127.0.0.1:1/b")

    again = await admin.post(path, older, url="json://127.0.0.1:1/c")

    assert "Someone changed this rule in the meantime." in again.text
    assert (await admin.post(path, hidden_fields(again.text, path), url="json://127.0.0.1:1/c")).status_code == 303
