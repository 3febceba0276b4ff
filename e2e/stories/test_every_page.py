"""Every page is accessible in both themes, fits wide and narrow screens, and shows hostile texts as text."""

from collections.abc import Callable

import pytest
from playwright.sync_api import expect

from e2e.console import Console

pytestmark = pytest.mark.slow

_INJECTED = "main script, main img, main iframe, main [onerror], main [onload], main [style]"


@pytest.mark.timeout(400)
def test_every_page_is_accessible_and_fits_the_screen(visit: Callable[..., Console], pages: list[str]) -> None:
    console = visit()
    for path in pages:
        console.open(path)
        expect(console.page.locator("main h1")).to_be_visible()
        expect(console.page.get_by_role("heading", name="taken over")).to_have_count(0)
        assert console.page.locator(_INJECTED).count() == 0, path
        console.watch.check_widths()
    with console.watch.expecting(404):
        console.open("/jobs/not-an-id")
        expect(console.heading()).to_contain_text("No such")
    console.watch.check_widths()
    visit("/login", login=None).watch.check_widths()
