"""The real Sentry SDK in a child process, with a transport that writes to a file."""

import json
from pathlib import Path

LOOPBACK_ONLY = """
import socket, sys

def stay_on_this_machine(event, arguments):
    if event == "socket.connect" and arguments[0].family != socket.AF_UNIX and arguments[1][0] != "127.0.0.1":
        raise ConnectionRefusedError("tests connect to loopback only")
    if event in ("socket.getaddrinfo", "socket.gethostbyname") and arguments[0] != "127.0.0.1":
        raise socket.gaierror("tests resolve no names")

sys.addaudithook(stay_on_this_machine)
"""
"""Source code that blocks name resolution and connections for other hosts."""

SENTRY_SETUP = (
    LOOPBACK_ONLY
    + """
import json, os, sentry_sdk
from sentry_sdk.integrations.logging import LoggingIntegration

class FileTransport(sentry_sdk.Transport):
    def capture_envelope(self, envelope):
        if event := envelope.get_event():
            with open("sentry.jsonl", "a") as file:
                file.write(json.dumps(event) + "\\n")

# Version 2 of the SDK makes events of logged errors by default.
# Its other integrations would import every installed web framework, which takes seconds.
options = {"integrations": [LoggingIntegration(event_level=40)], "auto_enabling_integrations": False}
sentry_sdk.init("http://key@127.0.0.1/1", transport=FileTransport, **options if os.environ.get("LOG_EVENTS") else {})
"""
)
"""Source code for a module of the program under test."""


def sentry_events(folder: Path) -> list[dict]:
    """The events of the processes that ran in this folder."""
    file = folder / "sentry.jsonl"
    *lines, _unfinished = (file.read_text() if file.exists() else "").split("\n")
    return list(map(json.loads, lines))
