"""A session ends while its pages are open."""

from collections.abc import Callable

import pytest
from playwright.sync_api import Route, expect

from e2e.console import Console
from e2e.producing import count, enqueue
from e2e.product import OPERATOR, Product
from leaseforge.model.states import JobState
from leaseforge_auth.accounts.store import change_account

pytestmark = pytest.mark.slow


def answer_streams_empty(route: Route) -> None:
    if route.request.headers.get("accept") == "text/event-stream":
        route.fulfill(status=204)
    else:
        route.continue_()


def test_open_pages_lead_to_the_login_and_back(visit: Callable[..., Console], product: Product, queue: str) -> None:
    enqueue(product, queue, count=2)
    console = visit("/account", login=OPERATOR)
    # Without its stream, this page does not notice that the session ends.
    console.page.route("**/console/queues", answer_streams_empty)
    console.open("/queues")
    live, still = visit("/workers", login=OPERATOR), visit("/account", login=OPERATOR)
    expect(live.live).to_have_attribute("data-state", "live")
    console.purge(queue)
    console.dialog.get_by_label("Reason").fill("test data")

    with console.watch.expecting(401), live.watch.expecting(401), still.watch.expecting(401):
        product.store.run(change_account(OPERATOR[0], everywhere=True))
        for other in (live, still):
            expect(other.heading()).to_have_text("Sign in to Leaseforge")
        console.dialog.get_by_role("button", name="Purge").click()
        expect(console.page.get_by_role("alert")).to_contain_text("Your last action was not run")
    console.page.unroute("**/console/queues")
    console.log_in(*OPERATOR)
    expect(console.heading()).to_have_text("Queues")
    assert count(product, queue, JobState.READY) == 2
    console.page.wait_for_load_state()
    console.purge(queue)
    expect(console.dialog.get_by_label("Reason")).to_have_value("test data")
    still.log_in(*OPERATOR)
    expect(still.page).to_have_url(f"{console.url}/console/account")

    # After a logout the browser shows nothing from its history.
    still.sign_out()
    expect(still.heading()).to_have_text("Sign in to Leaseforge")
    still.page.go_back()
    expect(still.heading()).to_have_text("Sign in to Leaseforge")


def test_a_reason_survives_the_end_of_the_session(visit: Callable[..., Console], product: Product, queue: str) -> None:
    enqueue(product, queue)
    console = visit(f"/queues/{queue}", login=OPERATOR)
    page = console.page
    page.get_by_role("link", name="Pause…").click()
    console.dialog.get_by_label("Reason").fill("the provider is down")

    with console.watch.expecting(401):
        product.store.run(change_account(OPERATOR[0], everywhere=True))
        expect(page.get_by_role("alert")).to_contain_text("Your session has ended.")
    console.log_in(*OPERATOR)
    expect(console.live).to_have_attribute("data-state", "live")
    page.get_by_role("link", name="Pause…").click()

    expect(console.dialog.get_by_label("Reason")).to_have_value("the provider is down")
