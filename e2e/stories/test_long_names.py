"""The lists are easy to read on a laptop, also with the long names of a real application."""

from pathlib import Path

import pytest
from playwright.sync_api import expect

from e2e.long_names import CHARGE, CONFIRM, HOST, REASON, WAREHOUSE, add_attempts, add_long_names
from e2e.product import running
from leaseforge import Schedule
from leaseforge.features.schedules.actions import save_schedule
from leaseforge.model.validation import new_job

pytestmark = pytest.mark.slow

FIND_FAULTS = "() => (\n" + (Path(__file__).parents[1] / "layout_faults.js").read_text() + ")()"
IS_WHOLE = "(text) => text.getBoundingClientRect().right <= text.closest('th').getBoundingClientRect().right"
# Each list, with the texts that its rows must have before they are measured.
LISTS = {
    "": (f"{CHARGE} failed", f"{CONFIRM} is failing", REASON),
    "/queues": (f"{CHARGE} failed", f"{CONFIRM} is failing", REASON, "101,000", "Paused key cus_acme"),
    "/workers": (HOST, "+5"),
    "/leases": (CHARGE, CONFIRM),
    "/delayed": (CONFIRM, WAREHOUSE),
    "/failed": (CHARGE,),
    "/jobs": (CHARGE, CONFIRM),
    "/schedules": (CHARGE, CONFIRM),
}
# Two small laptops, the first widths with more padding and with more columns, and a large screen.
WIDTHS = (1280, 1366, 1440, 1601, 1920)
# DejaVu is the widest common font. It also stands in for Inter where that is not installed.
FONTS = ("DejaVu Sans", "Inter, DejaVu Sans")


def test_long_names_stay_whole_in_low_rows(visit, tmp_path):
    with running(tmp_path) as site:
        add_long_names(site)
        console = visit(at=site)
        page, faults = console.page, []

        def show(font, width):
            page.evaluate("(font) => document.documentElement.style.setProperty('--font', font)", font)
            page.set_viewport_size({"width": width, "height": 900})

        for path, texts in LISTS.items():
            console.open(path)
            for text in texts:
                expect(page.locator("main tbody tr, main .incident").filter(has_text=text).first).to_be_visible()
            for font in FONTS:
                for width in WIDTHS:
                    show(font, width)
                    faults += [f"{path or '/'} at {width} px in {font}: {each}" for each in page.evaluate(FIND_FAULTS)]
                    console.watch.check_layout()

        for path, width in (("/leases", 1280), ("/jobs", 1366)):
            console.open(path)
            show(FONTS[0], width)
            if not page.locator("main tbody .args b").first.evaluate(IS_WHOLE):
                faults.append(f"{path} at {width} px: the first argument is cut off")
        for path, column in (("/workers", "Started"), ("/failed", "Last 24 h"), ("/schedules", "Last 20 runs")):
            console.open(path)
            show(FONTS[0], 1366)
            expect(page.get_by_role("columnheader", name=column)).to_be_visible()
        page.goto("about:blank")  # ends the live updates before the server stops

    assert not faults, "\n".join(faults)


def test_names_of_a_usual_length_cost_no_line_and_no_column(visit, tmp_path):
    short, usual = "send_invoice", "shop.notifications.tasks.send_order_confirmation"
    with running(tmp_path) as site:
        add_attempts(site, "billing", short, max_attempts=1)
        add_attempts(site, "emails", usual, max_attempts=1)
        site.store.run(save_schedule("nightly", new_job(usual, queue="emails"), Schedule("0 3 * * *")))
        console = visit(at=site)
        page = console.page

        def measure(path, width, selector, side):
            page.set_viewport_size({"width": width, "height": 900})
            console.open(path)
            return [element.bounding_box()[side] for element in page.locator(selector).all()]

        for width in (820, 1280):
            heights = measure("/leases", width, "#leases tbody tr", "height")
            assert heights == pytest.approx([heights[0]] * 4, abs=2)
        expect(page.locator("#leases tbody tr").filter(has_text=usual).first).to_contain_text("emails · order")
        for width in (1280, 1536):
            heights = measure("/failed", width, "#errors td .note", "height")
            assert heights == pytest.approx([18, 18], abs=4), "the release takes one line"
        event, time, *_ = measure("/jobs", 1536, "td:has(> .event) > *", "y")
        assert event == pytest.approx(time, abs=4)
        page.set_viewport_size({"width": 1280, "height": 900})
        for path, column in (("/failed", "Last 24 h"), ("/schedules", "Last 20 runs")):
            console.open(path)
            expect(page.get_by_role("columnheader", name=column)).to_be_visible()
        page.goto("about:blank")
