"""Single sign-on at a real provider, with the console behind nginx, TLS and a path prefix."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from e2e.console import Console
from e2e.producing import enqueue
from e2e.product import ADMIN, Product, running
from tests.auth.oidc.providers.running import oidc_provider
from tests.deploy.nginx import nginx
from tests.deploy.proxies import Way
from tests.support import free_port


@pytest.fixture
def company(tmp_path: Path) -> Iterator[Product]:
    """An installation where passwords are for emergencies. Its `url` is the public one."""
    inner, outer = free_port(), free_port()
    public = f"https://localhost:{outer}/jobs"
    callback = f"{public}/api/auth/oidc/callback"
    with (
        oidc_provider(tmp_path, callback=callback) as provider,
        nginx(tmp_path / "nginx", [inner], way=Way.PREFIX_KEPT, port=outer),
    ):
        settings = {f"LEASEFORGE_OIDC_{name}": value for name, value in provider.settings.items()} | {
            "LEASEFORGE_WEB_URL": public,
            "LEASEFORGE_TRUSTED_PROXIES": "127.0.0.1",
            "LEASEFORGE_OIDC_REDIRECT_URL": callback,
            "LEASEFORGE_OIDC_PROVIDER_NAME": "Example Login",
            "LEASEFORGE_OIDC_ADMIN_EMAILS": "ada@example.com",
            "LEASEFORGE_OIDC_END_SESSION": "on",
            "LEASEFORGE_PASSWORD_LOGIN": "off",
            "LEASEFORGE_BREAK_GLASS": ADMIN[0],
        }
        with running(tmp_path, root_path="/jobs", port=inner, more=settings) as product:
            yield replace(product, url=public)


def log_in_at_provider(page: Page, name: str) -> None:
    """Fills in the forms of the provider."""
    page.locator("input[name=login]").fill(name)
    page.locator("input[name=password]").fill("any")
    page.get_by_role("button", name="Sign-in").click()
    page.get_by_role("button", name="Continue").click()


@pytest.mark.system
def test_users_log_in_and_out_at_the_provider(company: Product, visit: Callable[..., Console]) -> None:
    console = visit("/queues", at=company, login=None)
    page = console.page
    expect(page.get_by_label("Password")).to_have_count(0)

    with console.watch.server_may_be_away():  # the provider's own pages may contain errors
        page.get_by_role("link", name="Continue with Example Login").click()
        log_in_at_provider(page, "norbert")
        expect(console.heading()).to_have_text("You have no role here")
        page.get_by_role("link", name="Use another account").click()
        log_in_at_provider(page, "ada")
        expect(console.account_menu).to_have_accessible_name("Account: ada@example.com")
        page.wait_for_load_state()

    # Live updates and forms work through the proxy.
    console.open("/queues")
    expect(console.live).to_have_attribute("data-state", "live")
    enqueue(company, "mail")
    console.pause("mail")
    console.expect_message("Paused mail")
    expect(page).to_have_url(f"{console.url}/console/queues")

    with console.watch.server_may_be_away():
        console.sign_out()
        page.get_by_role("button", name="Yes, sign me out").click()
        expect(page).to_have_url(f"{console.url}/console/login")
        page.wait_for_load_state()

    page.get_by_role("link", name="Emergency sign-in with a password").click()
    console.log_in(*ADMIN)
    expect(console.heading()).to_have_text("Overview")
