"""An administrator lets people and programs in."""

from collections.abc import Callable

import pytest
from playwright.sync_api import expect

from e2e.console import Console
from e2e.producing import enqueue
from e2e.product import Product


@pytest.mark.slow
@pytest.mark.main_story
def test_a_new_user_logs_in_and_loses_permissions_at_once(
    visit: Callable[..., Console], product: Product, queue: str
) -> None:
    enqueue(product, queue)
    admin = visit("/users")
    admin.page.get_by_role("link", name="New user…").click()
    admin.page.get_by_label("Username", exact=True).fill("dora")
    admin.page.get_by_label("operator").check()
    admin.page.get_by_role("button", name="Create user").click()
    temporary, password = admin.page.locator("#secret").inner_text(), "violet ladder tractor"
    dora = visit(f"/queues/{queue}", login=("dora", temporary))
    expect(dora.heading()).to_have_text("Choose a password")
    dora.choose_password(password)
    pause = dora.page.get_by_role("link", name="Pause…")
    expect(pause).to_be_visible()

    with dora.watch.expecting(401):
        admin.open("/users/dora")
        admin.page.get_by_role("link", name="Change roles and queues…").click()
        admin.page.get_by_label("operator").uncheck()
        admin.page.get_by_label("viewer").check()
        admin.page.get_by_role("button", name="Save", exact=True).click()
        expect(dora.heading()).to_have_text("Sign in to Leaseforge")
    dora.log_in("dora", password)
    expect(dora.heading()).to_contain_text(queue)
    expect(pause).to_have_count(0)

    admin.open("/audit")
    admin.page.get_by_label("Search the audit log").fill("dora changed")
    admin.page.keyboard.press("Enter")
    expect(admin.page.locator(".audit li")).to_have_count(1)
    expect(admin.page.locator(".audit li")).to_contain_text("changed user dora: roles from")


@pytest.mark.slow
def test_a_new_token_is_tried_out_on_the_api_page(visit: Callable[..., Console], product: Product) -> None:
    console = visit("/account/tokens/new")
    page = console.page
    page.get_by_role("textbox", name="Name").fill("reports")
    page.get_by_role("radio", name="viewer").check()
    page.get_by_role("button", name="Create token").click()
    token = page.locator("#secret").inner_text()

    foreign: list[str] = []
    page.on(
        "request",
        lambda request: None if request.url.startswith((product.url, "data:")) else foreign.append(request.url),
    )
    page.get_by_role("link", name="Done").click()
    page.locator("main").get_by_role("link", name="API reference").click()
    expect(console.heading()).to_have_text("API")
    page.locator("#operations-tag-queues").get_by_role("button").click(timeout=60_000)  # Swagger UI loads slowly
    page.locator("#operations-queues-list_queues .opblock-summary-control").click()
    page.get_by_role("button", name="Try it out").click()
    status = page.locator(".live-responses-table tbody .response-col_status").first
    # The session of the console does not count for the API.
    with console.watch.expecting(401):
        page.get_by_role("button", name="Execute").click()
        expect(status).to_contain_text("401")
    page.locator(".auth-wrapper .btn.authorize").click()
    page.locator("#auth-bearer-value").fill(token)
    page.get_by_role("button", name="Apply credentials").click()
    page.locator(".btn-done").click()
    page.get_by_role("button", name="Execute").click()
    expect(status).to_contain_text("200")
    assert foreign == []
