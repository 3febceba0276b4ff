"""The check of the layout, which every story relies on."""

import pytest
from playwright.sync_api import Browser

from e2e.watching import Watch

pytestmark = pytest.mark.slow

_PAGE = '<main><details class="fold"><section id="box" class="panel"><p>Old text</p></section></details></main>'
_LIVE_UPDATE = '(html) => { document.getElementById("box").innerHTML = html }'


@pytest.mark.parametrize(("text", "overflows"), [("New text", False), ("W" * 100, True)])
def test_closed_fold_is_measured_at_the_current_width(browser: Browser, text: str, overflows: bool) -> None:
    with browser.new_context(viewport={"width": 3840, "height": 740}) as context:
        page = context.new_page()
        watch = Watch(page, scripted=True)
        page.goto("about:blank")
        page.set_content(_PAGE)
        watch.check_rules()

        page.set_viewport_size({"width": 768, "height": 740})
        page.evaluate(_LIVE_UPDATE, f"<p>{text}</p>")
        watch.check_layout()

        assert ("about:blank: box overflows at 768 px" in watch.problems) is overflows
        assert page.locator("details[open]").count() == 0
