"""Fixtures of the browser stories. They run in a process of their own: `pytest e2e`."""

import itertools
import shutil
from collections.abc import Callable, Generator, Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, StorageState, expect, sync_playwright

from e2e.console import Console
from e2e.pages import add_data
from e2e.product import ADMIN, Product, running
from e2e.watching import Watch
from tests.support import unavailable

FLAGS = [
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost",
    # Chromium renders its address bar as a web page for each window. This flag replaces Playwright's own list, so the
    # second line repeats the part of that list which the stories need.
    "--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup,PreloadTopChromeWebUI,InitialWebUI,"
    "AimEnabled,AvoidUnnecessaryBeforeUnloadCheckSync,DestroyProfileOnBrowserClose,HttpsUpgrades,PaintHolding",
]
# How long a story waits for what should appear; a loaded machine is no failure of the product.
PATIENCE_MS = 20_000
_ARTIFACTS = Path(__file__).parent / "artifacts"

_SERVED = [f"served-{number:02}" for number in range(1, 21)]
_unserved_names = (f"queue-{number:02}" for number in itertools.count(1))
_served_names = iter(_SERVED)


def find_chromium() -> str | None:
    """Returns the machine's Chromium. The headless shell comes first, because it needs half the CPU time."""
    names = ("chromium-headless-shell", "chromium", "chromium-browser", "google-chrome")
    return next(filter(None, map(shutil.which, names)), None)


@pytest.fixture(scope="session")
def product(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Product]:
    """The installation all stories share, under a path prefix, with a worker for the queues of `served_queue`."""
    with running(tmp_path_factory.mktemp("product"), root_path="/ops") as product:
        product.start_worker(queues=",".join(_SERVED))
        yield product


@pytest.fixture
def queue() -> str:
    """A queue that no other story uses and no worker serves."""
    return next(_unserved_names)


@pytest.fixture
def served_queue() -> str:
    """A queue that no other story uses, served by the worker of the installation."""
    return next(_served_names)


@pytest.fixture(scope="session")
def pages(product: Product) -> list[str]:
    """The paths of all pages, which have data to show."""
    return add_data(product, next(_served_names))


@pytest.fixture(scope="session")
def browser() -> Iterator[Browser]:
    """Chromium: the machine's own, else the one Playwright brought."""
    with sync_playwright() as playwright:
        found = find_chromium()
        if found is None and not Path(playwright.chromium.executable_path).exists():
            unavailable("no Chromium on this machine: `make browser` installs one")
        expect.set_options(timeout=PATIENCE_MS)
        launched = playwright.chromium.launch(executable_path=found, args=FLAGS)
        yield launched
        launched.close()


@pytest.fixture(scope="session")
def sessions() -> dict[tuple[str, str], StorageState]:
    """Cookies of the users who logged in, by installation and user name."""
    return {}


@pytest.fixture
def visit(
    browser: Browser, product: Product, sessions: dict[tuple[str, str], StorageState], request: pytest.FixtureRequest
) -> Iterator[Callable[..., Console]]:
    """Opens a page in a new browser window: `visit("/queues", width=360)`.

    Windows of one user share a session, and log in again if an earlier story ended it. A story that changes the
    settings of its session asks for a `new_session`. Errors that a window reports fail the story.
    """
    windows: list[Console] = []

    def open_window(
        path: str = "",
        *,
        login: tuple[str, str] | None = ADMIN,
        width: int = 1280,
        scripted: bool = True,
        at: Product | None = None,
        new_session: bool = False,
        zone: str | None = None,
    ) -> Console:
        url = (at or product).url
        known = None if new_session or login is None else sessions.get((url, login[0]))
        context = browser.new_context(
            viewport={"width": width, "height": 740 if width < 700 else 900},
            java_script_enabled=scripted,
            storage_state=known,
            timezone_id=zone,
            ignore_https_errors=True,
        )
        context.set_default_timeout(PATIENCE_MS)
        page = context.new_page()
        console = Console(page, Watch(page, scripted=scripted), url)
        windows.append(console)
        console.open(path)
        if login is not None and (known is None or "/console/login" in page.url):
            console.log_in(*login)
            expect(console.heading()).not_to_have_text("Sign in to Leaseforge")
            page.wait_for_load_state()  # keys work once the scripts have run
            if not new_session:
                sessions[url, login[0]] = context.storage_state()
        return console

    yield open_window
    for number, window in enumerate(windows):
        if request.node.stash.get(_FAILED, False):
            _keep(window.page, request.node.name, number)
        window.page.context.close()
    problems = [problem for window in windows for problem in window.watch.problems]
    assert not problems, "\n".join(problems)


_FAILED = pytest.StashKey[bool]()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Remembers that a story failed, so that its windows are kept as pictures."""
    report = yield
    if report.failed:
        item.stash[_FAILED] = True
    return report


def _keep(page: Page, name: str, number: int) -> None:
    _ARTIFACTS.mkdir(exist_ok=True)
    page.screenshot(path=_ARTIFACTS / f"{name}-{number}.png", full_page=True)
