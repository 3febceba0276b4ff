"""Steps and elements of the console that several stories use."""

from playwright.sync_api import Locator, Page, expect

from e2e.watching import Watch


class Console:
    """One browser window on the console."""

    def __init__(self, page: Page, watch: Watch, url: str) -> None:
        self.page = page
        self.watch = watch
        self.url = url

    def open(self, path: str = "") -> None:
        """Goes to a page of the console."""
        self.page.goto(f"{self.url}/console{path}")

    def log_in(self, username: str, password: str) -> None:
        """Fills in the login form, wherever it is asked for."""
        if "/login" not in self.page.url:
            self.open("/login")
        self.page.get_by_label("Username").fill(username)
        self.page.get_by_label("Password").fill(password)
        self.page.get_by_role("button", name="Sign in").click()

    def choose_password(self, password: str = "violet ladder tractor") -> None:
        """Replaces a temporary password, which completes the sign-in."""
        self.page.get_by_label("New password", exact=True).fill(password)
        self.page.get_by_label("Repeat new password").fill(password)
        self.page.get_by_role("button", name="Save and sign in").click()

    def sign_out(self) -> None:
        """Signs out from the account menu."""
        self.account_menu.click()
        self.page.get_by_role("button", name="Sign out", exact=True).click()

    def go_to(self, page: str) -> None:
        """Opens a page from the sidebar."""
        self.page.get_by_role("navigation", name="Pages").get_by_role("link", name=page).click()

    def purge(self, queue: str) -> None:
        """Asks for the purge of a queue on the Queues page."""
        self.queue_row(queue).locator("summary").click()
        self.queue_row(queue).get_by_role("link", name="Purge").click()

    def pause(self, queue: str, *, reason: str = "") -> None:
        """Pauses a queue from the Queues page."""
        self.queue_row(queue).get_by_role("link", name="Pause…").click()
        self.page.get_by_label("Reason").fill(reason)
        self.page.get_by_role("button", name="Pause", exact=True).click()

    def resume(self, queue: str) -> None:
        """Resumes a queue from the Queues page."""
        self.queue_row(queue).get_by_role("link", name="Resume…").click()
        self.page.get_by_role("button", name="Resume", exact=True).click()

    def queue_row(self, queue: str) -> Locator:
        """A queue's row on the Queues page."""
        return self.page.locator(f"#queue-{queue}")

    def cell(self, queue: str, label: str) -> Locator:
        """A count in a queue's row."""
        return self.queue_row(queue).locator(f"[data-label='{label}'], [data-after='{label.lower()}']")

    def expect_message(self, text: str) -> None:
        """Waits for a message with this text."""
        expect(self.page.locator(".toast").filter(has_text=text).first).to_be_visible()

    def heading(self) -> Locator:
        """The heading of the page, not of an open dialog."""
        return self.page.locator("h1:not(dialog h1)")

    @property
    def account_menu(self) -> Locator:
        """The button that opens the account menu."""
        return self.page.get_by_label("Account: ")

    @property
    def live(self) -> Locator:
        """The connection status of live updates; its `data-state` is live, held, paused or lost."""
        return self.page.locator("#live")

    @property
    def dialog(self) -> Locator:
        """The open confirmation."""
        return self.page.locator("dialog[open]")
