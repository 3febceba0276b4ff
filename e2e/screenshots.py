"""Takes the pictures that README.md and docs/operations/console.md show: `make screenshots`.

The overview, Jobs, Leases and the workflows show the demo of `make run`. The others need a week of sample data.
Uses the font Inter (Debian: fonts-inter), and compresses the pictures with pngquant, if they are installed.
"""

import shutil
import subprocess
import tempfile
from pathlib import Path

from playwright.sync_api import Browser, Page, sync_playwright

from e2e.conftest import FLAGS, find_chromium
from e2e.console import Console
from e2e.demo import running_demo
from e2e.furnishing import furnish
from e2e.product import ADMIN, running
from e2e.watching import Watch

FOLDER = Path(__file__).resolve().parents[1] / "docs" / "screenshots"


def main() -> None:
    """Takes all pictures."""
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=find_chromium(), args=FLAGS)
        with tempfile.TemporaryDirectory() as folder, running(Path(folder)) as product:
            jobs = furnish(product)
            take_tour(sign_in(browser, product.url), jobs["job-dead"])
        with tempfile.TemporaryDirectory() as folder, running_demo(Path(folder)) as demo:
            take_demo_tour(sign_in(browser, demo.url))
        browser.close()
    print(f"The pictures are in {FOLDER}")


def sign_in(browser: Browser, url: str) -> Console:
    """Opens the overview in a new window."""
    page = browser.new_page(viewport={"width": 1440, "height": 900}, reduced_motion="reduce")
    page.set_default_timeout(240_000)
    console = Console(page, Watch(page, scripted=True), url)
    console.log_in(*ADMIN)
    console.heading().get_by_text("Overview").wait_for()
    return console


def take_demo_tour(console: Console) -> None:
    """Waits until the chart of the demo has some bars, then saves its pictures."""
    page = console.page
    page.locator(".incident").filter(has_text="is stuck").filter(has_text="3 min").locator(".menu").wait_for()
    save(page, "overview", height=892)

    console.open("/jobs")
    save(page, "jobs", height=540)

    console.open("/leases")
    page.locator("#leases tbody tr").nth(2).wait_for()
    save(page, "leases", height=540)

    console.open("/waits")
    save(page, "waits", height=540)
    page.get_by_role("link", name="ask a manager").click()
    page.get_by_role("link", name="order 4").click()
    page.get_by_role("link", name="Approve…").wait_for()
    save(page, "steps", height=924)


def take_tour(console: Console, failed_job: str) -> None:
    """Opens each page of the tour and saves its picture."""
    page = console.page
    console.open(f"/jobs/{failed_job}")
    save(page, "job", height=740)

    console.open("/failed")
    page.locator("#errors tr").filter(has_text="KeyError").get_by_role("checkbox").check()
    save(page, "failed", height=540)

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
    page.evaluate("document.documentElement.style.setProperty('--font', 'Inter, system-ui')")
    page.evaluate("scrollTo(0, 0)")
    page.screenshot(path=path, animations="disabled", caret="initial")
    if pngquant := shutil.which("pngquant"):
        subprocess.run([pngquant, "--force", "--ext", ".png", "--", path], check=True)


if __name__ == "__main__":
    main()
