"""An account may act on one queue only."""

from collections.abc import Callable

import pytest
from playwright.sync_api import expect

from e2e.console import Console
from e2e.producing import enqueue
from e2e.product import Product

pytestmark = pytest.mark.slow


def test_an_operator_of_one_queue_does_not_see_the_others(
    visit: Callable[..., Console], product: Product, queue: str
) -> None:
    other = f"{queue}-billing"
    [own_job] = enqueue(product, queue, payload={"to": "ada"})
    [other_job] = enqueue(product, other, payload={"card": "visa"})
    admin = visit("/users")
    admin.page.get_by_role("link", name="New user…").click()
    admin.page.get_by_label("Username", exact=True).fill("mila")
    admin.page.get_by_label("operator").check()
    admin.page.get_by_role("textbox", name="Queues").fill(queue)
    admin.page.get_by_role("button", name="Create user").click()
    mila = visit("/account", login=("mila", admin.page.locator("#secret").inner_text()))
    mila.choose_password()
    page, main = mila.page, mila.page.locator("main")
    expect(main).to_contain_text(f"Outside {queue} this account sees no jobs")

    mila.open(f"/jobs/{own_job}")
    expect(page.locator("#payload")).to_contain_text("ada")
    mila.open(f"/queues/{queue}")
    page.get_by_role("link", name="Pause…").click()
    page.get_by_role("button", name="Pause", exact=True).click()
    mila.expect_message(f"Paused {queue}.")

    mila.open("/jobs")
    expect(main.locator("tbody tr")).to_have_count(1)
    with mila.watch.expecting(403):
        mila.open(f"/queues/{other}")
        expect(main).to_contain_text(f"access to the queue {other}")
    with mila.watch.expecting(404):
        mila.open(f"/jobs/{other_job}")
        expect(main).to_contain_text("Status 404")

    mila.open(f"/jobs/new?queue={other}&type=echo")
    with mila.watch.expecting(403):
        page.get_by_role("button", name="Create job").click()
        expect(main).to_contain_text(f"You have no access to {other} (your queues: {queue}).")

    mila.open("/account/tokens/new")
    page.get_by_role("textbox", name="Name").fill("mailer")
    page.get_by_role("radio", name="operator").check()
    page.get_by_role("button", name="Create token").click()
    page.get_by_role("link", name="Done").click()
    expect(page.get_by_role("row", name="mailer")).to_contain_text(f"Queues: {queue}")

    admin.open("/audit?user=mila&result=refused")
    expect(admin.page.locator(".audit li")).to_contain_text([other, other])
