"""Drives Debian's Firefox and WebKit over WebDriver. Playwright works only with its own builds of them."""

import os
import re
import shutil
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import httpx

from tests.support import Process, eventually_sync, free_port, unavailable
from tests.support.programs import find_program

_FIREFOX_PREFERENCES = {
    "app.normandy.enabled": False,
    "app.update.auto": False,
    "datareporting.healthreport.uploadEnabled": False,
    "extensions.update.enabled": False,
    "network.captive-portal-service.enabled": False,
    "network.connectivity-service.enabled": False,
    "network.dns.disabled": True,
    "network.proxy.allow_bypass": False,
    "network.proxy.failover_direct": False,
    "network.trr.mode": 5,  # no DNS over HTTPS
    "toolkit.telemetry.enabled": False,
    # Without a screen, Firefox reports no mouse.
    "ui.allPointerCapabilities": 6,
    "ui.primaryPointerCapabilities": 6,
}


class WebDriverError(AssertionError):
    """A command failed. `eventually_sync` tries again, for example while a page loads."""


class Window:
    """A window of Firefox or WebKit. `goto` and `evaluate` work like those of Playwright's page."""

    def __init__(self, client: httpx.Client, capabilities: Mapping[str, Any]) -> None:
        self._client = client
        self._session = "/session"
        self._session += "/" + self.call("", capabilities={"alwaysMatch": capabilities})["sessionId"]

    def call(self, command: str, method: str = "POST", **parameters: Any) -> Any:
        """Sends a WebDriver command and returns its value."""
        response = self._client.request(method, self._session + command, json=parameters if method == "POST" else None)
        value = response.json()["value"]
        if response.is_error:
            raise WebDriverError(f"{command} {parameters}: {value['error']}: {value['message']}")
        return value

    def goto(self, url: str) -> None:
        self.call("/url", url=url)

    def evaluate(self, function: str, argument: Any = None) -> Any:
        return self.call("/execute/sync", script=f"return ({function})(arguments[0])", args=[argument])

    def set_viewport_size(self, size: Mapping[str, int]) -> None:
        """Sets the size of the window. Its toolbar takes some of the height."""
        self.call("/window/rect", **size)
        eventually_sync(lambda: self.evaluate("() => innerWidth") == size["width"])

    def switch_to_popup(self) -> None:
        """Continues in a popup, because other windows cannot be as narrow as a phone."""
        first = self.call("/window", "GET")
        self.evaluate("() => { open('about:blank', '', 'popup,width=1280,height=900') }")
        [popup] = eventually_sync(lambda: set(self.call("/window/handles", "GET")) - {first})
        self.call("/window", handle=popup)

    def find(self, xpath: str) -> dict[str, str]:
        """Waits for a visible element on a page whose scripts have run."""
        script = """(xpath) => {
          const element = document.evaluate(xpath, document).iterateNext();
          return document.readyState === "complete" && element?.checkVisibility() && element;
        }"""

        def find_visible() -> dict[str, str]:
            element = self.evaluate(script, xpath)
            assert element, f"not visible: {xpath}"
            return element

        return eventually_sync(find_visible, every_s=0.05)

    def click(self, xpath: str, *, held_ms: int = 0) -> None:
        """Clicks the middle of an element with the mouse, whatever covers it."""
        element = self.find(xpath)
        self.evaluate("(element) => element.scrollIntoView({ block: 'center' })", element)
        move = {"type": "pointerMove", "origin": element, "x": 0, "y": 0}
        down, up = {"type": "pointerDown", "button": 0}, {"type": "pointerUp", "button": 0}
        steps = [move, down, {"type": "pause", "duration": held_ms}, up]
        self.call("/actions", actions=[{"type": "pointer", "id": "mouse", "actions": steps}])
        self.call("/actions", "DELETE")  # or the next click could complete a double click

    def type(self, xpath: str, text: str) -> None:
        """Types into a field."""
        [element_id] = self.find(xpath).values()
        self.call(f"/element/{element_id}/value", text=text)


@contextmanager
def running_firefox(folder: Path) -> Iterator[Window]:
    """Starts Firefox without a screen."""
    binary = find_program("firefox-esr" if shutil.which("firefox-esr") else "firefox")
    options = {"binary": binary, "args": ["-headless"], "prefs": _FIREFOX_PREFERENCES}
    command = [find_program("geckodriver"), f"--marionette-port={free_port()}", f"--profile-root={folder}"]
    with _running_driver(command, folder, {}, {"moz:firefoxOptions": options}) as window:
        yield window


@contextmanager
def running_webkit(folder: Path) -> Iterator[Window]:
    """Starts WebKitGTK on a virtual screen."""
    command = [find_program("WebKitWebDriver")]
    binary = next(Path("/usr/lib").glob("*/webkit*gtk-*/MiniBrowser"), None)
    if binary is None:
        unavailable("WebKit's MiniBrowser is not installed: run `make programs`")
    options = {"binary": str(binary), "args": ["--automation", "--javascript-can-open-windows-automatically=true"]}
    xvfb = [find_program("Xvfb"), "-displayfd", "1", "-nolisten", "tcp", "-screen", "0", "1600x1200x24"]
    with Process(xvfb, output_file=folder / "screen.log") as screen:
        display = eventually_sync(lambda: re.search(r"^(\d+)\n", screen.output(), re.MULTILINE))[1]
        env = {
            "DISPLAY": f":{display}",
            "GDK_BACKEND": "x11",
            "NO_AT_BRIDGE": "1",
            "WEBKIT_DISABLE_COMPOSITING_MODE": "1",
        }
        with _running_driver(command, folder, env, {"webkitgtk:browserOptions": options}) as window:
            yield window


@contextmanager
def _running_driver(
    command: list[str], folder: Path, env: Mapping[str, str], capabilities: Mapping[str, Any]
) -> Iterator[Window]:
    # Requests for other hosts go to a closed port, so the browser resolves no name and stays on this machine.
    closed, port = f"127.0.0.1:{free_port()}", free_port()
    proxy = {"proxyType": "manual", "httpProxy": closed, "sslProxy": closed, "noProxy": ["127.0.0.1"]}
    home = {name: None for name in os.environ if name.startswith("XDG_")} | {"HOME": str(folder)}
    with ExitStack() as stack:
        driver = Process([*command, f"--port={port}"], output_file=folder / "driver.log", env={**home, **env})
        stack.enter_context(driver)
        client = stack.enter_context(httpx.Client(base_url=f"http://127.0.0.1:{port}", timeout=120, trust_env=False))

        def is_listening() -> bool:
            driver.check_running()
            try:
                return client.get("/status").is_success
            except httpx.ConnectError:
                return False

        eventually_sync(is_listening)
        window = Window(client, {**capabilities, "proxy": proxy})
        stack.callback(window.call, "", "DELETE")
        window.switch_to_popup()
        yield window
