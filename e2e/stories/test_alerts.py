"""An administrator sets up alerts."""

from collections.abc import Callable

import pytest
from playwright.sync_api import expect

from e2e.console import Console
from tests.support.webhook import serve_webhook

pytestmark = pytest.mark.slow


def test_admin_adds_a_webhook_and_follows_the_link_of_its_test(visit: Callable[..., Console], queue: str) -> None:
    admin = visit("/alerts")
    with serve_webhook() as webhook:
        admin.page.get_by_role("link", name="New rule…").click()
        admin.dialog.get_by_label("Name", exact=True).fill("on-call")
        admin.dialog.get_by_label("Destination URL").fill(webhook.url)
        admin.dialog.get_by_label("Queues").fill(queue)
        admin.dialog.get_by_role("button", name="Save").click()
        admin.page.get_by_role("button", name="Send test").click()
        expect(admin.page.get_by_text("Sent a test message to on-call.")).to_be_visible()

    [message] = webhook.accepted
    admin.page.goto(message["link"])
    expect(admin.heading()).to_have_text("Alerts")
