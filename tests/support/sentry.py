"""The real Sentry SDK in a child process, with a transport that writes to a file."""

import json
import sys
from pathlib import Path

from tests.support.components import unavailable
from tests.support.programs import require_system_mark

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

FILE_TRANSPORT = (
    LOOPBACK_ONLY
    + """
import json, os, sentry_sdk

class FileTransport(sentry_sdk.Transport):
    def capture_envelope(self, envelope):
        for item in envelope.items:
            if item.type in ("event", "transaction", "span"):
                with open(f"sentry-{item.type}.jsonl", "ab", buffering=0) as file:
                    file.write(item.get_bytes() + b"\\n")
"""
)
"""Source code of the class `FileTransport`."""

SENTRY_SETUP = (
    FILE_TRANSPORT
    + """
from sentry_sdk.integrations.logging import LoggingIntegration

# Version 2 of the SDK makes events of logged errors by default.
# Its other integrations would import every installed web framework, which takes seconds.
options = {"integrations": [LoggingIntegration(event_level=40)], "auto_enabling_integrations": False}
sentry_sdk.init("http://key@127.0.0.1/1", transport=FileTransport, **options if os.environ.get("LOG_EVENTS") else {})
"""
)
"""Source code for a module of the program under test."""


def sentry_events(folder: Path) -> list[dict]:
    """The events of the processes that ran in this folder."""
    return _read_items(folder, "event")


def sentry_spans(folder: Path) -> list[dict]:
    """Their spans, with `name`, `op` and `data` whether they came in transactions or as a stream."""
    spans = []
    for transaction in _read_items(folder, "transaction"):
        spans.append(transaction["contexts"]["trace"] | {"name": transaction["transaction"]})
        spans += [span | {"name": span["description"]} for span in transaction["spans"]]
    for batch in _read_items(folder, "span"):
        for span in batch["items"]:
            data = {key: attribute["value"] for key, attribute in span["attributes"].items()}
            spans.append(span | {"op": data.get("sentry.op"), "data": data})
    return spans


def use_sdk(version: int, folder: Path) -> None:
    """Makes the programs in this folder import version 2 or 3 of the SDK."""
    if version == 2:
        require_system_mark("version 2 of Sentry's SDK")
        package = Path(sys.prefix) / "sentry2" / "sentry_sdk"
        if not package.exists():
            unavailable("version 2 of Sentry's SDK is not installed: `.ci/ensure sentry2`")
        (folder / package.name).symlink_to(package)


def _read_items(folder: Path, kind: str) -> list[dict]:
    file = folder / f"sentry-{kind}.jsonl"
    *lines, _unfinished = (file.read_text() if file.exists() else "").split("\n")
    return list(map(json.loads, lines))
