"""Takes the pictures that README.md and docs/console.md show: `make screenshots`.

Starts an installation with sample data. Compresses the pictures if pngquant is installed.
"""

import shutil
import subprocess
import tempfile
from pathlib import Path

from playwright.sync_api import Page, sync_playwright

from e2e.conftest import FLAGS
from e2e.console import Console
from e2e.furnishing import furnish
from e2e.product import ADMIN, running
from e2e.watching import Watch

FOLDER = Path(__file__).resolve().parents[1] / "docs" / "screenshots"


def main() -> None:
    """Takes all pictures."""
    with tempfile.TemporaryDirectory() as folder, running(Path(folder)) as product, sync_playwright() as playwright:
        jobs = furnish(product)
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=FLAGS)
        page = browser.new_page(viewport={"width": 1440, "height": 900}, reduced_motion="reduce")
        page.set_default_timeout(120_000)
        console = Console(page, Watch(page, scripted=True), product.url)
        console.log_in(*ADMIN)
        console.heading().get_by_text("Overview").wait_for()
        take_tour(console, jobs["job-dead"])
        browser.close()
    print(f"The pictures are in {FOLDER}")


def take_tour(console: Console, failed_job: str) -> None:
    """Opens each page of the tour and saves its picture."""
    page = console.page
    console.open("/jobs?q=customer:globex+queue:payments")
    page.locator("#jobs tr").filter(has_text="KeyError").locator("a.row").first.click()
    page.get_by_role("region", name="Job preview").wait_for()
    save(page, "jobs")

    console.open(f"/jobs/{failed_job}")
    save(page, "job", height=740)

    console.open("/failed")
    page.locator("#errors tr").filter(has_text="KeyError").get_by_role("checkbox").check()
    save(page, "failed", height=540)

    console.open("/schedules")
    save(page, "schedules", height=640)

    console.open()
    page.locator(".incident").filter(has_text="invoices").locator(".menu").wait_for()
    save(page, "overview", height=872)

    console.open("/queues")
    save(page, "queues", height=540)

    page.emulate_media(color_scheme="dark")
    console.open("/metrics?type=charge_card")
    save(page, "metrics")


def save(page: Page, name: str, *, height: int = 900) -> None:
    """Saves the top of the page."""
    path = FOLDER / f"{name}.png"
    page.set_viewport_size({"width": 1440, "height": height})
    page.mouse.move(0, 0)
    page.evaluate("scrollTo(0, 0)")
    page.screenshot(path=path, animations="disabled", caret="initial")
    if pngquant := shutil.which("pngquant"):
        subprocess.run([pngquant, "--force", "--ext", ".png", "--", path], check=True)


if __name__ == "__main__":
    main()
